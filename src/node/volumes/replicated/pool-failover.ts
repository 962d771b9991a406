/**
 * Moves replicated volumes off a pool that has become read-only. No final copy can be made there, so this is a
 * failover: the pods start at a current copy, and the newer writes go to the trash here. If the pool recovers before
 * another node takes over, nothing is lost.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import { isConflict, isNotFound } from '../../../api/errors.js';
import { isReady } from '../../../api/readiness.js';
import { PERSISTENTVOLUMES, PODS } from '../../../api/resource.js';
import { BEHIND, isSharedOverNfs } from '../../../api/storage/claims.js';
import { copyStateOf } from '../../../api/storage/current-copies.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, Pod } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Lister } from '../../../client/informer.js';
import { warnClaim } from './claim-events.js';
import { isIncomplete, lastHolderOf, volumeOfLease } from './lease-plan.js';
import type { ReplicaDisk } from './replica-disk.js';
import type { WriteLeases } from './write-leases.js';

export interface PoolFailoverDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly events: EventRecorder;
  readonly disk: Pick<ReplicaDisk, 'isReadOnly'>;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly informer: Lister<Lease>;
  readonly leases: Pick<WriteLeases, 'least' | 'abandon'>;
}

const LOOK_MS = 5_000;
/** A remount that succeeds within this time loses nothing. */
export const READ_ONLY_MS = 20_000;

export class PoolFailover implements Service {
  readonly name = 'volumes/pool-failover';
  private cancel: Cancel | undefined;
  private isLooking = false;
  private sinceMs: number | undefined;

  constructor(
    private readonly deps: PoolFailoverDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    const { clock, log } = this.deps;
    this.cancel = clock.interval(LOOK_MS, () => {
      if (this.isLooking) return;
      this.isLooking = true;
      this.look()
        .catch((error: unknown) => log.warn('failed to move volumes off a read-only pool', { error: errorText(error) }))
        .finally(() => (this.isLooking = false));
    });
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    return Promise.resolve();
  }

  private async look(): Promise<void> {
    const { clock, disk, informer, volumes } = this.deps;
    const own = informer.list().filter((lease) => lastHolderOf(lease) === this.node);
    const isReadOnly = own.length > 0 && (await disk.isReadOnly());
    this.sinceMs = isReadOnly ? (this.sinceMs ?? clock.monotonicMs()) : undefined;
    if (this.sinceMs === undefined || clock.monotonicMs() - this.sinceMs < READ_ONLY_MS) return;
    for (const lease of own) {
      const volume = volumes.get('', volumeOfLease(lease.metadata.name ?? '') ?? '');
      // Clients of an NFS volume stay with its last holder for as long as that is ready.
      if (volume && !isSharedOverNfs(volume) && (await this.leave(volume, lease))) await this.evictPods(volume);
    }
  }

  /** False if the volume stays, because no other machine has a current copy. */
  private async leave(volume: PersistentVolume, lease: Lease): Promise<boolean> {
    const { client, events, leases, nodes } = this.deps;
    const { name = '' } = volume.metadata;
    const state = copyStateOf(volume, lease, (node) => isReady(nodes.get('', node)));
    if (!state?.current.length) return false;
    const least = leases.least(name);
    if (state.isHeld && !least?.count) return false;
    const metadata = { annotations: { [BEHIND]: [this.node, ...state.outdated].sort().join() } };
    if (state.isHeld || isIncomplete(lease)) await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata });
    if (!state.isHeld || !least) return isIncomplete(lease);
    await leases.abandon(name, least);
    const text = `The volume pool of node ${this.node} is read-only, so the volume moves to its copy on ${state.current.join(' or ')}. Writes that the copy lacks go to the trash of node ${this.node}.`;
    warnClaim(events, volume, 'VolumePoolFailed', text);
    return true;
  }

  /** Evicts only pods that a controller recreates. */
  private async evictPods({ spec }: PersistentVolume): Promise<void> {
    const { client } = this.deps;
    const { namespace, name: claim = '' } = spec?.claimRef ?? {};
    if (!namespace) return;
    const { items } = await client.list<Pod>(PODS, { namespace, fieldSelector: `spec.nodeName=${this.node}` });
    for (const pod of items) {
      const { name = '', uid = '', deletionTimestamp, ownerReferences = [] } = pod.metadata;
      const isReplaced = ownerReferences.some(({ controller }) => controller);
      const isUser = pod.spec?.volumes?.some(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === claim);
      const isOver = pod.status?.phase === 'Succeeded' || pod.status?.phase === 'Failed';
      if (deletionTimestamp || !isReplaced || !isUser || isOver) continue;
      await client.delete(PODS, namespace, name, { preconditions: { uid } }).catch((error: unknown) => {
        if (!isNotFound(error) && !isConflict(error)) throw error;
      });
    }
  }
}
