/**
 * Volumes of which this machine does not have what the Lease says.
 *
 * | the Lease names | this machine has | what happens |
 * |---|---|---|
 * | an earlier boot of it | the data | it takes the Lease back |
 * | it | older data | it releases the Lease as rolled back, and is an outdated copy from then on |
 * | a node that was rolled back | a copy | it takes the volume if it may, and sends it to that node |
 * | it | nothing | its pool was wiped or cannot be read, or its disk is not mounted. Nobody here can tell which, so an Event asks the user |
 * | another node | a volume that no copy will replace | the volume goes to the trash |
 *
 * With {@link GIVE_UP} on a member's Lease, nobody waits for the lost data any more, and any copy may take the group.
 * It does not apply to a volume whose copy is from another instant than the volumes that went on without it.
 */
import { errorText } from '../../base/log.js';
import type { Stored } from '../../api/object.js';
import { LEASES, PERSISTENTVOLUMES } from '../../api/resource.js';
import { annotationOf, BEHIND, nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { GIVE_UP, isTorn } from '../../api/storage/lease-notes.js';
import { failoverCommand } from '../../api/storage/pending-failovers.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../client/controller.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Informer } from '../../client/informer.js';
import { warnClaim } from './claim-events.js';
import type { OnDisk } from './held-lease.js';
import {
  isMissing,
  isOpen,
  isRolledBack,
  lastHolderOf,
  LEASE_NAMESPACE,
  leaseNameOf,
  lineageOf,
  releasedLease,
  rolledBackLease,
  stateOf,
  volumeOfLease,
} from './lease-plan.js';
import type { LocalReplica } from './local-replica.js';
import type { PoolHealth } from './pool-health.js';
import type { Replicator } from './replicator.js';
import type { WriteLeases } from './write-leases.js';

export interface LostVolumesDeps extends ControllerDeps {
  readonly client: Client;
  readonly events: EventRecorder;
  readonly informer: Informer<Lease>;
  readonly volumes: Informer<PersistentVolume>;
  readonly nodes: Pick<Informer<never>, 'synced'>;
  readonly leases: Pick<
    WriteLeases,
    'holding' | 'resume' | 'tryAcquire' | 'leaseOf' | 'recordOf' | 'groupOf' | 'giveUp'
  >;
  readonly replicator: Pick<Replicator, 'hasWholeCopy'>;
  readonly replica: Pick<LocalReplica, 'retire'>;
  readonly health: Pick<PoolHealth, 'failure'>;
  readonly local: (volume: string) => Promise<OnDisk>;
}

/** The interval at which volumes are checked and the Event is repeated, in milliseconds. */
const LOOK_MS = 5 * 60_000;
/** The requeue delay while a change is imminent. */
const SOON_MS = 2_000;
/** The requeue delay while it waits for other machines. */
const RETRY_MS = 15_000;

export function lostVolumes(deps: LostVolumesDeps, node: string): Controller {
  const { informer, volumes, nodes, leases } = deps;
  const controller = new Controller(deps, {
    name: 'lost-volumes',
    workers: 4,
    waitFor: [informer, volumes, nodes],
    reconcile: (name) =>
      reconcile(deps, node, name).catch((error: unknown) => {
        // A growing back-off would keep a pod waiting long after the cause has gone.
        deps.log.warn('failed to recover a volume', { volume: name, error: errorText(error) });
        return { requeueAfterMs: RETRY_MS };
      }),
  });
  informer.addHandler({
    onUpsert: (lease, previous) => {
      const name = volumeOfLease(lease.metadata.name);
      if (name === undefined) return;
      // The event of a release can come before its response, while the Lease still counts as held.
      const isInDoubt =
        lastHolderOf(lease) === node && (stateOf(lease) === 'incomplete' || !leases.holding().has(name));
      // A worker may get the Lease of a member after its record.
      const hasMoved = !previous || lastHolderOf(previous) !== lastHolderOf(lease) || stateOf(lease) === 'rolled-back';
      if (hasMoved || isInDoubt || isGivenUp(lease, node))
        for (const member of leases.groupOf(name).volumes) controller.queue.add(member);
    },
  });
  return controller;
}

const isGivenUp = (lease: Lease | undefined, node: string) => lease?.metadata.annotations?.[GIVE_UP] === node;

/** A volume whose data this node should have. */
interface Loss {
  readonly node: string;
  readonly volume: Stored<PersistentVolume>;
  readonly record: Lease;
  readonly members: readonly string[];
  /** The user has given it up. */
  readonly isAccepted: boolean;
}

async function reconcile(deps: LostVolumesDeps, node: string, name: string): Promise<ReconcileResult | void> {
  const { leases } = deps;
  const [lease, record, volume] = [leases.leaseOf(name), leases.recordOf(name), deps.volumes.get('', name)];
  if (!lease || !record || !volume) return;
  const [isNamed, state] = [lastHolderOf(lease) === node, stateOf(lease)];
  const resume = async () => ({
    requeueAfterMs: (await leases.resume(name)) || state === 'incomplete' ? SOON_MS : LOOK_MS,
  });
  // After a reboot, only its holder can release the Lease of a driver's volume.
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER) return isNamed ? resume() : undefined;
  if (isBeingReclaimed(volume)) return;
  const members = leases.groupOf(name).volumes;
  const asked = members.filter((one) => isGivenUp(deps.informer.get(LEASE_NAMESPACE, leaseNameOf(one)), node));
  const isAccepted = asked.length > 0 && !isTorn(record);
  const loss = isNamed && state !== 'given-up' && { node, volume, record, members, isAccepted };
  if (deps.health.failure === 'cannot be read') {
    if (loss) await handleMissing(deps, loss);
    return { requeueAfterMs: RETRY_MS };
  }
  const local = await deps.local(name);
  if (loss && isMissing(local)) {
    if (members.length === 1 || !leases.holding().has(name)) return handleMissing(deps, loss);
    // Without a whole copy, this one is about to leave its group.
    if (!deps.replicator.hasWholeCopy(name)) return { requeueAfterMs: SOON_MS };
    if (!isAccepted) return handleMissing(deps, loss);
    await markBehind(deps, node, volume);
    // The other members may have writers.
    return leases.giveUp(name).then(() => ({ requeueAfterMs: SOON_MS }));
  }
  if (loss && isRolledBack(lease, local)) return handleRolledBack(deps, loss);
  if (asked.includes(name) && !(loss && (await lacksAny(deps, members)))) {
    // The annotation must not apply to a later loss.
    const metadata = { annotations: { [GIVE_UP]: null } };
    await deps.client.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
  }
  if (isNamed) return resume();
  if (state === 'rolled-back' && local.snapshots.length > 0)
    return leases.tryAcquire(name, record).then(() => ({ requeueAfterMs: RETRY_MS }));
  if (!local.hasVolume) return;
  if (nodesOfVolume(volume).includes(node) || lineageOf(lease).length === 0) return { requeueAfterMs: RETRY_MS };
  await deps.replica.retire(name, lease);
}

