/**
 * The volumes behind claims: from a pod's volume to the claim, from that to its PersistentVolume, and to a directory on
 * this machine.
 *
 * | source of the PersistentVolume | what the pod gets |
 * |---|---|
 * | `csi`, driver `volumes.skein.dev` | the volume of this machine's pool, as it is; an NFS mount if it is shared and on another node |
 * | `hostPath`, `local` | that directory; with volumeMode `Block` that device, of `local` |
 * | `nfs` | a mount below the pod's own directory |
 * | `csi`, another driver | what the driver publishes |
 *
 * `nfs` and `csi` may also stand in the pod itself.
 */
import { join } from 'node:path';
import type { Command } from '../../platform/host/command.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, type ResourceRef } from '../../api/resource.js';
import type { KubeObject, Stored } from '../../api/object.js';
import {
  annotationOf,
  claimNameOf,
  COPIES,
  foreignClaimText,
  isFullyBound,
  isReservedFor,
  isSharedOverNfs,
  SKEIN_DRIVER,
} from '../../api/storage/claims.js';
import { importMarkOf, neverStarts } from '../../api/storage/imports.js';
import type {
  HostPathVolumeSource,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  Volume,
} from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { CsiVolumes } from '../csi/csi-volumes.js';
import { mountNfs } from '../nfs/nfs-mount.js';
import type { VolumePool } from '../pool/volume-pool.js';
import type { ExclusiveVolumes } from './exclusive-volumes.js';
import { applyFsGroup } from './ownership.js';
import { shareWithContainers } from './selinux.js';
import { pathSegment } from '../safe-paths.js';
import { VolumeError } from '../volume-error.js';

export interface MountedClaim {
  readonly path: string;
  readonly readOnly: boolean;
  /** A `hostPath` or NFS PersistentVolume: the agent changes no file or owner in it. */
  readonly isUnmanaged?: true;
  /** Where a kubelet has this volume, below the pod's `volumes`; absent where a driver mounts it there itself. */
  readonly kubeletPath?: string;
}

/** How the kubelet gets what is behind a claim. */
export interface ClaimMounter {
  /**
   * Idempotent: the pod has the volume when this resolves, and keeps it until its files are cleaned. Throws
   * {@link VolumeError} when it cannot have it now.
   * @param directory below the pod's own directory, for mounts and notes; cleaned with the pod.
   */
  mount(pod: Stored<Pod>, volume: Volume, directory: string): Promise<MountedClaim>;
  /**
   * The pod is over: takes back what others than this node had to do for its volumes. Idempotent; throws when that does
   * not work now.
   */
  release(uid: string): Promise<void>;
  /** When this node last ended who writes to one of the pod's volumes, since the right to write was lost; 0: never. */
  endedAtMs(pod: Stored<Pod>): Promise<number>;
  /** Whether the writers of one of the pod's volumes are frozen. It needs no answer from the API. */
  isFrozen?(pod: Pod): Promise<boolean>;
}

export interface ClaimVolumesDeps {
  readonly client: Client;
  readonly command: Command;
  readonly pool: Pick<VolumePool, 'find'>;
  /** Resolves when this machine may write to a volume that has copies, and has its data. */
  readonly acquire: (volume: string, directory: string) => Promise<void>;
  /** Where the pod finds such a volume: at its subvolume, or at the mount of its journal. */
  readonly pathFor?: (volume: string, subvolume: string, pod: Pod, directory: string) => Promise<string>;
  /** Resolves when the volume is not being rewound. */
  readonly whenSettled?: (volume: string) => Promise<void>;
  /** When this node last ended who writes to a volume; 0: never. */
  readonly endedAtMs: (volume: string) => Promise<number>;
  /** The claims whose writers this node has frozen. Absent where pods have no files. */
  readonly frozenClaims?: () => Promise<readonly { readonly namespace?: string; readonly name?: string }[]>;
  /**
   * Mounts a volume that is shared over NFS; undefined if this node is to have it itself. Absent where pods have no
   * files.
   */
  readonly mountShared?: (
    volume: string,
    mountOptions: readonly string[],
    directory: string,
  ) => Promise<string | undefined>;
  /** Gives a ReadWriteOncePod volume to one pod. Absent where pods have no files. */
  readonly exclusive?: Pick<ExclusiveVolumes, 'take'>;
  /** Absent where there are no third-party CSI drivers. */
  readonly csi?: Pick<CsiVolumes, 'publish' | 'publishInline' | 'release'>;
  /** Checks and makes directories of the machine, as for a pod's own `hostPath`. */
  readonly hostPath: (source: HostPathVolumeSource) => Promise<string>;
}

