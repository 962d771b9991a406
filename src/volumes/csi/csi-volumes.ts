/**
 * Volumes of CSI drivers for the pods of this node, in the steps of upstream's kubelet:
 *
 * | step | undone |
 * |---|---|
 * | the right to write is taken, if one node at a time may have the volume | when no pod here has it any more |
 * | it is attached to this node (by the attach-detach controller and the driver) | by the controller |
 * | staged, once a node | when no pod here has it any more |
 * | published, once a pod | with the pod |
 *
 * Each step is noted on disk before it is done and may be done twice, so whoever comes after a killed agent undoes what
 * is left. Calls for one volume never overlap.
 */
import { mkdir, rm, rmdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { poll } from '../../base/poll.js';
import type { Clock } from '../../base/clock.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText } from '../../base/log.js';
import { fallBackOn } from '../../base/expected-errors.js';
import type { Stored } from '../../api/object.js';
import { CSIDRIVERS, PERSISTENTVOLUMECLAIMS, VOLUMEATTACHMENTS } from '../../api/resource.js';
import { attachmentName, inUseName, needsAttachment } from '../../api/storage/attachments.js';
import { capacityOf } from '../../api/storage/claims.js';
import type { PersistentVolume, Pod, Volume } from '../../api/types/core-v1.js';
import type { CSIDriver } from '../../api/types/storage-v1.js';
import type { Client } from '../../client/client.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import { applyFsGroup } from '../claims/ownership.js';
import type { ObjectSource } from '../mounts/object-source.js';
import { mountPoints } from '../../platform/host/mounts.js';
import type { ServiceAccountTokens } from '../mounts/service-account-tokens.js';
import type { VolumeUse } from '../pool/volume-pool.js';
import { callDriver, CsiError, METHODS, NOT_FOUND } from './csi-client.js';
import type { CsiPaths, VolumeNote } from './csi-paths.js';
import {
  capabilityOf,
  inlineVolume,
  isExclusive,
  ownsFiles,
  persistentVolume,
  podContext,
  type CsiVolume,
  type SecretRef,
} from './csi-requests.js';
import type { CsiDriver, DriverRegistry } from './driver-registry.js';
import { statusWhenExpanded } from './expansion.js';
import { reportInUse } from './node-object.js';
import { VolumeError } from '../volume-error.js';

export interface CsiVolumesDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly events: Pick<EventRecorder, 'event'>;
  readonly objects: ObjectSource;
  readonly tokens: Pick<ServiceAccountTokens, 'token'>;
  readonly drivers: Pick<DriverRegistry, 'find'>;
  readonly paths: CsiPaths;
  /** The right to write to a volume that one node at a time may have. */
  readonly leases: {
    acquire(volume: string): Promise<void>;
    /** Called once the volume is on this node; ensures that writers are fenced when the lease is lost. */
    guard(volume: string): Promise<void>;
    release(volume: string): Promise<void>;
  };
}

export interface PublishedVolume {
  readonly path: string;
  readonly readOnly: boolean;
}

/** A pod waits here for a volume that is about to be attached, rather than to come back later each time. */
const ATTACH_WAIT_MS = 15_000;
const ATTACH_LOOK_MS = 250;

export class CsiVolumes {
  private readonly turns = new KeyedMutex();
  private readonly telling = new KeyedMutex();

  constructor(
    private readonly deps: CsiVolumesDeps,
    private readonly node: string,
  ) {}

  /** @param directory for notes of the pod. */
  publish(
    pod: Stored<Pod>,
    volume: Stored<PersistentVolume>,
    readOnly: boolean,
    directory: string,
  ): Promise<PublishedVolume> {
    return this.publishOne(pod, persistentVolume(volume), readOnly, directory);
  }

  /** A volume that the pod describes itself. */
  publishInline(pod: Stored<Pod>, volume: Volume & { csi: NonNullable<Volume['csi']> }, directory: string) {
    return this.publishOne(pod, inlineVolume(pod, volume), false, directory);
  }