async function lacksAny({ leases, local }: LostVolumesDeps, volumes: readonly string[]): Promise<boolean> {
  for (const volume of volumes) {
    const [lease, disk] = [leases.leaseOf(volume), await local(volume)];
    if (isMissing(disk) || (lease && isRolledBack(lease, disk))) return true;
  }
  return false;
}

async function handleMissing(deps: LostVolumesDeps, loss: Loss) {
  const { node, volume, isAccepted } = loss;
  const others = nodesOfVolume(volume).filter((home) => home !== node);
  if (isAccepted && others.length > 0) {
    await markBehind(deps, node, volume);
    await giveUp(deps, loss);
  } else warnClaim(deps.events, volume, 'VolumeDataMissing', adviceFor(loss, others));
  return { requeueAfterMs: LOOK_MS };
}

/** Keeps new pods away from this node. */
async function markBehind({ client }: LostVolumesDeps, node: string, volume: Stored<PersistentVolume>) {
  const others = nodesOfVolume(volume).filter((home) => home !== node);
  const late = others.filter((other) => annotationOf(volume, BEHIND)?.split(',').includes(other));
  // Where all are behind, pods avoid none.
  const behind = [node, ...(late.length < others.length ? late : [])];
  await client.patch(PERSISTENTVOLUMES, '', volume.metadata.name, 'merge', {
    metadata: { annotations: { [BEHIND]: behind.sort().join() } },
  });
}

async function handleRolledBack(deps: LostVolumesDeps, loss: Loss) {
  const { node, volume, record, isAccepted } = loss;
  const { name } = volume.metadata;
  const step = await deps.leases.resume(name);
  // A clone leaves the volume alone while the original renews. A Lease that this agent still holds is about to be
  // dropped.
  if (step ? step.type !== 'wait' || !step.isRolledBack : isOpen(record)) return { requeueAfterMs: SOON_MS };
  if (stateOf(record) !== 'rolled-back') {
    const released = rolledBackLease(record);
    // The user's word holds if no copy takes the volume.
    const annotations = { ...released.metadata.annotations, ...(isAccepted && { [GIVE_UP]: node }) };
    await deps.client.update(LEASES, { ...released, metadata: { ...released.metadata, annotations } });
  } else if (step?.type === 'wait' && step.forMs !== undefined) return { requeueAfterMs: step.forMs };
  else if (isAccepted) await giveUp(deps, loss);
  else {
    const text = `The data of volume ${name} on node ${node} is older than what that node had before, as on a restored or cloned disk. No ready node has the newer data, so pods wait for it. To go on without it from a copy, run "${failoverCommand(volume)}". If no copy is ready, run "${giveUpCommand(name, node)}".`;
    warnClaim(deps.events, volume, 'VolumeDataOutdated', text);
  }
  return { requeueAfterMs: RETRY_MS };
}

/** This write also removes the user's annotation. */
async function giveUp({ client, log }: LostVolumesDeps, { record, members }: Loss): Promise<void> {
  await client.update(LEASES, releasedLease(record, undefined));
  log.warn('gave up a volume whose data is missing', { volume: members.join() });
}

const giveUpCommand = (volume: string, node: string) =>
  `kubectl -n ${LEASE_NAMESPACE} annotate lease ${leaseNameOf(volume)} ${GIVE_UP}=${node}`;

function adviceFor({ node, volume, record }: Loss, others: readonly string[]): string {
  const { name } = volume.metadata;
  const text = `Node ${node} had volume ${name} last, but its data is not there. Bring its disk back and restart its agent, or load a backup (skein volume load).`;
  if (others.length === 0) return `${text} No other machine has a copy.`;
  if (isTorn(record))
    return `${text} The copy on ${others.join(' or ')} is from another instant than the other volumes of its pod, so restore them all. If they need not match, run "${failoverCommand(volume)}".`;
  return `${text} A backup replaces the copies too, however new they are. To go on from the copy on ${others.join(' or ')} and lose what is newer, run "${giveUpCommand(name, node)}", then delete pods that wait on ${node}.`;
}