export class ClaimVolumes implements ClaimMounter {
  constructor(private readonly deps: ClaimVolumesDeps) {}

  async release(uid: string): Promise<void> {
    await this.deps.csi?.release(uid);
  }

  async mount(pod: Stored<Pod>, volume: Volume, directory: string): Promise<MountedClaim> {
    const { csi } = this.deps;
    if (volume.csi && csi) return csi.publishInline(pod, { ...volume, csi: volume.csi }, directory);
    if (volume.nfs) {
      const path = await mountNfs(this.deps.command, volume.nfs, [], join(directory, 'mount'));
      return { path, readOnly: volume.nfs.readOnly === true };
    }
    const { claim, bound } = await this.boundVolume(pod, volume);
    if (claim.spec?.accessModes?.includes('ReadWriteOncePod')) {
      await this.deps.exclusive?.take(bound.metadata.name, pod.metadata.uid, directory);
    }
    const readOnly = volume.persistentVolumeClaim?.readOnly === true || isReadOnly(claim);
    if (csi && bound.spec?.csi && bound.spec.csi.driver !== SKEIN_DRIVER) {
      return csi.publish(pod, bound, readOnly, directory);
    }
    if (bound.spec?.volumeMode === 'Block') {
      // Others are file systems by nature.
      if (!bound.spec.local) throw new VolumeError(`volume ${bound.metadata.name} is not a block device`);
      return { path: await this.deps.hostPath({ path: bound.spec.local.path, type: 'BlockDevice' }), readOnly };
    }
    if (isSharedOverNfs(bound)) {
      const remote = await this.deps.mountShared?.(bound.metadata.name, bound.spec?.mountOptions ?? [], directory);
      if (remote !== undefined) return { path: remote, readOnly, isUnmanaged: true };
    }
    const path = await this.pathOf(bound, pod, directory);
    const security = pod.spec?.securityContext;
    if (bound.spec?.hostPath ?? bound.spec?.nfs) return { path, readOnly, isUnmanaged: true };
    if (!readOnly && security && !isSharedOverNfs(bound)) await applyFsGroup(path, security, join(directory, 'owned'));
    const name = pathSegment('volume name', bound.metadata.name);
    return {
      path,
      readOnly,
      kubeletPath: bound.spec?.local ? `kubernetes.io~local-volume/${name}` : `kubernetes.io~csi/${name}/mount`,
    };
  }

  async endedAtMs(pod: Stored<Pod>): Promise<number> {
    const { namespace } = pod.metadata;
    const names = (pod.spec?.volumes ?? []).map((volume) => claimNameOf(pod, volume));
    const times = names.map(async (name) => {
      if (name === undefined) return 0;
      const claim = await this.find(PERSISTENTVOLUMECLAIMS, namespace, name);
      return claim?.spec?.volumeName ? this.deps.endedAtMs(claim.spec.volumeName) : 0;
    });
    return Math.max(0, ...(await Promise.all(times)));
  }

  async isFrozen(pod: Pod): Promise<boolean> {
    const names = (pod.spec?.volumes ?? []).flatMap((volume) => claimNameOf(pod, volume) ?? []);
    if (names.length === 0) return false;
    const frozen = (await this.deps.frozenClaims?.()) ?? [];
    return frozen.some(({ namespace, name = '' }) => namespace === pod.metadata.namespace && names.includes(name));
  }

