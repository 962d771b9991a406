/**
 * Volumes of which this machine does not have what the Lease says.
 *
 * | the Lease names | this machine has | what happens |
 * |---|---|---|
 * | an earlier boot of it | the data | it takes the Lease back |
 * | it | older data | it fetches the newest copy; if that is too old as well, an Event asks the user |
 * | it, in the middle of a group's failover | older data | it leaves the failover to another node |
 * | it | nothing | its pool was wiped or cannot be read, or its disk is not mounted. Nobody here can tell which, so an Event asks the user |
 * | another node | a volume that no copy will replace | the volume goes to the trash |
 *
 * With {@link GIVE_UP} on the Lease, nobody waits for the lost data any more, and any copy may take the volume.
 */
import { errorText } from '../../../base/log.js';
import type { Stored } from '../../../api/object.js';
import { LEASES, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { annotationOf, BEHIND, nodesOfVolume, SKEIN_DRIVER } from '../../../api/storage/claims.js';
import { GIVE_UP } from '../../../api/storage/lease-notes.js';
import { isBeingReclaimed } from '../../../api/storage/reclaim.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { PersistentVolume } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ControllerDeps, type ReconcileResult } from '../../../client/controller.js';
import type { EventRecorder } from '../../../client/event-recorder.js';
import type { Informer } from '../../../client/informer.js';
import { warnClaim } from './claim-events.js';
import { leaderOf, siblingsOf } from './groups.js';
import type { OnDisk } from './held-lease.js';
import {
  finalSnapshotOf,
  isIncomplete,
  isMissing,
  isRolledBack,
  lastHolderOf,
  LEASE_NAMESPACE,
  leaseNameOf,
  lineageOf,
  newestKnownOf,
  releasedLease,
  volumeOfLease,
  wasGivenUp,
} from './lease-plan.js';
import type { LocalReplica } from './local-replica.js';
import type { PoolHealth } from './pool-health.js';
import type { WriteLeases } from './write-leases.js';

export interface LostVolumesDeps extends ControllerDeps {
  readonly client: Client;
  readonly events: EventRecorder;
  readonly informer: Informer<Lease>;
  readonly volumes: Informer<PersistentVolume>;
  readonly nodes: Pick<Informer<never>, 'synced'>;
  readonly leases: Pick<WriteLeases, 'holding' | 'resume' | 'leaseOf'>;
  readonly replica: Pick<LocalReplica, 'catchUp' | 'retire'>;
  readonly health: Pick<PoolHealth, 'failure'>;
  readonly local: (volume: string) => Promise<OnDisk>;
}

/** The interval at which volumes are checked and the Event is repeated, in milliseconds. */
const LOOK_MS = 5 * 60_000;
/** The requeue delay while a change is imminent. */
const SOON_MS = 2_000;
/**
 * The interval at which machines with a copy are queried again, and a former writer checks whether it still gets
 * copies.
 */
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
      const isInDoubt = lastHolderOf(lease) === node && (isIncomplete(lease) || !leases.holding().has(name));
      if (lastHolderOf(previous) !== lastHolderOf(lease) || isInDoubt || isGivenUp(lease, node))
        controller.queue.add(name);
    },
  });
  return controller;
}

const isGivenUp = ({ metadata }: Lease, node: string) => metadata.annotations?.[GIVE_UP] === node;

async function reconcile(deps: LostVolumesDeps, node: string, name: string): Promise<ReconcileResult | void> {
  const lease = deps.informer.get(LEASE_NAMESPACE, leaseNameOf(name));
  const volume = deps.volumes.get('', name);
  if (!lease || !volume) return;
  const isNamed = lastHolderOf(lease) === node;
  const resume = async () => {
    const isOpen = (await deps.leases.resume(name, false)) !== undefined || isIncomplete(lease);
    return { requeueAfterMs: isOpen ? SOON_MS : LOOK_MS };
  };
  // After a reboot, only its holder can release the Lease of a driver's volume.
  if (volume.spec?.csi?.driver !== SKEIN_DRIVER) return isNamed ? resume() : undefined;
  if (isBeingReclaimed(volume)) return;
  const isAwaited = isNamed && Boolean(lease.spec?.holderIdentity || finalSnapshotOf(lease));
  if (deps.health.failure === 'cannot be read') {
    if (isAwaited) await handleMissing(deps, node, volume, lease);
    return { requeueAfterMs: RETRY_MS };
  }
  const local = await deps.local(name);
  if (isAwaited && isMissing(local)) return handleMissing(deps, node, volume, lease);
  if (isAwaited && isRolledBack(lease, local)) return handleRolledBack(deps, node, volume, lease);
  if (isGivenUp(lease, node)) {
    // The annotation must not apply to a later loss.
    const metadata = { annotations: { [GIVE_UP]: null } };
    await deps.client.patch(LEASES, LEASE_NAMESPACE, leaseNameOf(name), 'merge', { metadata });
  }
  if (isNamed) return resume();
  if (!local.hasVolume) return;
  if (nodesOfVolume(volume).includes(node) || lineageOf(lease).length === 0) return { requeueAfterMs: RETRY_MS };
  await deps.replica.retire(name, lease);
}

