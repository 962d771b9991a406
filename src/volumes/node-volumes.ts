/** The volumes of this machine put together: where their data is, what makes them, and how the kubelet gets them. */
import type { Client } from '../client/client.js';
import type { ComponentBase } from '../client/component.js';
import { launchedCommand } from '../platform/host/launcher.js';
import { readMachineInstance } from '../platform/host/machine-instance.js';
import type { Service } from '../base/lifecycle.js';
import type { Stored } from '../api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../api/resource.js';
import { VOLUMESNAPSHOTCONTENTS } from '../api/storage/snapshots.js';
import type { Node, Pod } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { Informer } from '../client/informer.js';
import { archiveHandlers, trialCleaner } from './archives/volume-archives.js';
import { ClaimVolumes, type ClaimMounter } from './claims/claim-volumes.js';
import { ExclusiveVolumes } from './claims/exclusive-volumes.js';
import { CsiPaths } from './csi/csi-paths.js';
import { CsiVolumes } from './csi/csi-volumes.js';
import { DriverRegistry } from './csi/driver-registry.js';
import { publishDrivers, updatePeriodMsOf } from './csi/node-object.js';
import { hostPath } from './mounts/host-path.js';
import type { Importer } from './imports/importer.js';
import { localProvisioner } from './local/provisioner.js';
import { objectSource } from './mounts/object-source.js';
import { createPoints } from './points/points.js';
import { FileKeeper } from './pool/file-keeper.js';
import { MachinePool } from './pool/machine-pool.js';
import { PoolRecovery } from './pool/recovery.js';
import { PoolScrubDisk } from './pool/scrub-disk.js';
import { Scrubber } from './pool/scrubber.js';
import { SpaceKeeper } from './pool/space-keeper.js';
import { ReplicatedVolumes } from './replicated/replicated-volumes.js';
import { transferHandlers } from './replicated/transfer.js';
import { recordUse, volumesInUse } from './replicated/volume-users.js';
import { mountWriters } from '../platform/host/writers.js';
import { ServiceAccountTokens, type TokenKeys } from './mounts/service-account-tokens.js';
import { snapshotter } from './snapshots/snapshotter.js';
import { keepContainerData, type LeavingContainer } from './trash/container-data.js';
import { TrashKeeper } from './trash/keeper.js';
import { PoolTrashDisk } from './trash/pool-trash-disk.js';
import { DAY_MS } from './trash/trash.js';
import type { FaultReporter } from '../api/problems/node-faults.js';
import { FlashWear } from './pool/flash-wear.js';
import { PoolWearDisk } from './pool/wear-disk.js';
import { newestOf } from './replicated/snapshot-number.js';
import { VolumeUsage } from './usage.js';
import { lazyHandlers, type NodeCalls, type NodeHandlers } from '../client/node-calls/calls.js';
import type { MajorityView } from './replicated/liveness.js';
import { isServiceRestarting } from '../platform/host/service-restart.js';
import { lazyNfsSharing } from './nfs/lazy-sharing.js';

export interface NodeVolumes {
  readonly claims: ClaimMounter;
  /** Makes commands wait while their container is frozen for a snapshot. */
  readonly freezes: Pick<ReplicatedVolumes['freezes'], 'exec'>;
  readonly use: VolumeUsage['of'];
  readonly importFiles: Importer['run'];
  readonly keepData: (pod: Stored<Pod>, container: LeavingContainer) => Promise<void>;
  /** For features that copy the data of volumes. */
  readonly data: PoolParts &
    Pick<ReplicatedVolumes, 'takeFrozen'> & { stateOf(volume: string): ReturnType<typeof stateOf> };
  readonly leases: {
    /** See {@link ReplicatedVolumes.holders}. */
    holders(): ReadonlyMap<string, string>;
    /** Whether this node may still write to the volume, and has therefore not been fenced. */
    isHeld(volume: string): boolean;
    /** The nodes that have the volume or a copy of it. */
    homesOf(volume: string): readonly string[];
    /** The volumes that this node has released, and whose final copy no other machine has received. */
    undelivered(): readonly string[];
    /** Kills the containers that are frozen because a Lease has run out. */
    killFrozen(): Promise<void>;
  };
  /** Whether this node runs an NFS server for any volume. */
  readonly servesNfs: () => boolean;
  /** The services, in start order. */
  readonly services: readonly Service[];
  readonly handlers: NodeHandlers;
}

