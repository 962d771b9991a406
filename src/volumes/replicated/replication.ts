/**
 * The replication protocol of one node put together, over any disk, transport and guard. The simulator runs exactly
 * this.
 */
import type { Service } from '../../base/lifecycle.js';
import type { MachineInstance } from '../../platform/host/machine-instance.js';
import { LEASES, PODS } from '../../api/resource.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume, SKEIN_DRIVER } from '../../api/storage/claims.js';
import { reportsOf } from '../../api/storage/holder-reports.js';
import { acceptedCopiesOf } from '../../api/storage/lease-notes.js';
import { maxLossSecondsOf } from '../../api/storage/max-loss.js';
import { isBeingReclaimed } from '../../api/storage/reclaim.js';
import { outlivesVolume } from '../../api/storage/volume-groups.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Random } from '../../base/random.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import { ClusterLevel } from '../../client/cluster-level.js';
import { Informer } from '../../client/informer.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import { JournalKeeper, type DaemonSet } from '../journal/keeper.js';
import { ClaimConditions, type ClaimConditionsDeps } from './claim-conditions.js';
import { settingsOf } from './copy-homes.js';
import { warnClaim } from './claim-events.js';
import type { WriterGuard } from '../../platform/host/writer-guard.js';
import { mayBeCutShort } from './departures.js';
import type { OnDisk } from './held-lease.js';
import { LastCopies, type LastCopiesDeps } from './last-copies.js';
import { isRolledBack, isUnfenced, LEASE_NAMESPACE, leaseNameOf } from './lease-plan.js';
import type { ReceivedLogs } from './lease-taker.js';
import { Liveness, type LivenessDeps } from './liveness.js';
import { LocalReplica } from './local-replica.js';
import { lostVolumes } from './lost-volumes.js';
import { MovedCopies } from './moved-copies.js';
import { PoolHealth } from './pool-health.js';
import type { ReceiptStore } from './receipts.js';
import { Redundancy, type RedundancyDeps } from './redundancy.js';
import type { ReplicaDisk } from './replica-disk.js';
import { Replicator, type ReplicatorDeps } from './replicator.js';
import { VolumePods } from './volume-pods.js';
import { WriteLeases, type WriteLeasesDeps } from './write-leases.js';

export interface ReplicationDeps
  extends
    Omit<ReplicatorDeps, 'leases' | 'snapshots' | 'isHere' | 'onLag' | 'claims' | 'followerOf' | 'logs'>,
    Pick<RedundancyDeps, 'integrity' | 'killWriters'>,
    Pick<LivenessDeps, 'majorityView'>,
    Pick<LastCopiesDeps, 'isRestarting' | 'beforeFreeze'>,
    Pick<ClaimConditionsDeps, 'claims'> {
  readonly random: Random;
  readonly events: EventRecorder;
  readonly nodes: Informer<Node>;
  readonly volumes: Informer<PersistentVolume>;
  readonly disk: ReplicaDisk;
  readonly guard: Pick<WriterGuard, 'hold' | 'ensureDeadline' | 'pause' | 'paused' | 'end' | 'release'>;
  /** Without these, volumes have no journal. */
  readonly daemons?: DaemonSet | undefined;
  readonly logs?: ReceivedLogs | undefined;
  readonly calls?: NodeCalls;
  readonly hasMajority: () => boolean;
  readonly receipts: ReceiptStore;
  readonly instance: MachineInstance;
  /** The names of the registered peers, witnesses included. Undefined on a worker, and until they are known. */
  readonly registeredPeers: () => readonly string[] | undefined;
}

export interface Replication {
  /** The services, in start order. */
  readonly services: readonly Service[];
  /** The informer of all Leases in kube-system. */
  readonly informer: Informer<Lease>;
  readonly leases: WriteLeases;
  readonly level: Pick<ClusterLevel, 'current'>;
  readonly journal: Pick<JournalKeeper, 'goAlone'> | undefined;
  readonly replica: LocalReplica;
  readonly users: Pick<VolumePods, 'of'>;
  readonly liveness: Pick<Liveness, 'readFor'>;
  /** The one of the services that stops first. */
  readonly lastCopies: Service;
  readonly replicator: Pick<Replicator, 'copyNow' | 'outdateCopies' | 'isCatchingUp' | 'undelivered'>;
}