  /** Takes all of a pod's volumes back. */
  async release(uid: string): Promise<void> {
    const { paths } = this.deps;
    for (const note of await paths.of(uid)) {
      await this.turns.take(note.volumeHandle, () => this.unpublish(uid, note));
    }
    for (const part of ['volumes/kubernetes.io~csi', 'volumes', '']) {
      await removeIfUnused(join(paths.podDirectory(uid), part));
    }
  }

  /** How full a volume is; undefined when it is not on this node, or its driver does not say. */
  async use({ spec, metadata }: Stored<PersistentVolume>): Promise<VolumeUse | undefined> {
    const driver = this.deps.drivers.find(spec?.csi?.driver ?? '');
    if (!driver?.can.stats || !spec?.csi) return undefined;
    const { paths, clock } = this.deps;
    const isPlace = await paths.isPlaceOf({
      driver: driver.name,
      handle: spec.csi.volumeHandle,
      name: metadata.name,
    });
    const volumePath = (await mountPoints()).findLast(isPlace);
    if (volumePath === undefined) return undefined;
    const { usage } = await callDriver<{ usage: { unit: number; total: number; used: number; available: number }[] }>(
      clock,
      driver.endpoint,
      METHODS.stats,
      { volumeId: spec.csi.volumeHandle, volumePath },
    );
    const bytes = usage.find(({ unit }) => unit === 1);
    const inodes = usage.find(({ unit }) => unit === 2);
    if (!bytes) return undefined;
    const use = { capacityBytes: bytes.total, usedBytes: bytes.used, availableBytes: bytes.available };
    return inodes ? { ...use, inodes: { total: inodes.total, free: inodes.available } } : use;
  }

  private async publishOne(pod: Stored<Pod>, volume: CsiVolume, readOnly: boolean, directory: string) {
    const { drivers, client, paths } = this.deps;
    const driver = drivers.find(volume.driver);
    const target = paths.target(pod.metadata.uid, volume.name);
    // Containers that have the volume start again also while its driver does.
    if (!driver && !(await mountPoints()).includes(target)) {
      throw new VolumeError(`driver name ${volume.driver} not found in the list of registered CSI drivers`);
    }
    const { items } = await client.list(CSIDRIVERS, { resourceVersion: '0' });
    const declared = items.find(({ metadata }) => metadata.name === volume.driver);
    checkLifecycle(volume, declared);
    // First of all, and removed last: whatever is done from here on is undone by it.
    await this.turns.take(volume.handle, async () => {
      if ((await mountPoints()).includes(target)) return;
      await paths.note(target, {
        driverName: volume.driver,
        volumeHandle: volume.handle,
        specVolID: volume.name,
        volumeLifecycleMode: volume.persistent ? 'Persistent' : 'Ephemeral',
      });
    });
    // The lease is acquired before the lock: another node may take a while to release it, and this pod's other volumes
    // wait for that too.
    if (isExclusive(volume)) await this.deps.leases.acquire(volume.name);
    return this.turns.take(volume.handle, async () => {
      const attached = volume.persistent && needsAttachment(volume.persistent, declared);
      if (attached && !isExclusive(volume)) await this.reportInUse(volume.driver, volume.handle, true);
      const publishContext = attached ? await this.attachment(volume) : {};
      const published = driver
        ? await this.publishNow(pod, volume, { driver, declared, publishContext, readOnly, directory })
        : { path: target, readOnly: readOnly || volume.readOnly };
      // This happens before any container uses the volume, so that the agent's death is noticed from now on.
      if (isExclusive(volume)) await this.deps.leases.guard(volume.name);
      return published;
    });
  }

