/**
 * Makes, grows and deletes the volumes of this machine: what CSI's external-provisioner and -resizer do for a driver
 * that runs on every node. It has the data made first and the PersistentVolume after, and takes them away in the other
 * order, so that one that is there always has its data; the finalizer holds the object until that is gone. Each step
 * may be done twice.
 *
 * | object | done here |
 * |---|---|
 * | an unbound claim of a class of {@link SKEIN_DRIVER}, with this node selected | volume and PersistentVolume are made |
 * | a bound claim that asks for more than its volume here has | the volume grows |
 * | a PersistentVolume of this machine, released after the deletion of its claim, policy `Delete` | the object is deleted |
 * | … that is being deleted | data goes to the trash if the policy is `Delete`, stays if it is `Retain` |
 *
 * Whoever was killed between making the data and its object, and was not asked again, leaves an empty volume: those are
 * swept up.
 */
import type { Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Random } from '../../base/random.js';
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import { isRestoredClaim } from '../../api/backups/restored-claims.js';
import { keyOf, splitKey, type Stored } from '../../api/object.js';
import { Quantity } from '../../api/quantity.js';
import { storageClassOf } from '../../api/quota/usage.js';
import { NODES, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES } from '../../api/resource.js';
import {
  allowsNode,
  ANNOTATION,
  annotationOf,
  boundVolumeOf,
  capacityOf,
  COPIES,
  DATA_FINALIZER,
  DIRECTORY,
  grantedOf,
  NFS,
  nodesOfVolume,
  POOL_BYTES,
  isFullyBound,
  requestOf,
  SKEIN_DRIVER,
  willBeSharedOverNfs,
} from '../../api/storage/claims.js';
import {
  isBeingReclaimed,
  isClaimDeleted,
  isDeletionRecorded,
  isReclaimedByDeletion,
} from '../../api/storage/reclaim.js';
import { isJournalValue, JOURNAL } from '../../api/storage/journal.js';
import { DEFAULT_SYNC_SECONDS, leastLossSeconds, MAX_LOSS, MOST_LOSS_SECONDS } from '../../api/storage/max-loss.js';
import { isReplaced } from '../../api/storage/staging.js';
import { trashIdOf } from '../../api/storage/trash.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { StorageClass } from '../../api/types/storage-v1.js';
import type { Client } from '../../client/client.js';
import { Controller, type ReconcileResult } from '../../client/controller.js';
import { createEventRecorder, type EventType } from '../../client/event-recorder.js';
import type { Informer } from '../../client/informer.js';
import type { VolumeSource } from '../snapshots/user-snapshots.js';
import { findSource } from '../snapshots/source.js';
import { originOf } from '../trash/origin.js';
import type { Disposal } from '../trash/trash.js';
import { PoolError, PoolTooSmallError, type VolumePool } from '../pool/volume-pool.js';

export interface ProvisionerDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly pool: VolumePool;
  readonly claims: Informer<PersistentVolumeClaim>;
  readonly volumes: Informer<PersistentVolume>;
  /** False of what this machine kept from before another took the volume. Absent where volumes never move. */
  readonly has?: (volume: string) => Promise<boolean>;
  /** Moves the data that this machine has of a volume to the trash, and removes the rest. */
  readonly forget: (volume: string, disposal: Disposal) => Promise<void>;
  /** Makes sure that volumes can be copied from here; throws {@link PoolError} when not. */
  readonly needCopies: () => Promise<void>;
  /** Makes a volume that begins with what another has; throws {@link PoolError} where that cannot be. */
  readonly fill: (volume: string, bytes: number, source: VolumeSource) => Promise<void>;
}

const CLAIM = 'claim ';
const FORMER = 'former ';
const VOLUME = 'volume ';
const SWEEP = 'sweep';
const SWEEP_MS = 10 * 60_000;
/** The requeue delay for a claim that is to be expanded while its volume is on another node, in milliseconds. */
const LOOK_MS = 5_000;
const RESTORE_LOOK_MS = 1_000;

interface Context extends ProvisionerDeps {
  readonly nodeName: string;
  /** Records an Event about a claim. */
  readonly say: (claim: PersistentVolumeClaim, type: EventType, reason: string, message: string) => void;
}

const isOn = (nodeName: string, volume: PersistentVolume) =>
  volume.spec?.csi?.driver === SKEIN_DRIVER && nodesOfVolume(volume).includes(nodeName);