export interface NodeVolumesDeps extends ComponentBase {
  readonly client: Client;
  readonly tokenKeys?: TokenKeys;
  readonly faults?: FaultReporter;
  /** All nodes; started by the caller. */
  readonly nodes: Informer<Node>;
  readonly calls: NodeCalls;
  readonly registeredPeers: () => readonly string[] | undefined;
  readonly hasMajority: () => boolean;
  readonly majorityView?: () => MajorityView | undefined;
  readonly runningPods?: () => readonly Pod[];
  /** A node's address on the bridge of its pods. */
  readonly podNetworkAddress?: (node: Node) => string | undefined;
}

export interface NodeVolumesSettings {
  readonly nodeName: string;
  readonly dataDir: string;
  readonly volumeGigabytes: number;
  readonly volumeDevice?: string | undefined;
  readonly volumeTrashDays: number;
  readonly volumeScrubDays: number;
  readonly kubeletDir: string;
}

export function createNodeVolumes(deps: NodeVolumesDeps, settings: NodeVolumesSettings): NodeVolumes {
  const { nodeName, dataDir, kubeletDir } = settings;
  const { known, keeper } = createPool(deps, settings);
  const { pool, claims, volumes, contents } = known;
  const paths = new CsiPaths(kubeletDir);
  const sharedWriters = async (name: string) => {
    const csi = volumes.get('', name)?.spec?.csi;
    if (!csi) return undefined;
    return mountWriters(await paths.isPlaceOf({ driver: csi.driver, handle: csi.volumeHandle, name }));
  };
  const replicated: ReplicatedVolumes = new ReplicatedVolumes(
    {
      ...known,
      sharedWriters,
      leaveAlone: (volume) => space.leaveAlone(volume),
      otherUses: () => points.rewinder.uses(),
      instance: readMachineInstance(),
      isRestarting: () => isServiceRestarting(known.command, process.env),
    },
    nodeName,
    dataDir,
  );
  const nfs = lazyNfsSharing({ ...known, replicated, leasesSynced: replicated.leasesSynced }, nodeName, dataDir);
  const { drivers, csi } = createCsi(known, paths, replicated, nodeName);
  const has = (volume: string) => replicated.has(volume);
  const provisioner = localProvisioner(
    {
      ...known,
      has,
      forget: async (volume, disposal) => {
        await nfs.unexport(volume);
        await replicated.forget(volume, disposal);
      },
      needCopies: async () => {
        await pool.btrfs();
      },
      fill: (volume, bytes, source) => replicated.userSnapshots.fill(volume, bytes, source),
    },
    nodeName,
  );
  const { usage, space, points } = createUsage(known, replicated, csi, settings);
  const users = { unexport: nfs.unexport, kill: killerOf(replicated) };
  const recovery = new PoolRecovery({ ...known, users, onChange: () => usage.lookSoon() }, nodeName);
  return {
    claims: new ClaimVolumes({
      ...known,
      csi,
      hostPath,
      mountShared: nfs.mount,
      exclusive: new ExclusiveVolumes(dataDir),
      acquire: async (volume, directory) => {
        await recordUse(directory, volume);
        await replicated.leases.acquire(volume);
      },
      pathFor: (...args) => replicated.journals.pathFor(...args),
      whenSettled: (volume) => points.rewinder.whenSettled(volume),
      endedAtMs: (volume) => replicated.endedAtMs(volume),
      frozenClaims: () => frozenClaims(known, replicated),
    }),
    services: [
      known.integrity,
      provisioner,
      snapshotter({ ...known, data: replicated.userSnapshots }, nodeName),
      contents,
      usage,
      space,
      trialCleaner(known),
      keeper,
      points.keeper,
      recovery,
      new FileKeeper(known, nodeName),
      createFlashWear(known, replicated, nodeName),
      nfs,
      ...replicated.services,
      drivers,
      claims,
      volumes,
    ],
    data: { ...known, takeFrozen: replicated.takeFrozen, stateOf: (volume) => stateOf(replicated, dataDir, volume) },
    leases: leasesOf(replicated),
    freezes: replicated.freezes,
    servesNfs: nfs.isServing,
    use: (namespace, claim) => usage.of(namespace, claim),
    importFiles: lazyImporter(known, replicated),
    keepData: (pod, container) => keepContainerData({ ...known, dataDir }, pod, container),
    handlers: {
      ...transferHandlers(replicated, deps.clock),
      ...replicated.journals.handlers,
      'volumes.prove': (_, { caller }) => replicated.liveness.readFor(caller.worker?.name),
      ...archivesOf(known, replicated, nodeName),
      'archives.hold': ({ volumes: names }) => replicated.instants.hold(names),
      ...points.handlers,
      ...nfs.handlers,
      ...roomHandlers({ ...known, node: nodeName, keeper }),
    },
  };
}

