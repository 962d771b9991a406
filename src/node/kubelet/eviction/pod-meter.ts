/** Measures what pods use of memory, processes, disk space and inodes. It needs no new process for that. */
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import type { Command } from '../../../platform/host/command.js';
import type { Container, Runtime } from '../../runtime/runtime.js';
import { pathSegment } from '../../../volumes/safe-paths.js';
import { identityOf } from '../pod-model.js';
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Cgroups } from './cgroups.js';
import { mountsIn, sum } from './kernel-files.js';
import { shareDisk } from './machine-readings.js';
import { resourceOf, type Signal } from './thresholds.js';
import { treeUse, type Unit } from './tree-use.js';
import { diskVolumes, type ContainerUse, type PodUse } from './usage.js';

export interface MeteredPod {
  readonly pod: Stored<Pod>;
  readonly containers: readonly Container[];
}

interface Deps {
  readonly runtime: Pick<Runtime, 'stats' | 'diskUse'>;
  readonly command: Command;
  readonly clock: Clock;
  readonly cgroups: Cgroups;
  /** The node's data directory. */
  readonly root: string;
  readonly imageDirectory: () => Promise<string | undefined>;
}

const NOTHING: ContainerUse = { memoryBytes: 0, writtenBytes: 0, logBytes: 0 };

export class PodMeter {
  constructor(private readonly deps: Deps) {}

  /**
   * Measures what the pod's eviction would free of the signal's resource; without a signal, the bytes that it has
   * written to any disk. Returns undefined when that cannot be determined.
   */
  async measure({ pod, containers }: MeteredPod, signal?: Signal): Promise<PodUse | undefined> {
    const { cgroups, root } = this.deps;
    const none = { containers: new Map(), volumes: new Map() };
    if (signal === 'pid.available') return { ...none, count: sum(containers.map((one) => cgroups.tasks(one))) };
    try {
      if (signal === 'memory.available') {
        const memory = async (one: Container) => ({ ...NOTHING, memoryBytes: await this.memory(one) });
        return { ...none, containers: await byName(containers, memory) };
      }
      const imageDir = await this.deps.imageDirectory();
      const isOneDisk = !signal || imageDir === undefined || (await shareDisk(root, imageDir));
      const layers = isOneDisk || signal.startsWith('imagefs') ? containers : [];
      const names = isOneDisk || signal.startsWith('nodefs') ? diskVolumes(pod) : [];
      const unit = signal ? unitOf(signal) : 'bytes';
      const written = await byName(layers, (one) => this.written(one, unit));
      const volumes = new Map<string, number>();
      const base = join(root, 'pods', identityOf(pod).uid, 'volumes', 'kubernetes.io~empty-dir');
      for (const name of names)
        volumes.set(name, await treeUse(this.deps, join(base, pathSegment('volume name', name)), unit));
      if (unit === 'bytes') return { containers: written, volumes };
      return { ...none, count: sum([...[...written.values()].map((one) => one.writtenBytes), ...volumes.values()]) };
    } catch {
      return undefined;
    }
  }

  /** What the pod's claims hold on the signal's disk, which an eviction would not free. */
  async claimed({ pod, containers }: MeteredPod, signal: Signal): Promise<number> {
    const { cgroups, root } = this.deps;
    const disk = signal.startsWith('nodefs') ? root : await this.deps.imageDirectory();
    const claims = new Set(pod.spec?.volumes?.flatMap((one) => (one.persistentVolumeClaim ? one.name : [])));
    let total = 0;
    for (const container of containers) {
      if (claims.size === 0 || cgroups.of(container, 'cpu') === undefined) continue;
      const process = join(cgroups.proc, String(container.pid));
      const mounts = mountsIn(join(process, 'mountinfo'));
      const spec = pod.spec?.containers.find(({ name }) => name === container.name);
      for (const { name, mountPath, readOnly } of spec?.volumeMounts ?? []) {
        const mount = mounts.findLast(({ point }) => point === join('/', mountPath, '.'));
        // Network file systems are not touched, because they may hang.
        if (readOnly || !mount?.source.startsWith('/dev/') || !claims.delete(name)) continue;
        const path = join(process, 'root', mount.point);
        const isPool = mount.type === 'btrfs' && mount.source.startsWith('/dev/loop') && unitOf(signal) === 'bytes';
        if (await shareDisk(isPool ? root : path, disk)) total += await treeUse(this.deps, path, unitOf(signal));
      }
    }
    return total;
  }

  /** The runtime is asked last, because it takes seconds to answer on a machine without memory. */
  private async memory(container: Container): Promise<number> {
    if (container.state !== 'running') return 0;
    const held = this.deps.cgroups.memory(container);
    return Number.isNaN(held) ? ((await this.deps.runtime.stats(container.id))?.memoryBytes ?? 0) : held;
  }

  /** The container's own files and its logs, in the given unit. */
  private async written(container: Container, unit: Unit): Promise<ContainerUse> {
    const { runtime, cgroups } = this.deps;
    // The engine gives up on a layer of millions of files.
    const use = await runtime.diskUse(container.id, unit === 'inodes').catch(() => undefined);
    const logBytes = use?.logBytes ?? 0;
    const known = unit === 'bytes' ? use?.writtenBytes : use?.writtenInodes;
    if (known !== undefined || cgroups.of(container, 'cpu') === undefined)
      return { ...NOTHING, logBytes, writtenBytes: known ?? 0 };
    const layer = mountsIn(join(cgroups.proc, String(container.pid), 'mountinfo'))
      .find(({ point }) => point === '/')
      ?.options.find((option) => option.startsWith('upperdir='))
      ?.slice('upperdir='.length);
    return { ...NOTHING, logBytes, writtenBytes: layer === undefined ? 0 : await treeUse(this.deps, layer, unit) };
  }
}

const unitOf = (signal: Signal): Unit => (resourceOf(signal) === 'inodes' ? 'inodes' : 'bytes');

/** Earlier runs of a container still have their files and logs, so the runs are added up. */
async function byName(
  containers: readonly Container[],
  measure: (container: Container) => Promise<ContainerUse>,
): Promise<Map<string, ContainerUse>> {
  const uses = new Map<string, ContainerUse>();
  for (const container of containers) {
    const [a, b] = [uses.get(container.name) ?? NOTHING, await measure(container)];
    uses.set(container.name, {
      memoryBytes: a.memoryBytes + b.memoryBytes,
      writtenBytes: a.writtenBytes + b.writtenBytes,
      logBytes: a.logBytes + b.logBytes,
    });
  }
  return uses;
}