async function handleMissing(deps: LostVolumesDeps, node: string, volume: Stored<PersistentVolume>, lease: Lease) {
  const { name } = volume.metadata;
  const others = nodesOfVolume(volume).filter((home) => home !== node);
  if (isGivenUp(lease, node) && others.length > 0) {
    await markBehind(deps, node, volume);
    await giveUp(deps, name, lease);
  } else warnClaim(deps.events, volume, 'VolumeDataMissing', adviceFor(name, node, others));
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

async function handleRolledBack(deps: LostVolumesDeps, node: string, volume: Stored<PersistentVolume>, lease: Lease) {
  const { name } = volume.metadata;
  const found = `The data of volume ${name} on node ${node} is older than what that node had before, as on a restored or cloned disk.`;
  const askUser = async (why: string) => {
    const advice = `${why} To go on without it, run "${giveUpCommand(name, node)}".`;
    if (isGivenUp(lease, node)) await giveUp(deps, name, lease);
    else warnClaim(deps.events, volume, 'VolumeDataOutdated', `${found} ${advice}`);
    return { requeueAfterMs: RETRY_MS };
  };
  const { leaseOf } = deps.leases;
  const leader = leaderOf(name, leaseOf);
  if (leader !== undefined && wasGivenUp(leaseOf(leader)))
    return askUser(
      `It fails over together with volume ${leader}, so pods wait for a node with the newer data of both.`,
    );
  const first = await deps.leases.resume(name, false);
  // A clone leaves the volume alone while the original renews. A Lease that this agent still holds is about to be
  // dropped.
  const isFree = first ? first.type === 'wait' && first.isRolledBack : !lease.spec?.holderIdentity;
  if (!isFree) return { requeueAfterMs: SOON_MS };
  if (siblingsOf(name, leaseOf).some((other) => leaderOf(other, leaseOf) === name)) {
    // Nothing says which snapshots of the followers belong to this one, so another node must complete the failover.
    if (!lease.spec?.holderIdentity) return askUser('Delete the pods that wait here: another node has the newer data.');
    await markBehind(deps, node, volume);
    await deps.client.update(LEASES, releasedLease(lease, newestKnownOf(lease), false));
    return { requeueAfterMs: SOON_MS };
  }
  let source: string | undefined;
  try {
    source = await deps.replica.catchUp(volume, lease);
  } catch (error) {
    return askUser(`The newer data cannot be fetched now (${errorText(error)}), so pods wait for it.`);
  }
  if (source !== undefined)
    warnClaim(deps.events, volume, 'VolumeRolledBack', `${found} It was replaced by the newer copy on node ${source}.`);
  const step = await deps.leases.resume(name, true);
  if (step?.type === 'take' || !isRolledBack(lease, await deps.local(name))) return { requeueAfterMs: SOON_MS };
  return askUser('No ready node has the newer data, so pods wait for it.');
}

/** This write also removes the user's annotation. */
async function giveUp({ client, log }: LostVolumesDeps, volume: string, lease: Lease): Promise<void> {
  await client.update(LEASES, releasedLease(lease, undefined));
  log.warn('gave up a volume whose data is missing', { volume });
}

const giveUpCommand = (volume: string, node: string) =>
  `kubectl -n ${LEASE_NAMESPACE} annotate lease ${leaseNameOf(volume)} ${GIVE_UP}=${node}`;

function adviceFor(volume: string, node: string, others: readonly string[]): string {
  const text = `Node ${node} had volume ${volume} last, but its data is not there. Bring its disk back and restart its agent, or load a backup (skein volume load).`;
  if (others.length === 0) return `${text} No other machine has a copy.`;
  return `${text} A backup replaces the copies too, however new they are. To go on from the copy on ${others.join(' or ')} and lose what is newer, run "${giveUpCommand(volume, node)}", then delete pods that wait on ${node}.`;
}