const killerOf = (replicated: ReplicatedVolumes) => async (volume: string, mounts: string) => {
  await replicated.journals.abandonPool(volume);
  return replicated.killUsers(volume, mounts);
};

const leasesOf = (replicated: ReplicatedVolumes): NodeVolumes['leases'] => ({
  holders: () => replicated.holders(),
  isHeld: (volume) => replicated.leases.holding().has(volume),
  homesOf: (name) => replicated.homesOf(name),
  undelivered: () => replicated.replicator.undelivered(),
  killFrozen: () => replicated.leases.killFrozen(),
});

type PoolParts = ReturnType<typeof createPool>['known'];

/** Creates the pool and its trash, with the informers that all parts share. */
function createPool(
  deps: NodeVolumesDeps,
  { nodeName, dataDir, volumeGigabytes, volumeDevice, volumeTrashDays, volumeScrubDays }: NodeVolumesSettings,
) {
  const command = launchedCommand;
  const pool = new MachinePool(
    { ...deps, command },
    {
      root: dataDir,
      fileBytes: volumeGigabytes * 2 ** 30,
      ...(volumeDevice === undefined ? {} : { device: volumeDevice }),
    },
  );
  const claims = new Informer(deps, PERSISTENTVOLUMECLAIMS);
  const volumes = new Informer(deps, PERSISTENTVOLUMES);
  const contents = new Informer(deps, VOLUMESNAPSHOTCONTENTS);
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const keeper = new TrashKeeper(
    { ...deps, events, volumes, claims, disk: new PoolTrashDisk(command, pool) },
    nodeName,
    volumeTrashDays * DAY_MS,
  );
  const { trash } = keeper;
  const disk = new PoolScrubDisk(command, pool);
  const integrity = new Scrubber({ ...deps, events, disk }, nodeName, volumeScrubDays * DAY_MS);
  const known = { ...deps, command, pool, trash, integrity, claims, volumes, contents, events };
  return { known, keeper };
}

function createUsage(known: PoolParts, replicated: ReplicatedVolumes, csi: CsiVolumes, settings: NodeVolumesSettings) {
  const { nodeName, dataDir } = settings;
  const usage: VolumeUsage = new VolumeUsage(
    {
      ...known,
      has: (volume) => replicated.has(volume),
      isFenced: (volume) => replicated.isFenced(volume),
      otherUse: (volume) => csi.use(volume),
      whyNoPoints: (volume) => points.keeper.whyMissing(volume),
    },
    nodeName,
  );
  known.integrity.onChange(() => usage.lookSoon());
  const holds = (volume: string) => replicated.leases.holding().has(volume);
  const isCatchingUp = (volume: string) => replicated.replicator.isCatchingUp(volume);
  const onNews = () => usage.noteNews();
  const space = new SpaceKeeper({ ...known, holds, isCatchingUp, onNews }, nodeName);
  const points = createPoints({ ...known, onNews }, replicated, space, nodeName, dataDir);
  return { usage, space, points };
}

