/**
 * The `/etc/resolv.conf` of sandboxes: one file each in the state directory, bind-mounted into the pod's containers
 * (Docker manages none for a container that joins another's network). Beside it is the pod's `/etc/hostname`, where
 * the engine provides none.
 */
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unlessMissing } from '../../base/expected-errors.js';
import { resolvConf } from '../../platform/host/resolver-files.js';
import type { SandboxConfig } from './runtime.js';

const SUFFIX = '.resolv.conf';

const hostnameBeside = (path: string) => `${path.slice(0, -SUFFIX.length)}.hostname`;

export class ResolvConfFiles {
  private readonly directory: string;

  constructor(stateDirectory: string) {
    this.directory = join(stateDirectory, 'sandboxes');
  }

  async prepare(): Promise<void> {
    await mkdir(this.directory, { recursive: true });
  }

  /** Writes a sandbox's file and returns its path; undefined when the pod asks for no DNS settings at all. */
  async write(config: SandboxConfig): Promise<string | undefined> {
    const text = resolvConf(config.dns);
    if (text === '') return undefined;
    const path = join(this.directory, `${config.uid}-${config.attempt}${SUFFIX}`);
    await writeFile(path, text, { mode: 0o644 });
    return path;
  }

  /** Returns the file's path. `path` is the result of {@link write}. */
  async writeHostname(path: string, hostname: string): Promise<string> {
    const [file, text] = [hostnameBeside(path), `${hostname}\n`];
    // Other containers of the pod may be reading it.
    if ((await readFile(file, 'utf8').catch(unlessMissing)) !== text) await writeFile(file, text, { mode: 0o644 });
    return file;
  }

  async remove(path: string | undefined): Promise<void> {
    if (path === undefined) return;
    await rm(hostnameBeside(path), { force: true });
    await rm(path, { force: true });
  }

  /** Deletes what no sandbox refers to: files of an agent that died between writing and creating. */
  async sweep(used: ReadonlySet<string>): Promise<void> {
    for (const name of await readdir(this.directory)) {
      const path = join(this.directory, name);
      if (name.endsWith(SUFFIX) && !used.has(path)) await this.remove(path);
    }
  }
}
