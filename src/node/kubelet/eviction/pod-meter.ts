/** Measures what pods use: memory and written files by the runtime, `emptyDir` volumes by du(1). */
import { join } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import type { Container, Runtime } from '../../runtime/runtime.js';
import { pathSegment } from '../../volumes/safe-paths.js';
import { identityOf } from '../pod-model.js';
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { diskVolumes, type ContainerUse, type PodUse } from './usage.js';

export interface MeteredPod {
  readonly pod: Stored<Pod>;
  readonly containers: readonly Container[];
}

interface Deps {
  readonly runtime: Pick<Runtime, 'stats' | 'diskUse'>;
  readonly command: Command;
  /** The node's data directory. */
  readonly root: string;
}

/** A directory of millions of files takes minutes to count; then the pod counts as not measured. */
const DU_TIMEOUT_MS = 60_000;

export class PodMeter {
  constructor(private readonly deps: Deps) {}

  /**
   * Measures only what is requested, because disk usage is expensive to count. Returns undefined when it cannot be
   * determined.
   */
  async measure(
    { pod, containers }: MeteredPod,
    wanted: { readonly memory?: boolean; readonly disk?: boolean },
  ): Promise<PodUse | undefined> {
    try {
      const uses = new Map<string, ContainerUse>();
      for (const container of containers) {
        const use = await this.container(container, wanted);
        const before = uses.get(container.name);
        // Earlier runs of a container still have their files and logs.
        uses.set(container.name, before ? added(before, use) : use);
      }
      return { containers: uses, volumes: wanted.disk ? await this.volumes(pod) : new Map() };
    } catch {
      return undefined;
    }
  }

  private async container(
    { id, state }: Container,
    wanted: { readonly memory?: boolean; readonly disk?: boolean },
  ): Promise<ContainerUse> {
    const { runtime } = this.deps;
    const [memory, disk] = await Promise.all([
      wanted.memory && state === 'running' ? runtime.stats(id) : undefined,
      wanted.disk ? runtime.diskUse(id) : undefined,
    ]);
    return {
      memoryBytes: memory?.memoryBytes ?? 0,
      writtenBytes: disk?.writtenBytes ?? 0,
      logBytes: disk?.logBytes ?? 0,
    };
  }

  private async volumes(pod: Stored<Pod>): Promise<Map<string, number>> {
    const names = diskVolumes(pod);
    const base = join(this.deps.root, 'pods', identityOf(pod).uid, 'volumes', 'kubernetes.io~empty-dir');
    const sizes = new Map<string, number>();
    if (names.length === 0) return sizes;
    // Files that vanish meanwhile make du complain; what it counted holds all the same.
    const { stdout } = await this.deps.command.run(
      'du',
      ['-s', '-x', '-B1', '--', ...names.map((name) => join(base, pathSegment('volume name', name)))],
      { timeoutMs: DU_TIMEOUT_MS },
    );
    for (const line of stdout.split('\n')) {
      const [bytes, path] = line.split('\t');
      if (path !== undefined) sizes.set(path.slice(base.length + 1), Number(bytes));
    }
    return sizes;
  }
}

const added = (a: ContainerUse, b: ContainerUse): ContainerUse => ({
  memoryBytes: a.memoryBytes + b.memoryBytes,
  writtenBytes: a.writtenBytes + b.writtenBytes,
  logBytes: a.logBytes + b.logBytes,
});
