/**
 * Drops the copies that this machine still has of volumes whose PersistentVolume no longer lists it. A first copy is
 * not listed either until it has arrived, so a copy must be surplus and unchanged at two looks in a row.
 */
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import { copyStateOf } from '../../api/storage/current-copies.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { settingsOf } from './copy-homes.js';
import type { LocalReplica } from './local-replica.js';
import type { RedundancyDeps } from './redundancy.js';
import { newestOf, numberText } from './snapshot-number.js';

export interface MovedCopiesDeps extends Pick<
  RedundancyDeps,
  'clock' | 'log' | 'nodes' | 'volumes' | 'disk' | 'leases'
> {
  readonly replica: Pick<LocalReplica, 'dropMoved'>;
}

export const MOVED_LOOK_MS = 5 * 60_000;

export class MovedCopies implements Service {
  readonly name = 'volumes/moved-copies';
  private cancel: Cancel | undefined;
  private looking: Promise<void> | undefined;
  /** By volume, the newest snapshot of each copy that was surplus at the last look. */
  private surplus = new Map<string, string>();

  constructor(
    private readonly deps: MovedCopiesDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(MOVED_LOOK_MS, () => {
      if (this.looking) return;
      this.looking = this.look().finally(() => (this.looking = undefined));
    });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  private async look(): Promise<void> {
    const { disk, leases, log, replica, volumes } = this.deps;
    const before = this.surplus;
    this.surplus = new Map();
    for (const name of volumes.list().map(({ metadata }) => metadata.name)) {
      const [volume, lease] = [volumes.get('', name), leases.leaseOf(name)];
      if (!volume || !lease || !this.isSafeElsewhere(volume, lease)) continue;
      try {
        const newest = newestOf(await disk.list(name));
        if (!newest) continue;
        this.surplus.set(name, numberText(newest));
        if (before.get(name) === numberText(newest)) await replica.dropMoved(name, lease);
      } catch (error) {
        log.warn('failed to drop a copy that has moved', { volume: name, error: errorText(error) });
      }
    }
  }

  private isSafeElsewhere(volume: PersistentVolume, lease: Lease): boolean {
    const isUp = (node: string) => isReady(this.deps.nodes.get('', node));
    const state = copyStateOf(volume, lease, isUp);
    if (!state?.isReplicated || [state.writer, ...nodesOfVolume(volume)].includes(this.node)) return false;
    return state.isWriterSound && isUp(state.writer) && state.current.length >= settingsOf(volume).copies;
  }
}