/** Whether the volume belongs to a CSI driver, whose data all machines reach. */
export const isDriversVolume = (volume: PersistentVolume | undefined): boolean =>
  (volume?.spec?.csi?.driver ?? SKEIN_DRIVER) !== SKEIN_DRIVER;

/** See `ReplicatedVolumes.has`. The Leases must be known. */
export async function hasItself(volume: string, leases: WriteLeases, disk: ReplicaDisk): Promise<boolean> {
  if ((leases.leaseOf(volume) && !leases.isMine(volume)) || !(await disk.hasVolume(volume))) return false;
  const lease = leases.leaseOf(volume);
  return !lease || !isRolledBack(lease, { hasVolume: true, snapshots: await disk.list(volume) });
}

async function surveyDisk(
  deps: Pick<ReplicationDeps, 'claims' | 'disk' | 'logs' | 'volumes'> & {
    health: PoolHealth;
    informer: Informer<Lease>;
    isGone: (node: string) => boolean;
  },
  node: string,
  name: string,
): Promise<OnDisk> {
  const { claims, disk, health, informer, isGone, volumes } = deps;
  await volumes.synced;
  const volume = volumes.get('', name);
  if (isDriversVolume(volume))
    return { hasVolume: true, isCsi: true, isDevice: volume?.spec?.volumeMode === 'Block', snapshots: [] };
  // Snapshots first: an old volume leaves before a newer snapshot arrives, so the two are never seen together.
  const snapshots = await disk.list(name);
  const hasVolume = await disk.hasVolume(name);
  const lineage = await disk.lineageOf(name);
  const has = (other: string) =>
    other !== node && !isGone(other) && volume && reportsOf(volume).get(other)?.fault !== 'Missing';
  return {
    isReclaimed: volume
      ? isBeingReclaimed(volume)
      : outlivesVolume(informer.get(LEASE_NAMESPACE, leaseNameOf(name)), name),
    mayLoseWrites: volume !== undefined && maxLossSecondsOf(volume, claims) > 0,
    otherCopies: volume && nodesOfVolume(volume).filter(has),
    hasVolume,
    snapshots,
    lineage,
    ...(deps.logs && { logs: await deps.logs.list(name) }),
    isReadOnly: health.failure === 'does not answer' || (await disk.isReadOnly()),
  };
}

