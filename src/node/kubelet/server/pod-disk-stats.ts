/**
 * The disk usage of pods, for `/stats/summary`. Counting files is slow, so it is done only on request, for one pod at a
 * time, and at most once a minute however often it is requested. A pod with very many files is counted less often.
 */
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import type { Command } from '../../../platform/host/command.js';
import type { Stored } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { Container, ContainerDiskUse, Runtime } from '../../runtime/runtime.js';
import { localVolumePath } from '../../../volumes/mounts/pod-volumes.js';
import { readFileSystem, type FileSystemStats } from './node-stats.js';

export interface PodDiskStats {
  readonly atMs: number;
  readonly freshMs: number;
  /** The disk usage by container id. */
  readonly containers: ReadonlyMap<string, ContainerDiskUse>;
  /** Volumes in the pod's directory, by name. */
  readonly volumes: ReadonlyMap<string, FileSystemStats>;
}

export interface RunningPod {
  readonly pod: Stored<Pod>;
  readonly containers: readonly Container[];
}

interface Deps {
  readonly runtime: Pick<Runtime, 'diskUse'>;
  readonly clock: Clock;
  readonly command: Command;
  readonly root?: string;
}

const FRESH_MS = 60_000;
/** Counting a pod's files may take this share of the time at most. */
const COUNTING_SHARE = 0.05;
const DU_TIMEOUT_MS = 60_000;

export class PodDiskCache {
  /** The stats by pod uid. */
  private readonly known = new Map<string, PodDiskStats>();
  private counting: Promise<void> | undefined;

  constructor(private readonly deps: Deps) {}

  get({ metadata }: Stored<Pod>): PodDiskStats | undefined {
    return this.known.get(metadata.uid);
  }

  /** Counts for the pods whose figures are missing or old, and forgets other pods. Never rejects. */
  refresh(pods: readonly RunningPod[]): Promise<void> {
    this.counting ??= this.countAll(pods).finally(() => (this.counting = undefined));
    return this.counting;
  }

  private async countAll(pods: readonly RunningPod[]): Promise<void> {
    const { clock, runtime } = this.deps;
    const uids = new Set(pods.map(({ pod }) => pod.metadata.uid));
    for (const uid of this.known.keys()) if (!uids.has(uid)) this.known.delete(uid);
    for (const { pod, containers: running } of pods) {
      const before = this.get(pod);
      if (running.length === 0 || (before && Math.abs(clock.nowMs() - before.atMs) < before.freshMs)) continue;
      const beganMs = clock.monotonicMs();
      // What cannot be counted is left out: the pod may have gone meanwhile.
      const volumes = await this.countVolumes(pod).catch(() => new Map<string, FileSystemStats>());
      const containers = new Map<string, ContainerDiskUse>();
      for (const { id } of running) {
        const use = await runtime.diskUse(id, true).catch(() => undefined);
        if (use) containers.set(id, use);
      }
      const freshMs = Math.max(FRESH_MS, (clock.monotonicMs() - beganMs) / COUNTING_SHARE);
      this.known.set(pod.metadata.uid, { atMs: clock.nowMs(), freshMs, containers, volumes });
    }
  }

  private async countVolumes({ metadata, spec }: Stored<Pod>): Promise<Map<string, FileSystemStats>> {
    const { root } = this.deps;
    const counted = new Map<string, FileSystemStats>();
    if (root === undefined) return counted;
    const local = (spec?.volumes ?? []).flatMap((volume) => {
      const path = localVolumePath(join(root, 'pods', metadata.uid), volume);
      return path === undefined ? [] : [{ name: volume.name, path }];
    });
    if (local.length === 0) return counted;
    const paths = local.map(({ path }) => path);
    const [bytes, inodes] = [await this.du('-B1', paths), await this.du('--inodes', paths)];
    for (const { name, path } of local) {
      const [disk, usedBytes] = [await readFileSystem(path), bytes.get(path)];
      if (disk && usedBytes !== undefined) counted.set(name, { ...disk, usedBytes, inodesUsed: inodes.get(path) ?? 0 });
    }
    return counted;
  }

  /** Files that vanish meanwhile make du complain; what it counted still holds. */
  private async du(unit: string, paths: readonly string[]): Promise<Map<string, number>> {
    const { stdout } = await this.deps.command.run('du', ['-sx', unit, '--', ...paths], { timeoutMs: DU_TIMEOUT_MS });
    const rows = stdout.split('\n').map((line) => line.split('\t'));
    return new Map(rows.map(([amount, path = '']) => [path, Number(amount)]));
  }
}