export function localProvisioner(deps: ProvisionerDeps, nodeName: string): Controller {
  const { claims, volumes } = deps;
  const events = createEventRecorder(deps, { component: SKEIN_DRIVER, host: nodeName });
  const say = (claim: PersistentVolumeClaim, type: EventType, reason: string, message: string) =>
    events.event({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...claim }, type, reason, message);
  const context = { ...deps, nodeName, say };
  const controller = new Controller(deps, {
    name: 'volumes',
    workers: 4,
    waitFor: [claims, volumes],
    subject: (key) =>
      key.startsWith(VOLUME) ? volumes.subject(key.slice(VOLUME.length)) : claims.subject(key.slice(CLAIM.length)),
    reconcile,
  });

  /** Deleted volumes that may still have data on this machine, by handle, until that data is in the trash. */
  const former = new Map<string, Disposal>();

  claims.addHandler({
    onUpsert: (claim) => {
      const selected = !isFullyBound(claim) && annotationOf(claim, ANNOTATION.selectedNode) === nodeName;
      if (selected || grows(claim)) controller.queue.add(`${CLAIM}${keyOf(claim)}`);
    },
  });
  volumes.addHandler({
    onUpsert: (volume) => {
      const due = volume.metadata.deletionTimestamp !== undefined || volume.status?.phase === 'Released';
      if (due && isOn(nodeName, volume)) controller.queue.add(`${VOLUME}${volume.metadata.name}`);
    },
    // Nobody waits for a machine whose copy was recreated elsewhere, nor for this one if a user removes the finalizer.
    onDelete: (volume) => {
      const { csi } = volume.spec ?? {};
      const isGivenUp = volume.status?.phase === 'Released' || isDeletionRecorded(volume);
      if (!isGivenUp || !isReclaimedByDeletion(volume) || csi?.driver !== SKEIN_DRIVER) return;
      if (annotationOf(volume, COPIES) === undefined && !isOn(nodeName, volume)) return;
      former.set(csi.volumeHandle, disposalOf(volume));
      controller.queue.add(`${FORMER}${csi.volumeHandle}`);
    },
  });

  controller.queue.add(SWEEP);

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    if (key === SWEEP) return sweep(context);
    if (key.startsWith(FORMER)) return forgetFormer(key.slice(FORMER.length));
    if (key.startsWith(VOLUME)) return reclaim(context, volumes.get('', key.slice(VOLUME.length)));
    const { namespace, name } = splitKey(key.slice(CLAIM.length));
    const claim = claims.get(namespace, name);
    if (!claim || claim.metadata.deletionTimestamp) return;
    if (!isFullyBound(claim)) return provision(context, claim);
    const volume = boundVolumeOf(claim, (bound) => volumes.get('', bound));
    if (volume && isOn(nodeName, volume) && grows(claim)) return expand(context, claim, volume);
  }

  async function forgetFormer(handle: string): Promise<void> {
    const disposal = former.get(handle);
    if (disposal && !isInUse(context, handle)) await deps.forget(handle, disposal);
    former.delete(handle);
  }

  return controller;
}

/** Only a deletion that a majority recorded starts the trash's retention period. */
function disposalOf(volume: PersistentVolume): Disposal {
  const claim = originOf(volume);
  if (isDeletionRecorded(volume) && isReplaced(volume))
    return { cause: 'deleted', reason: 'Replaced', claim, awaitsSuccessor: true };
  if (isDeletionRecorded(volume))
    return { cause: 'deleted', reason: isClaimDeleted(volume) ? 'ClaimDeleted' : 'VolumeDeleted', claim };
  const note = 'The PersistentVolume was deleted, but no majority of the peers confirmed that.';
  return { cause: 'set-aside', reason: 'UnconfirmedDeletion', note, claim };
}

export const nameFor = ({ metadata }: PersistentVolumeClaim) => `pvc-${metadata.uid}`;

const grows = (claim: PersistentVolumeClaim) =>
  isFullyBound(claim) && claim.status?.phase === 'Bound' && grantedOf(claim).compare(requestOf(claim)) < 0;

function check({ spec }: PersistentVolumeClaim): void {
  const refuse = (text: string) => new PoolError('ERR_POOL', text);
  if (spec?.selector) throw refuse('claim Selector is not supported');
  if (spec?.volumeMode === 'Block')
    throw refuse('volumes of this class are file systems: volumeMode Block is not supported');
}

