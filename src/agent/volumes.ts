/** The volumes of this machine put together: where their data is, what makes them, and how the kubelet gets them. */
import { launchedCommand } from '../host/launcher.js';
import { readMachineInstance } from '../host/machine-instance.js';
import type { Service } from '../base/lifecycle.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../api/resource.js';
import { VOLUMESNAPSHOTCONTENTS, type VolumeSnapshotContent } from '../api/storage/snapshots.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import { Informer } from '../client/informer.js';
import { archiveHandlers, trialCleaner } from '../node/volumes/archives/volume-archives.js';
import { ClaimVolumes, type ClaimMounter } from '../node/volumes/claims/claim-volumes.js';
import { ExclusiveVolumes } from '../node/volumes/claims/exclusive-volumes.js';
import { CsiPaths } from '../node/volumes/csi/csi-paths.js';
import { CsiVolumes } from '../node/volumes/csi/csi-volumes.js';
import { DriverRegistry } from '../node/volumes/csi/driver-registry.js';
import { publishDrivers, updatePeriodMsOf } from '../node/volumes/csi/node-object.js';
import { hostPath } from '../node/volumes/host-path.js';
import { localProvisioner } from '../node/volumes/local/provisioner.js';
import { objectSource } from '../node/volumes/object-source.js';
import { MachinePool } from '../node/volumes/pool/machine-pool.js';
import { PoolRecovery } from '../node/volumes/pool/recovery.js';
import { ReplicatedVolumes } from '../node/volumes/replicated/replicated-volumes.js';
import { transferHandlers } from '../node/volumes/replicated/transfer.js';
import { recordUse, volumesInUse } from '../node/volumes/replicated/volume-users.js';
import { mountWriters } from '../host/writers.js';
import { ServiceAccountTokens } from '../node/volumes/service-account-tokens.js';
import { snapshotter } from '../node/volumes/snapshots/snapshotter.js';
import { TrashKeeper } from '../node/volumes/trash/keeper.js';
import { PoolTrashDisk } from '../node/volumes/trash/pool-trash-disk.js';
import { DAY_MS } from '../node/volumes/trash/trash.js';
import { VolumeUsage } from '../node/volumes/usage.js';
import type { VolumeUseOf } from '../node/kubelet/server/summary.js';
import { lazyHandlers, type NodeCalls, type NodeHandlers } from '../client/node-calls/calls.js';
import type { NodeDeps } from './kubelet.js';
import { lazyNfsSharing } from './nfs-sharing.js';

export interface NodeVolumes {
  readonly claims: ClaimMounter;
  readonly use: VolumeUseOf;
  /** In the order to start them. */
  readonly services: readonly Service[];
  readonly handlers: NodeHandlers;
}

export interface NodeVolumesDeps extends NodeDeps {
  /** All nodes; started by the caller. */
  readonly nodes: Informer<Node>;
  readonly calls: NodeCalls;
  readonly registeredPeers: () => readonly string[] | undefined;
}

export interface NodeVolumesSettings {
  readonly nodeName: string;
  readonly dataDir: string;
  readonly volumeGigabytes: number;
  readonly volumeDevice?: string | undefined;
  readonly volumeTrashDays: number;
  readonly kubeletDir: string;
}

export function createNodeVolumes(
  deps: NodeVolumesDeps,
  { nodeName, dataDir, volumeGigabytes, volumeDevice, volumeTrashDays, kubeletDir }: NodeVolumesSettings,
): NodeVolumes {
  const command = launchedCommand;
  const pool = new MachinePool(
    { ...deps, command },
    {
      root: dataDir,
      fileBytes: volumeGigabytes * 2 ** 30,
      ...(volumeDevice === undefined ? {} : { device: volumeDevice }),
    },
  );
  const claims = new Informer<PersistentVolumeClaim>(deps, PERSISTENTVOLUMECLAIMS);
  const volumes = new Informer<PersistentVolume>(deps, PERSISTENTVOLUMES);
  const contents = new Informer<VolumeSnapshotContent>(deps, VOLUMESNAPSHOTCONTENTS);
  const events = createEventRecorder(deps, { component: 'kubelet', host: nodeName });
  const keeper = new TrashKeeper(
    { ...deps, events, volumes, claims, disk: new PoolTrashDisk(command, pool) },
    nodeName,
    volumeTrashDays * DAY_MS,
  );
  const { trash } = keeper;
  const known = { ...deps, command, pool, trash, claims, volumes, contents, events };
  const paths = new CsiPaths(kubeletDir);
  const sharedWriters = async (name: string) => {
    const csi = volumes.get('', name)?.spec?.csi;
    if (!csi) return undefined;
    return mountWriters(await paths.isPlaceOf({ driver: csi.driver, handle: csi.volumeHandle, name }));
  };
  const replicated = new ReplicatedVolumes(
    { ...known, sharedWriters, instance: readMachineInstance() },
    nodeName,
    dataDir,
  );
  const nfs = lazyNfsSharing({ ...known, replicated, leasesSynced: replicated.leasesSynced }, nodeName, dataDir);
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
      ...known,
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
  const has = (volume: string) => replicated.has(volume);
  const provisioner = localProvisioner(
    {
      ...known,
      has,
      forget: async (volume, disposal) => {
        await nfs.unexport(volume);
        await replicated.forget(volume, disposal);
      },
      needCopies: async () => void (await pool.btrfs()),
      fill: (volume, bytes, source) => replicated.fill(volume, bytes, source),
    },
    nodeName,
  );
  const archives = archiveHandlers({
    ...known,
    node: nodeName,
    frozen: (volume, path, use) => replicated.frozen(volume, path, use),
    frozenCopy: (...args) => replicated.frozenCopy(...args),
    isCopy: (volume) => replicated.isCopy(volume),
    has,
    unpacked: (volume) => replicated.unpacked(volume),
    loaded: (volume) => replicated.loaded(volume),
  });
  const usage = new VolumeUsage(
    { ...known, has, isFenced: (volume) => replicated.isFenced(volume), otherUse: (volume) => csi.use(volume) },
    nodeName,
  );
  const users = {
    unexport: nfs.unexport,
    kill: (volume: string, mounts: string) => replicated.killUsers(volume, mounts),
  };
  const recovery = new PoolRecovery({ ...known, users, onChange: () => usage.lookSoon() }, nodeName);
  const stateOf = async (volume: string) => {
    if (!(await has(volume))) return 'absent';
    if (!(await volumesInUse(dataDir)).has(volume)) return 'idle';
    // Without its lease, this node may be cut off from the one that writes now.
    return replicated.leases.holding().has(volume) ? 'used' : 'absent';
  };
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
      endedAtMs: (volume) => replicated.endedAtMs(volume),
    }),
    services: [
      provisioner,
      snapshotter({ ...known, data: replicated }, nodeName),
      contents,
      usage,
      trialCleaner(known),
      keeper,
      recovery,
      nfs,
      ...replicated.services,
      drivers,
      claims,
      volumes,
    ],
    use: (namespace, claim) => usage.of(namespace, claim),
    handlers: {
      ...transferHandlers(replicated, deps.clock),
      ...archives,
      ...nfs.handlers,
      ...lazyHandlers('trash', async () =>
        (await import('../node/volumes/trash/server.js')).trashHandlers({ ...deps, node: nodeName, keeper }),
      ),
      ...lazyHandlers('linkedVolumes', async () =>
        (await import('../federation/volumes/node-transport.js')).copyHandlers({ ...known, stateOf }),
      ),
    },
  };
}
