/** What is known of sandboxes that have no container: a file each, for a restarted agent. */
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { PodIdentity } from './runtime.js';

export interface LoneSandbox extends PodIdentity {
  readonly id: string;
  readonly attempt: number;
  readonly createdAtMs: number;
  readonly stopped: boolean;
  readonly hostname: string;
  readonly hostNetwork: boolean;
  readonly hostPid: boolean;
  readonly hostIpc: boolean;
  readonly sysctls: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
  /** File that becomes `/etc/resolv.conf`. */
  readonly resolvConfPath?: string | undefined;
}

const SUFFIX = '.json';

export class SingleContainerSandboxes {
  private readonly known = new Map<string, LoneSandbox>();

  constructor(private readonly directory: string) {}

  /** What cannot be read counts as none: the pod gets another sandbox. */
  async load(): Promise<void> {
    await mkdir(this.directory, { recursive: true });
    this.known.clear();
    for (const name of await readdir(this.directory)) {
      if (!name.endsWith(SUFFIX)) continue;
      try {
        const sandbox = JSON.parse(await readFile(join(this.directory, name), 'utf8')) as LoneSandbox;
        this.known.set(sandbox.id, sandbox);
      } catch {
        await rm(join(this.directory, name), { force: true });
      }
    }
  }

  get(id: string): LoneSandbox | undefined {
    return this.known.get(id);
  }

  /** Lists all sandboxes, or those of one pod. */
  list(uid?: string): LoneSandbox[] {
    return [...this.known.values()].filter((one) => uid === undefined || one.uid === uid);
  }

  async save(sandbox: LoneSandbox): Promise<void> {
    const path = this.pathOf(sandbox.id);
    // Nothing depends yet on what a crash leaves of a new one.
    const isNew = !this.known.has(sandbox.id);
    await writeFile(isNew ? path : `${path}.new`, JSON.stringify(sandbox));
    if (!isNew) await rename(`${path}.new`, path);
    this.known.set(sandbox.id, sandbox);
  }

  async remove(id: string): Promise<void> {
    if (!this.known.has(id)) return;
    await rm(this.pathOf(id), { force: true });
    this.known.delete(id);
  }

  private pathOf(id: string): string {
    return join(this.directory, id + SUFFIX);
  }
}