function createFlashWear(known: PoolParts, replicated: ReplicatedVolumes, nodeName: string) {
  const disk = new PoolWearDisk(known.pool, async (volume) => newestOf(await replicated.list(volume))?.count ?? 0);
  return new FlashWear({ ...known, disk }, nodeName);
}

function createCsi(deps: PoolParts, paths: CsiPaths, replicated: ReplicatedVolumes, nodeName: string) {
  const drivers = new DriverRegistry(
    {
      ...deps,
      publish: (present) => publishDrivers(deps.client, nodeName, present),
      updatePeriodMs: (name) => updatePeriodMsOf(deps.client, name),
    },
    paths.registry,
  );
  const csi = new CsiVolumes(
    {
      ...deps,
      paths,
      drivers,
      objects: objectSource(deps.client),
      tokens: new ServiceAccountTokens(deps),
      leases: {
        acquire: (volume) => replicated.leases.acquire(volume),
        guard: (volume) => replicated.leases.guard(volume),
        release: (volume) => replicated.leases.release(volume, undefined),
      },
    },
    nodeName,
  );
  return { drivers, csi };
}

const archivesOf = (known: PoolParts, replicated: ReplicatedVolumes, nodeName: string) =>
  archiveHandlers({
    ...known,
    node: nodeName,
    frozen: (volume, path, use) => replicated.archives.frozen(volume, path, use),
    whileFrozen: (...args) => replicated.whileDirectoryFrozen(...args),
    frozenCopy: (...args) => replicated.archives.frozenCopy(...args),
    isCopy: (volume) => replicated.archives.isCopy(volume),
    has: (volume) => replicated.has(volume),
    mountOf: (volume) => replicated.journals.mountOf(volume),
    unpacked: (volume) => replicated.archives.unpacked(volume),
    loaded: (volume) => replicated.archives.loaded(volume),
  });

/** The methods about what the pool holds beside the volumes. */
const roomHandlers = (deps: PoolParts & { readonly node: string; readonly keeper: TrashKeeper }): NodeHandlers => ({
  ...lazyHandlers('pool', async () => (await import('./account/server.js')).poolHandlers(deps)),
  ...lazyHandlers('staging', async () => (await import('./staging/server.js')).stagingHandlers(deps)),
  ...lazyHandlers('trash', async () => (await import('./trash/server.js')).trashHandlers(deps)),
});

function lazyImporter(known: PoolParts, { journals, leases, replicator }: ReplicatedVolumes): Importer['run'] {
  let importer: Importer | undefined;
  return async (...args) => {
    const loaded = await import('./imports/importer.js');
    importer ??= new loaded.Importer({
      ...known,
      holds: (volume) => leases.holding().has(volume),
      mountOf: (volume) => journals.mountOf(volume),
      outdateCopies: (volume) => replicator.outdateCopies(volume),
      copyNow: (volume) => replicator.copyNow(volume),
    });
    return importer.run(...args);
  };
}

async function frozenClaims({ volumes }: PoolParts, replicated: ReplicatedVolumes) {
  const paused = await replicated.paused();
  if (paused.length > 0) await volumes.synced;
  return paused.flatMap((name) => volumes.get('', name)?.spec?.claimRef ?? []);
}

async function stateOf(replicated: ReplicatedVolumes, dataDir: string, volume: string) {
  if (!(await replicated.has(volume))) return 'absent';
  if (!(await volumesInUse(dataDir)).has(volume)) return 'idle';
  // Without the lease, this node may be partitioned from the current writer.
  return replicated.leases.holding().has(volume) ? 'used' : 'absent';
}