export function createReplication(deps: ReplicationDeps, node: string): Replication {
  const { disk, guard, nodes, volumes, registeredPeers } = deps;
  const informer = new Informer(deps, LEASES, { namespace: LEASE_NAMESPACE });
  const level = new ClusterLevel(deps);
  const pods = new Informer(deps, PODS, { fieldSelector: `spec.nodeName=${node}` });
  const users = new VolumePods({ ...deps, pods });
  const conditions = new ClaimConditions({ ...deps, users }, node);
  const health = new PoolHealth(disk, deps.log);
  const stopWriters = (volume: string) => guard.end(volume);
  const replica = new LocalReplica({ ...deps, informer, leases: () => leases, stopWriters }, node);

  // This node is in the cache as soon as any node is.
  const isGone = (name: string) => nodes.get('', node) !== undefined && nodes.get('', name) === undefined;
  // A worker does not know the registered peers.
  const isRemoved = (name: string) => (registeredPeers() ? registeredPeers()?.includes(name) === false : isGone(name));

  const local = (name: string) => surveyDisk({ ...deps, health, informer, isGone }, node, name);
  const homesOf = (name: string) => [volumes.get('', name) ?? []].flat().flatMap(nodesOfVolume);
  const liveness = new Liveness(deps, node);
  const leases: WriteLeases = new WriteLeases(
    {
      ...deps,
      ...fencing(deps, node),
      level,
      liveness,
      mayBeQuiet: (name) => liveness.mayBeQuiet(name),
      isHolderLost: (name, lease) => {
        const holder = lease.spec?.holderIdentity;
        if (!holder || holder === node) return false;
        if (acceptedCopiesOf(lease).includes(node)) return true;
        if (isReady(nodes.get('', holder))) return liveness.hasFallenSilent(holder);
        return homesOf(name).includes(node) && (!isUnfenced(lease) || isRemoved(holder));
      },
      wantedGroup: async (name) => replicator.wantedGroups(await deps.used())(name),
      isAlone: () => registeredPeers()?.join() === node,
      leases: informer,
      local,
      stopWriters,
      saveLineage: (volume, lineage) => disk.saveLineage(volume, lineage),
      discard: (volume, from) => replica.discard(volume, from),
      restore: (volume, from) => replica.restore(volume, from),
      ownerOf: (volume) => {
        const { name = '', uid } = volumes.get('', volume)?.metadata ?? {};
        return uid === undefined ? undefined : { apiVersion: 'v1', kind: 'PersistentVolume', name, uid };
      },
      mayBeCutShort: (name) => {
        const volume = volumes.get('', name);
        return volume !== undefined && (settingsOf(volume).isManual || mayBeCutShort(deps, node, volume));
      },
      isGone,
      isRemoved,
      isInEveryMajority: () => {
        const peers = registeredPeers() ?? [];
        return peers.includes(node) && peers.length <= 2;
      },
    },
    node,
  );
  const replicator: Replicator = new Replicator(
    {
      ...deps,
      leases,
      snapshots: () => disk.snapshots(),
      isHere: (volume) => disk.hasVolume(volume),
      isStalled: () => health.isStalled,
      isPoolFailing: () => health.isFailing(),
      staysInUse: (volume) => users.of(volume).some(({ metadata }) => !metadata.deletionTimestamp),
      followerOf: (volume) => journal?.followerOf(volume),
      suitsPods: (volume, other) => users.suit(volume, other),
      onLag: (volume, lag) => conditions.tellLag(volume, lag, (registeredPeers()?.length ?? Infinity) > 2),
    },
    node,
  );
  const { calls, daemons } = deps;
  const journal: JournalKeeper | undefined =
    calls && daemons && new JournalKeeper({ ...deps, calls, daemons, leases, replicator, conditions }, node);
  const lost = lostVolumes({ ...deps, informer, leases, replica, replicator, local, health }, node);
  const redundancy = new Redundancy(
    { ...deps, informer, leases, replica, health, users, conditions, replicator, isGone, stopWriters },
    node,
  );
  const moved = new MovedCopies({ ...deps, leases, replica }, node);
  const lastCopies = new LastCopies({ ...deps, leases, replicator }, node);
  const services = [
    leases,
    replicator,
    ...(journal ? [journal] : []),
    lost,
    redundancy,
    moved,
    pods,
    level,
    informer,
    lastCopies,
  ];
  return { services, informer, leases, level, journal, replica, replicator, lastCopies, liveness, users };
}

/** Connects the Leases to the guard, and to the Events of the claims. */
const fencing = ({ events, guard, volumes }: ReplicationDeps, node: string) =>
  ({
    pauseWriters: (volume) => guard.pause(volume),
    pausedVolumes: () => guard.paused(),
    onPaused: (volume, why) => {
      const text = `Node ${node} froze the containers that use volume ${volume}, because ${why}.`;
      warnClaim(events, volumes.get('', volume), 'VolumeFenced', text);
    },
    onFenced: (volume, why) => {
      const text = `Node ${node} stopped the containers that use volume ${volume}, because ${why}.`;
      warnClaim(events, volumes.get('', volume), 'VolumeFenced', text);
    },
    onFailedOver: (volume, _, text) => warnClaim(events, volumes.get('', volume), 'VolumeFailedOver', text),
    onRolledBack: (volume, from) => {
      const text = `The data of volume ${volume} on node ${from} is older than what that node had before, as on a restored or cloned disk. It is replaced by the copy on node ${node}.`;
      warnClaim(events, volumes.get('', volume), 'VolumeRolledBack', text);
    },
    onRenewed: (volume, forMs) => guard.hold(volume, forMs),
    ensureDeadline: (volume, forMs) => guard.ensureDeadline(volume, forMs),
    onReleased: (volume) => guard.release(volume),
  }) satisfies Partial<WriteLeasesDeps>;