interface Parameters {
  readonly copies: number;
  readonly syncSeconds: number;
  readonly journal?: string;
  readonly maxLossSeconds?: number;
  /** Present if pods wait for a lost machine instead of continuing from a copy. */
  readonly failover?: 'manual';
  /** A plain directory of the machine's disk, for what syncs all the time. */
  readonly isDirectory: boolean;
}

const MAX_COPIES = 4;
const MAX_SYNC_SECONDS = 3_600;

/** Parses a class's volume parameters. Throws {@link PoolError} for unknown or invalid ones. */
export function readParameters({ parameters = {} }: StorageClass): Parameters {
  const {
    copies = '0',
    syncSeconds = String(DEFAULT_SYNC_SECONDS),
    maxLossSeconds,
    journal,
    directory = 'false',
    nfs = 'false',
    failover = 'automatic',
    ...others
  } = parameters;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    throw new PoolError(
      'ERR_POOL',
      `unknown parameter ${unknown}: there are copies, syncSeconds, maxLossSeconds, journal, failover, directory and nfs`,
    );
  if (failover !== 'automatic' && failover !== 'manual')
    throw new PoolError('ERR_POOL', `the parameter failover must be automatic or manual, not ${failover}`);
  if (journal !== undefined && !isJournalValue(journal))
    throw new PoolError('ERR_POOL', `the parameter journal must be fast, safe or off, not ${journal}`);
  for (const [name, value] of Object.entries({ directory, nfs })) {
    if (value !== 'true' && value !== 'false')
      throw new PoolError('ERR_POOL', `the parameter ${name} must be true or false, not ${value}`);
  }
  const read = (name: string, text: string, least: number, most: number) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= least && value <= most) return value;
    throw new PoolError(
      'ERR_POOL',
      `the parameter ${name} must be a whole number from ${least} to ${most}, not ${text}`,
    );
  };
  const isDirectory = directory === 'true';
  if (isDirectory && Number(copies) > 0)
    throw new PoolError(
      'ERR_POOL',
      'there are no copies of plain directories: the parameters copies and directory exclude each other',
    );
  const interval = read('syncSeconds', syncSeconds, 1, MAX_SYNC_SECONDS);
  return {
    isDirectory,
    copies: read('copies', copies, 0, MAX_COPIES),
    syncSeconds: interval,
    ...(maxLossSeconds !== undefined && {
      maxLossSeconds: read(MAX_LOSS, maxLossSeconds, leastLossSeconds(interval), MOST_LOSS_SECONDS),
    }),
    ...(journal && { journal }),
    ...(failover === 'manual' ? { failover } : {}),
  };
}

export function volumeFor(
  claim: PersistentVolumeClaim,
  name: string,
  storageClass: Stored<StorageClass>,
  { copies, syncSeconds, maxLossSeconds, journal, failover, isDirectory }: Parameters,
  nodeName: string,
): PersistentVolume {
  const { metadata, spec } = claim;
  const { reclaimPolicy = 'Delete', mountOptions } = storageClass;
  const volumeAttributes = {
    ...(copies > 0 ? { copies: String(copies), syncSeconds: String(syncSeconds) } : {}),
    ...(maxLossSeconds === undefined ? {} : { [MAX_LOSS]: String(maxLossSeconds) }),
    ...(journal ? { [JOURNAL]: journal } : {}),
    ...(failover ? { failover } : {}),
    ...(isDirectory ? { [DIRECTORY]: 'true' } : {}),
    ...(willBeSharedOverNfs(claim, storageClass) ? { [NFS]: 'true' } : {}),
  };
  const { namespace = '', name: claimName = '', uid, resourceVersion = '' } = metadata;
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In' as const, values: [nodeName] }];
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name,
      annotations: { [ANNOTATION.provisionedBy]: SKEIN_DRIVER, ...(copies > 0 ? { [COPIES]: nodeName } : {}) },
      finalizers: [DATA_FINALIZER],
    },
    spec: {
      capacity: { storage: spec?.resources?.requests?.['storage'] ?? Quantity.ZERO.toString() },
      accessModes: [...(spec?.accessModes ?? [])],
      claimRef: {
        apiVersion: 'v1',
        kind: 'PersistentVolumeClaim',
        namespace,
        name: claimName,
        ...(uid ? { uid } : {}),
        resourceVersion,
      },
      persistentVolumeReclaimPolicy: reclaimPolicy,
      storageClassName: storageClass.metadata.name,
      volumeMode: 'Filesystem',
      ...(mountOptions ? { mountOptions } : {}),
      csi: {
        driver: SKEIN_DRIVER,
        volumeHandle: name,
        ...(Object.keys(volumeAttributes).length > 0 ? { volumeAttributes } : {}),
      },
      ...(copies > 0 ? {} : { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } }),
    },
  };
}