  private async publishNow(
    pod: Stored<Pod>,
    volume: CsiVolume,
    {
      driver,
      declared,
      publishContext,
      readOnly,
      directory,
    }: {
      readonly driver: CsiDriver;
      readonly declared: CSIDriver | undefined;
      readonly publishContext: Readonly<Record<string, string>>;
      readonly readOnly: boolean;
      readonly directory: string;
    },
  ): Promise<PublishedVolume> {
    const { paths, clock } = this.deps;
    const { uid } = pod.metadata;
    const target = paths.target(uid, volume.name);
    const staging = paths.staging(volume.driver, volume.handle);
    const isReadOnly = readOnly || volume.readOnly;
    const mounted = await mountPoints();
    if (!mounted.includes(target) || declared?.spec.requiresRepublish) {
      const group = pod.spec?.securityContext?.fsGroup;
      const common = {
        volumeId: volume.handle,
        publishContext,
        volumeCapability: capabilityOf(volume, driver.can, group),
      };
      const stages = driver.can.stage && volume.persistent !== undefined;
      if (stages) {
        await mkdir(staging, { recursive: true, mode: 0o750 });
        const secrets = await this.secret(volume.secrets.stage);
        const request = { ...common, stagingTargetPath: staging, secrets, volumeContext: volume.attributes };
        await callDriver(clock, driver.endpoint, METHODS.stage, request);
      }
      const tokens = await this.podTokens(pod, declared);
      // Drivers log the context, but not the secrets.
      const areSecret = declared?.spec.serviceAccountTokenInSecrets === true;
      const context = { ...podContext(pod, volume, declared), ...(areSecret ? {} : tokens) };
      await callDriver(clock, driver.endpoint, METHODS.publish, {
        ...common,
        ...(stages ? { stagingTargetPath: staging } : {}),
        targetPath: target,
        readonly: isReadOnly,
        secrets: { ...(await this.secret(volume.secrets.publish)), ...(areSecret ? tokens : {}) },
        volumeContext: { ...volume.attributes, ...context },
      });
    }
    if (volume.persistent && !isReadOnly) {
      // The pod is better off with the volume as it is than without. Tried again with each refresh.
      await this.expand(volume, driver, target, staging).catch((error: unknown) => {
        const text = `MountVolume.NodeExpandVolume failed for volume "${volume.name}" : ${errorText(error)}`;
        this.deps.events.event({ ...pod, apiVersion: 'v1', kind: 'Pod' }, 'Warning', 'FileSystemResizeFailed', text);
      });
    }
    const security = pod.spec?.securityContext;
    if (security && !isReadOnly && ownsFiles(volume, driver.can, declared)) {
      await applyFsGroup(target, security, join(directory, 'owned'));
    }
    return { path: target, readOnly: isReadOnly };
  }

  private async unpublish(uid: string, note: VolumeNote): Promise<void> {
    const { paths, clock, drivers } = this.deps;
    const { driverName, volumeHandle: volumeId, specVolID } = note;
    const target = paths.target(uid, specVolID);
    const driver = drivers.find(driverName);
    if (!driver) throw new Error(`the CSI driver ${driverName} is not registered, so it cannot unpublish the volume`);
    await forgiving(callDriver(clock, driver.endpoint, METHODS.unpublish, { volumeId, targetPath: target }));
    // Drivers are to remove the place, and some do not. Never what is still mounted there.
    if ((await mountPoints()).includes(target)) throw new Error(`${target} is still mounted`);
    await removeIfUnused(target);
    const users = (await paths.all()).filter((one) => one.volumeHandle === volumeId && one.driverName === driverName);
    if (users.length <= 1 && note.volumeLifecycleMode !== 'Ephemeral') await this.leave(driver, note);
    await rm(dirname(target), { recursive: true, force: true });
  }

  /** The last pod of this node has let go. */
  private async leave(driver: CsiDriver, { driverName, volumeHandle: volumeId, specVolID }: VolumeNote): Promise<void> {
    const { paths, clock } = this.deps;
    const staging = paths.staging(driverName, volumeId);
    if (driver.can.stage) {
      await forgiving(callDriver(clock, driver.endpoint, METHODS.unstage, { volumeId, stagingTargetPath: staging }));
      if ((await mountPoints()).includes(staging)) throw new Error(`${staging} is still mounted`);
      await removeIfUnused(staging);
      await removeIfUnused(dirname(staging));
    }
    await this.reportInUse(driverName, volumeId, false);
    await this.deps.leases.release(specVolID);
  }

  private reportInUse(driver: string, handle: string, isInUse: boolean): Promise<void> {
    return this.telling.take(this.node, () =>
      reportInUse(this.deps.client, this.node, inUseName(driver, handle), isInUse),
    );
  }

