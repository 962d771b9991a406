/**
 * Volumes whose Lease names this machine while it has nothing of them: its pool was wiped, or its disk is not mounted. Nobody here can tell
 * which, and going on from a copy costs all that is newer. So the Lease stays, and an Event on the claim asks the user.
 * With {@link GIVE_UP} on the Lease, pods avoid this machine and any copy may take the volume.
 */
import { LEASES, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { annotationOf, BEHIND, nodesOfVolume, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { PersistentVolume } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../../client/controller.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Informer } from '../../../client/informer.js';
import {
  finalSnapshotOf,
  LAST_HOLDER,
  lastHolderOf,
  LEASE_NAMESPACE,
  leaseNameOf,
  volumeOfLease,
} from './lease-plan.js';

export interface LostVolumesDeps extends ControllerDeps {
  readonly client: Client;
  readonly events: EventRecorder;
  readonly leases: Informer<Lease>;
  readonly volumes: Informer<PersistentVolume>;
  /** Whether this machine has neither the volume nor a snapshot of it. */
  readonly isMissing: (volume: string) => Promise<boolean>;
}

/** Set by the user: the node whose data nobody waits for any more. */
const GIVE_UP = 'volumes.skein.dev/give-up';
/** Volumes are looked for, and the Event is repeated, so often, in milliseconds. */
const LOOK_MS = 5 * 60_000;

export function lostVolumes(deps: LostVolumesDeps, node: string): Controller {
  const { client, leases, volumes } = deps;
  const controller = new Controller(deps, { name: 'lost-volumes', waitFor: [leases, volumes], reconcile });
  const isGivenUp = ({ metadata }: Lease) => metadata.annotations?.[GIVE_UP] === node;
  leases.addHandler({
    onUpsert: (lease, previous) => {
      const name = volumeOfLease(lease.metadata.name ?? '');
      if (name !== undefined && (lastHolderOf(previous) !== lastHolderOf(lease) || isGivenUp(lease)))
        controller.queue.add(name);
    },
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const lease = leases.get(LEASE_NAMESPACE, leaseNameOf(name));
    const volume = volumes.get('', name);
    if (!lease || volume?.spec?.csi?.driver !== SKEIN_DRIVER || volume.metadata.deletionTimestamp) return;
    const isAwaited = lastHolderOf(lease) === node && Boolean(lease.spec?.holderIdentity || finalSnapshotOf(lease));
    const others = nodesOfVolume(volume).filter((home) => home !== node);
    if (isAwaited && (await deps.isMissing(name))) {
      if (isGivenUp(lease) && others.length > 0) await giveUp(volume, lease, others);
      else tell(volume, adviceFor(name, node, others));
    } else if (isGivenUp(lease)) {
      // It must not count for a later loss.
      const metadata = { annotations: { [GIVE_UP]: null } };
      await client.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
    }
    if (lastHolderOf(lease) === node) return { requeueAfterMs: LOOK_MS };
  }

  /** The Lease last: the user's word goes with that write. */
  async function giveUp(volume: PersistentVolume, lease: Lease, others: readonly string[]): Promise<void> {
    const { name = '' } = volume.metadata;
    const late = others.filter((other) => annotationOf(volume, BEHIND)?.split(',').includes(other));
    // Where all are behind, pods avoid none.
    const behind = [node, ...(late.length < others.length ? late : [])];
    await client.patch(PERSISTENTVOLUMES, '', name, 'merge', {
      metadata: { annotations: { [BEHIND]: behind.sort().join() } },
    });
    await client.update<Lease>(LEASES, {
      ...lease,
      metadata: { ...lease.metadata, annotations: { [LAST_HOLDER]: node } },
      spec: { ...lease.spec, holderIdentity: '' },
    });
    deps.log.warn('gave up a volume whose data is missing', { volume: name });
  }

  function tell({ spec }: PersistentVolume, text: string): void {
    if (!spec?.claimRef) return;
    const { namespace = '', name = '', uid = '' } = spec.claimRef;
    const claim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { namespace, name, uid } };
    deps.events.event(claim, 'Warning', 'VolumeDataMissing', text);
  }
  return controller;
}

function adviceFor(volume: string, node: string, others: readonly string[]): string {
  const text = `Node ${node} had volume ${volume} last, but its data is not there. Bring its disk back and restart its agent, or load a backup (skein volume load).`;
  if (others.length === 0) return `${text} No other machine has a copy.`;
  const command = `kubectl -n ${LEASE_NAMESPACE} annotate lease ${leaseNameOf(volume)} ${GIVE_UP}=${node}`;
  return `${text} A backup replaces the copies too, however new they are. To go on from the copy on ${others.join(' or ')} and lose what is newer, run "${command}", then delete pods that wait on ${node}.`;
}