  private async boundVolume(
    pod: Stored<Pod>,
    volume: Volume,
  ): Promise<{ readonly claim: PersistentVolumeClaim; readonly bound: Stored<PersistentVolume> }> {
    const { namespace } = pod.metadata;
    const name = claimNameOf(pod, volume) ?? '';
    const claim = await this.find(PERSISTENTVOLUMECLAIMS, namespace, name);
    const refuse = (why: string) => new VolumeError(`error processing PVC ${namespace}/${name}: ${why}`);
    if (!claim) throw refuse(`failed to fetch PVC from API server: persistentvolumeclaims "${name}" not found`);
    const foreign = foreignClaimText(pod, volume, claim);
    if (foreign) throw refuse(foreign);
    if (claim.metadata.deletionTimestamp && pod.status?.startTime === undefined) throw refuse('PVC is being deleted');
    if (importMarkOf(claim) !== undefined && !neverStarts(pod))
      throw refuse('the import of its files has not finished');
    if (!isFullyBound(claim)) throw refuse('PVC is not bound');
    const bound = await this.find(PERSISTENTVOLUMES, '', claim.spec?.volumeName ?? '');
    if (!bound) throw refuse(`failed to fetch PV ${claim.spec?.volumeName} from API server: not found`);
    if (!isReservedFor(bound, claim)) throw refuse(`PV ${claim.spec?.volumeName} is bound to another claim`);
    return { claim, bound };
  }

  private async pathOf(volume: PersistentVolume, pod: Pod, directory: string): Promise<string> {
    const { metadata, spec } = volume;
    if (spec?.hostPath) return this.deps.hostPath(spec.hostPath);
    if (spec?.local) return this.deps.hostPath({ path: spec.local.path, type: 'Directory' });
    if (spec?.nfs) return mountNfs(this.deps.command, spec.nfs, spec.mountOptions ?? [], join(directory, 'mount'));
    if (spec?.csi?.driver === SKEIN_DRIVER) {
      await this.deps.whenSettled?.(spec.csi.volumeHandle);
      const [name, hasCopies] = [spec.csi.volumeHandle, annotationOf(volume, COPIES) !== undefined];
      if (hasCopies) await this.deps.acquire(name, directory);
      const found = await this.deps.pool.find(name);
      if (found === undefined) throw new VolumeError(`the data of volume ${metadata.name} is not on this machine`);
      const path = (hasCopies && (await this.deps.pathFor?.(name, found, pod, directory))) || found;
      await shareWithContainers(this.deps.command, path);
      return path;
    }
    const named = spec?.csi
      ? `csi (${spec.csi.driver})`
      : (Object.keys(spec ?? {}).find((key) => !KNOWN.has(key)) ?? 'unknown');
    throw new VolumeError(`no volume plugin matched: the volume type ${named} is not supported on this node`);
  }

  /**
   * Reads from this peer's memory, which is sufficient for a pod assigned to it and also works when the peer is
   * isolated.
   */
  private async find<T extends KubeObject>(resource: ResourceRef<T>, namespace: string, name: string) {
    const { items } = await this.deps.client.list<T>(resource, {
      ...(namespace ? { namespace } : {}),
      fieldSelector: `metadata.name=${name}`,
      resourceVersion: '0',
    });
    return items.find(({ metadata }) => metadata.name === name && (metadata.namespace ?? '') === namespace);
  }
}

const isReadOnly = ({ spec }: PersistentVolumeClaim) =>
  spec?.accessModes !== undefined &&
  spec.accessModes.length > 0 &&
  spec.accessModes.every((mode) => mode === 'ReadOnlyMany');

const KNOWN = new Set([
  'accessModes',
  'capacity',
  'claimRef',
  'mountOptions',
  'nodeAffinity',
  'persistentVolumeReclaimPolicy',
  'storageClassName',
  'volumeAttributesClassName',
  'volumeMode',
]);