  /** Returns the driver's metadata for the volume's attachment to this node. */
  private async attachment({ handle, driver, name }: CsiVolume): Promise<Readonly<Record<string, string>>> {
    const { client, clock } = this.deps;
    const wanted = attachmentName(handle, driver, this.node);
    return poll(clock, ATTACH_LOOK_MS, ATTACH_WAIT_MS, async (isLate) => {
      const { items } = await client.list(VOLUMEATTACHMENTS, {
        fieldSelector: `metadata.name=${wanted}`,
        resourceVersion: '0',
      });
      // An attachment that is being deleted shows `attached` until the driver has detached the disk.
      const status = items.find(({ metadata }) => metadata.name === wanted && !metadata.deletionTimestamp)?.status;
      if (status?.attached) return status.attachmentMetadata ?? {};
      const why = status?.attachError?.message;
      if (why || isLate()) {
        throw new VolumeError(
          why ? `AttachVolume.Attach failed for volume "${name}" : ${why}` : `volume ${name} is not attached yet`,
        );
      }
      return undefined;
    });
  }

  /** Expands the file system on this node after the controller has expanded the volume. */
  private async expand(volume: CsiVolume, driver: CsiDriver, volumePath: string, staging: string): Promise<void> {
    const { client, clock } = this.deps;
    const present = volume.persistent as PersistentVolume;
    const { namespace = '', name = '', uid } = present.spec?.claimRef ?? {};
    const { items } = await client.list(PERSISTENTVOLUMECLAIMS, {
      namespace,
      fieldSelector: `metadata.name=${name}`,
      resourceVersion: '0',
    });
    const claim = items.find(({ metadata }) => metadata.uid === uid);
    const status = claim && statusWhenExpanded(claim, present);
    if (!status) return;
    if (driver.can.expand) {
      await callDriver(clock, driver.endpoint, METHODS.expand, {
        volumeId: volume.handle,
        volumePath,
        capacityRange: { requiredBytes: capacityOf(present).value },
        ...(driver.can.stage ? { stagingTargetPath: staging } : {}),
        volumeCapability: capabilityOf(volume, driver.can),
        secrets: await this.secret(volume.secrets.expand),
      });
    }
    await client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...claim, status });
  }

  private async secret(ref: SecretRef | undefined): Promise<Readonly<Record<string, string>>> {
    if (!ref) return {};
    const secret = await this.deps.objects.secret(ref.namespace, ref.name);
    if (!secret) throw new VolumeError(`secrets "${ref.name}" not found in namespace ${ref.namespace}`);
    const text = (value: string) => Buffer.from(value, 'base64').toString('utf8');
    return Object.fromEntries(Object.entries(secret.data ?? {}).map(([key, value]) => [key, text(value)]));
  }

  private async podTokens(pod: Stored<Pod>, declared: CSIDriver | undefined): Promise<Record<string, string>> {
    const wanted = declared?.spec.tokenRequests ?? [];
    if (wanted.length === 0) return {};
    const { tokens, clock } = this.deps;
    const made: Record<string, { token: string; expirationTimestamp: string }> = {};
    for (const { audience, expirationSeconds = 3_600 } of wanted) {
      const token = await tokens.token(pod, { audience: audience || undefined, expirationSeconds }, undefined);
      const expires = new Date(clock.nowMs() + expirationSeconds * 1000).toISOString();
      made[audience] = { token, expirationTimestamp: expires };
    }
    return { 'csi.storage.k8s.io/serviceAccount.tokens': JSON.stringify(made) };
  }
}

function checkLifecycle(volume: CsiVolume, declared: CSIDriver | undefined): void {
  const mode = volume.persistent ? 'Persistent' : 'Ephemeral';
  const supported = declared?.spec.volumeLifecycleModes ?? ['Persistent'];
  if (supported.includes(mode)) return;
  throw new VolumeError(
    `volume mode "${mode}" not supported by driver ${volume.driver} (only supports ${JSON.stringify(supported)})`,
  );
}

/** Gone already is as good. */
async function forgiving(call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if (!(error instanceof CsiError && error.status === NOT_FOUND)) throw error;
  }
}

const removeIfUnused = (directory: string) =>
  rmdir(directory).catch(fallBackOn(['ENOENT', 'ENOTDIR', 'ENOTEMPTY', 'EBUSY', 'EROFS', 'EACCES'], undefined));