async function sweep(context: Context): Promise<ReconcileResult> {
  const { pool, claims, volumes, log, nodeName } = context;
  const made = new Set(claims.list().flatMap((claim) => (isFullyBound(claim) ? [] : [nameFor(claim)])));
  for (const name of await pool.listEmpty()) {
    const volume = volumes.get('', name);
    if (made.has(name) || (volume && isOn(nodeName, volume)) || (await isHereByNow(context, name))) continue;
    await pool.remove(name);
    log.info('removed an orphaned empty volume', { volume: name });
  }
  await pool.trim?.().catch((error: unknown) => {
    log.warn('failed to trim the volume pool', { error: errorText(error) });
  });
  return { requeueAfterMs: SWEEP_MS };
}

/** What is known of claims may be newer than what is known of volumes. */
async function isHereByNow({ client, nodeName }: Context, name: string): Promise<boolean> {
  try {
    return isOn(nodeName, await client.get(PERSISTENTVOLUMES, '', name));
  } catch (error) {
    if (isNotFound(error)) return false;
    throw error;
  }
}

async function provision(context: Context, claim: Stored<PersistentVolumeClaim>): Promise<ReconcileResult | void> {
  const { client, pool, volumes, nodeName, say } = context;
  if (claim.spec?.volumeName || annotationOf(claim, ANNOTATION.selectedNode) !== nodeName) return;
  const name = nameFor(claim);
  if (volumes.get('', name)) return;
  const storageClass = await classOf(client, claim);
  if (storageClass?.provisioner !== SKEIN_DRIVER) return;
  // A restored claim's data is sent here, and gets this name once all of it has arrived.
  const isRestored = isRestoredClaim(claim) || trashIdOf(claim) !== undefined;
  if (isRestored && !(await pool.find(name))) return { requeueAfterMs: RESTORE_LOOK_MS };
  say(claim, 'Normal', 'Provisioning', `External provisioner is provisioning volume for claim "${keyOf(claim)}"`);
  try {
    check(claim);
    await checkTopology(context, storageClass);
    const settings = readParameters(storageClass);
    if (settings.copies > 0) await context.needCopies();
    const source = isRestored ? undefined : await findSource(client, claim, volumes);
    if (source && settings.isDirectory)
      throw new PoolError('ERR_POOL', 'a plain directory volume cannot have a dataSource');
    if (!settings.isDirectory && pool.checkReserve && !(await pool.find(name))) await pool.checkReserve();
    if (source) await context.fill(name, requestOf(claim).value, source);
    else await pool.create(name, requestOf(claim).value, settings.isDirectory);
    await client.create(PERSISTENTVOLUMES, volumeFor(claim, name, storageClass, settings, nodeName));
  } catch (error) {
    if (isAlreadyExists(error)) return;
    const text = `failed to provision volume with StorageClass "${storageClass.metadata.name}": ${errorText(error)}`;
    say(claim, 'Warning', 'ProvisioningFailed', text);
    if (error instanceof PoolError && error.code === 'ERR_POOL_FULL') return reschedule(client, claim, error);
    throw error;
  }
  say(claim, 'Normal', 'ProvisioningSucceeded', `Successfully provisioned volume ${name}`);
  if (pool.unlimited !== undefined && storageClass.parameters?.[DIRECTORY] !== 'true') {
    const text = `The size of volume ${name} is not enforced on node ${nodeName}, it is a plain directory: ${pool.unlimited}`;
    say(claim, 'Warning', 'VolumeSizeNotEnforced', text);
  }
}

/** The node may come from a pod's `nodeName`, or from an annotation that a user wrote. */
async function checkTopology({ client, nodeName }: Context, storageClass: StorageClass): Promise<void> {
  if (!storageClass.allowedTopologies?.length) return;
  if (allowsNode(storageClass, (await client.get(NODES, '', nodeName)).metadata.labels)) return;
  throw new PoolError('ERR_POOL', `node ${nodeName} does not match allowedTopologies`);
}

async function classOf(client: Client, claim: PersistentVolumeClaim): Promise<Stored<StorageClass> | undefined> {
  try {
    return await client.get(STORAGECLASSES, '', storageClassOf(claim));
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

/** Another machine may have room: the scheduler chooses again. */
async function reschedule(client: Client, claim: PersistentVolumeClaim, error: PoolError): Promise<void> {
  const { [ANNOTATION.selectedNode]: _, ...annotations } = claim.metadata.annotations ?? {};
  if (error instanceof PoolTooSmallError) annotations[POOL_BYTES] = String(error.poolBytes);
  const metadata = { ...claim.metadata, annotations };
  await client.update(PERSISTENTVOLUMECLAIMS, { ...claim, metadata });
}

async function expand(
  context: Context,
  claim: PersistentVolumeClaim,
  volume: Stored<PersistentVolume>,
): Promise<ReconcileResult> {
  const { client, pool, say } = context;
  const { name } = volume.metadata;
  const handle = volume.spec?.csi?.volumeHandle ?? '';
  // A machine with a copy leaves it to the one that has the volume itself, which may change meanwhile.
  if (!(await (context.has?.(handle) ?? pool.find(handle)))) return { requeueAfterMs: LOOK_MS };
  const wanted = requestOf(claim);
  const storage = claim.spec?.resources?.requests?.['storage'] ?? wanted.toString();
  try {
    say(claim, 'Normal', 'Resizing', `External resizer is resizing volume ${name}`);
    await pool.resize(handle, wanted.value);
    if (capacityOf(volume).compare(wanted) < 0) {
      await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { spec: { capacity: { storage } } });
    }
    const status = {
      ...claim.status,
      capacity: { ...claim.status?.capacity, storage },
      allocatedResources: { ...claim.status?.allocatedResources, storage },
    };
    await client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...claim, status });
  } catch (error) {
    if (error instanceof PoolError) {
      say(claim, 'Warning', 'VolumeResizeFailed', `resize volume "${name}" failed: ${errorText(error)}`);
    }
    throw error;
  }
  say(claim, 'Normal', 'VolumeResizeSuccessful', 'Resize volume succeeded');
  return {};
}

async function reclaim(context: Context, volume: Stored<PersistentVolume> | undefined): Promise<void> {
  const { client, log, nodeName } = context;
  if (!volume || !isOn(nodeName, volume)) return;
  const { name, uid, resourceVersion, deletionTimestamp, finalizers = [] } = volume.metadata;
  const deletes = isReclaimedByDeletion(volume);
  if (deletionTimestamp === undefined) {
    if (!deletes || volume.status?.phase !== 'Released' || !isClaimDeleted(volume)) return;
    try {
      await client.delete(PERSISTENTVOLUMES, '', name, { preconditions: { uid, resourceVersion } });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
    return;
  }
  // Others hold it first: it is bound, or its data is in use.
  if (!finalizers.includes(DATA_FINALIZER) || !isBeingReclaimed(volume)) return;
  const handle = volume.spec?.csi?.volumeHandle ?? '';
  if (deletes && !isInUse(context, handle)) {
    await context.forget(handle, disposalOf(volume));
    log.info('reclaimed a volume', { volume: name });
  }
  const others = nodesOfVolume(volume).filter((home) => home !== nodeName);
  try {
    if (others.length > 0) {
      await client.patch(PERSISTENTVOLUMES, '', name, 'merge', {
        metadata: { annotations: { [COPIES]: others.join(',') }, resourceVersion: volume.metadata.resourceVersion },
      });
      return;
    }
    await client.update(PERSISTENTVOLUMES, {
      ...volume,
      metadata: { ...volume.metadata, finalizers: [] },
    });
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

/** Whether a PersistentVolume that stays refers to the data. Administrators write such objects to use data again. */
function isInUse({ volumes, nodeName }: Context, handle: string): boolean {
  return volumes
    .list()
    .some((one) => one.spec?.csi?.volumeHandle === handle && isOn(nodeName, one) && !isBeingReclaimed(one));
}
