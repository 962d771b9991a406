/**
 * The volumes of pods on this node, below `<root>/pods/<uid>/volumes/kubernetes.io~<plugin>/<name>`.
 *
 * `mount` is idempotent and also refreshes what comes from API objects; calls for one pod must not overlap (the pod's
 * worker sees to it). `clean` removes everything of a pod, tmpfs included, and never follows links out of it.
 */
import { chmod, chown, lstat, mkdir, open, readdir, readFile } from 'node:fs/promises';
import { dirname, join, normalize } from 'node:path';
import { ifMissing, unlessMissing } from '../../base/expected-errors.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText } from '../../base/log.js';
import { runOrThrow } from '../../platform/host/command.js';
import { launchedCommand } from '../../platform/host/launcher.js';
import type { Stored } from '../../api/object.js';
import { annotatedList, COPIED_VOLUMES, TMPFS_OPTIONS } from '../../api/skein/docker-annotations.js';
import { MERGE_REFUSED, mergesOf, type Merge } from '../../api/skein/merged-files.js';
import { parseQuantity } from '../../api/quantity.js';
import type { Pod, Volume } from '../../api/types/core-v1.js';
import { writePayload, writeWithMode } from './atomic-writer.js';
import type { ClaimMounter } from '../claims/claim-volumes.js';
import type { DownwardFacts } from './downward.js';
import { hostPath } from './host-path.js';
import type { KubeletView } from './kubelet-view.js';
import type { ObjectSource } from './object-source.js';
import { payloadOf } from './payloads.js';
import { mountArguments, TMPFS_SOURCE, tmpfsOptions, tmpfsSize, type MountOption } from '../mount-arguments.js';
import { isMountPoint, removeTree, unmountBelow } from '../../platform/host/mounts.js';
import { pathSegment, relativeSegments } from '../safe-paths.js';
import type { TokenSource } from './service-account-tokens.js';
import type { StorageOperations } from '../storage-operations.js';
import { bindSubPath, openSubPath, SUB_PATHS, unbindSubPaths } from './sub-path.js';
import { VolumeError } from '../volume-error.js';

export interface MountedVolume {
  readonly path: string;
  /** Whether the volume itself is read-only, regardless of the mount's setting. */
  readonly readOnly: boolean;
  /** The agent changes no file or owner in it. */
  readonly isUnmanaged?: true;
  /** Where a kubelet has this volume, below the pod's `volumes`: see {@link KubeletView}. */
  readonly kubeletPath?: string;
  /** Why no container may start with it yet. */
  readonly refusal?: string;
}

/** One `volumeMounts` entry with a `subPath`. */
export interface SubPathMount {
  readonly volumeName: string;
  readonly volumePath: string;
  readonly subPath: string;
  readonly container: string;
  /** Its position among the container's mounts. */
  readonly index: number;
  /** `mountPropagation: Bidirectional`. */
  readonly isShared: boolean;
}

export interface PodVolumesDeps {
  readonly objects: ObjectSource;
  readonly tokens: TokenSource;
  /** What is behind claims; without it, volumes of claims cannot be had. */
  readonly claims?: ClaimMounter;
  readonly view?: KubeletView | undefined;
  readonly operations?: StorageOperations;
  readonly ownNode?: Parameters<typeof hostPath>[1];
}

/** What the kubelet keeps in files for its pods. On the machine's disk ({@link PodVolumes}), or simulated. */
export interface PodFiles {
  /** Sets up all volumes of the pod, or refreshes them. Throws {@link VolumeError} for the first that fails. */
  mount(pod: Stored<Pod>, facts: DownwardFacts): Promise<ReadonlyMap<string, MountedVolume>>;
  /** The host path that a container about to be created mounts for a `subPath`. */
  subPath(uid: string, mount: SubPathMount): Promise<string>;
  /** See {@link ClaimMounter.endedAtMs}. */
  endedAtMs(pod: Stored<Pod>): Promise<number>;
  /** Writes a file of the pod's own, in place: containers have the file itself mounted. Returns its path. */
  write(uid: string, file: string, text: string, mode: number, options?: { readonly flush: boolean }): Promise<string>;
  /** What {@link write} wrote; empty when it cannot be read. */
  read(uid: string, file: string): Promise<string>;
  /** The end of a file, at most `bytes` of it; empty when it cannot be read. */
  readEnd(path: string, bytes: number): Promise<string>;
  /**
   * Removes the volumes of a pod that has ended, and lets others have what is behind its claims. Its other files stay.
   */
  free(uid: string): Promise<void>;
  /** Lets others have what is behind the claims of a pod that runs nothing. {@link mount} gets it back. */
  releaseClaims(uid: string): Promise<void>;
  /** Removes everything of a pod. */
  clean(uid: string): Promise<void>;
  /** Uids of all pods that have files here. */
  known(): Promise<string[]>;
}

export interface PodVolumesOptions {
  /** The node's data directory. */
  readonly root: string;
  /**
   * Make mounts, which only root can: tmpfs for `medium: Memory`, and bind mounts that pin a `subPath`. Otherwise plain
   * paths are used.
   */
  readonly tmpfs: boolean;
}

/** As on any tmpfs: only a file's owner can delete it. */
const STICKY = 0o1000;
/** What is created in such a directory belongs to its group. */
const SET_GROUP_ID = 0o2000;
const KINDS = ['configMap', 'secret', 'downwardAPI', 'projected', 'emptyDir', 'hostPath'] as const;
const PLUGIN: Readonly<Record<(typeof KINDS)[number], string>> = {
  configMap: 'configmap',
  secret: 'secret',
  downwardAPI: 'downward-api',
  projected: 'projected',
  emptyDir: 'empty-dir',
  hostPath: 'host-path',
};

/** Returns the plugin name that upstream uses in its metrics. */
function pluginOf(volume: Volume): string {
  const kind = KINDS.find((one) => volume[one] !== undefined);
  return `kubernetes.io/${kind === undefined ? 'csi' : PLUGIN[kind]}`;
}

/** Where a volume that lives in the pod's own directory is; undefined for other kinds. */
export function localVolumePath(podDirectory: string, volume: Volume): string | undefined {
  const kind = KINDS.find((one) => volume[one] !== undefined);
  if (kind === undefined || kind === 'hostPath') return undefined;
  return join(podDirectory, 'volumes', `kubernetes.io~${PLUGIN[kind]}`, pathSegment('volume name', volume.name));
}

export class PodVolumes implements PodFiles {
  private readonly merging = new KeyedMutex();

  constructor(
    private readonly deps: PodVolumesDeps,
    private readonly options: PodVolumesOptions,
  ) {}

  /** The directory of everything that belongs to one pod. */
  podDirectory(uid: string): string {
    if (!/^[A-Za-z0-9-]+$/.test(uid)) throw new VolumeError(`not a pod uid: ${uid}`);
    return join(this.options.root, 'pods', uid);
  }

  /**
   * Fails with upstream's text. Tokens and files of API objects are brought up to date whatever volume before them has
   * failed.
   */
  async mount(pod: Stored<Pod>, facts: DownwardFacts): Promise<ReadonlyMap<string, MountedVolume>> {
    const mounted = new Map<string, MountedVolume>();
    let failure: VolumeError | undefined;
    const merges = mergesOf(pod.metadata);
    for (const volume of pod.spec?.volumes ?? []) {
      // The runtime mounts it for each container.
      if (volume.image || merges.some(({ source }) => source === volume.name)) continue;
      if (failure && !(volume.projected ?? volume.configMap ?? volume.secret ?? volume.downwardAPI)) continue;
      try {
        const mount = () => this.mountOne(pod, volume, facts);
        const { operations } = this.deps;
        mounted.set(volume.name, await (operations?.time('volume_mount', pluginOf(volume), mount) ?? mount()));
      } catch (error) {
        const text = error instanceof Error ? error.message : String(error);
        failure ??= new VolumeError(`MountVolume.SetUp failed for volume "${volume.name}" : ${text}`, { cause: error });
      }
    }
    if (failure) throw failure;
    for (const merge of merges) {
      const target = mounted.get(merge.target);
      const refusal = target && (await this.merge(pod, merge, target, facts));
      if (target && refusal) mounted.set(merge.target, { ...target, refusal });
    }
    const places = [...mounted.values()].flatMap(({ path, kubeletPath }) =>
      kubeletPath ? [[kubeletPath, path] as const] : [],
    );
    await this.deps.view?.show(pod, new Map(places), () => this.known());
    return mounted;
  }

  async subPath(uid: string, mount: SubPathMount): Promise<string> {
    const place = [pathSegment('volume name', mount.volumeName), pathSegment('container name', mount.container)];
    const target = join(this.podDirectory(uid), SUB_PATHS, ...place, String(mount.index));
    const { file, realPath } = await openSubPath(mount.volumePath, mount.subPath);
    try {
      if (!this.options.tmpfs) return realPath;
      await bindSubPath(launchedCommand, file, target, mount.isShared);
      return target;
    } finally {
      await file.close();
    }
  }

  endedAtMs(pod: Stored<Pod>): Promise<number> {
    return this.deps.claims?.endedAtMs(pod) ?? Promise.resolve(0);
  }

  async write(uid: string, file: string, text: string, mode: number, { flush = false } = {}): Promise<string> {
    if (!relativeSegments(file)) throw new VolumeError(`not a file of the pod: ${file}`);
    const path = join(this.podDirectory(uid), file);
    try {
      await writeWithMode(path, text, mode, flush);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      await mkdir(dirname(path), { recursive: true });
      await writeWithMode(path, text, mode, flush);
    }
    return path;
  }

  read(uid: string, file: string): Promise<string> {
    return readFile(join(this.podDirectory(uid), file), 'utf8').catch(ifMissing(''));
  }

  async readEnd(path: string, bytes: number): Promise<string> {
    try {
      const file = await open(path, 'r');
      try {
        const { size } = await file.stat();
        const buffer = Buffer.alloc(Math.min(bytes, size));
        await file.read(buffer, 0, buffer.length, Math.max(0, size - bytes));
        return buffer.toString('utf8');
      } finally {
        await file.close();
      }
    } catch {
      // error-exempt: a container controls this file, and must not keep its status from being reported.
      return '';
    }
  }

  free(uid: string): Promise<void> {
    return this.remove(uid, join(this.podDirectory(uid), 'volumes'));
  }

  releaseClaims(uid: string): Promise<void> {
    return this.remove(uid, this.claimsDirectory(uid));
  }

  clean(uid: string): Promise<void> {
    return this.remove(uid, this.podDirectory(uid));
  }

  private claimsDirectory(uid: string): string {
    return join(this.podDirectory(uid), 'volumes', 'kubernetes.io~claim');
  }

  private async remove(uid: string, directory: string): Promise<void> {
    // First: a driver cannot take back a volume that is still mounted elsewhere.
    if (this.options.tmpfs) await unbindSubPaths(launchedCommand, this.podDirectory(uid));
    await this.deps.view?.hide(uid);
    await this.deps.claims?.release(uid);
    await unmountBelow(directory);
    await removeTree(directory);
  }

  async known(): Promise<string[]> {
    return readdir(join(this.options.root, 'pods')).catch(ifMissing([]));
  }

  /** Once for each pod, before any of its containers has the claim. Resolves with the reason if it refuses. */
  private async merge(pod: Stored<Pod>, merge: Merge, target: MountedVolume, facts: DownwardFacts) {
    const { uid, namespace } = pod.metadata;
    const done = join('merged', pathSegment('volume name', merge.target));
    if (await this.read(uid, done)) return undefined;
    const volumeOf = (name: string) => pod.spec?.volumes?.find((one) => one.name === name);
    const [source, claim] = [volumeOf(merge.source), volumeOf(merge.target)?.persistentVolumeClaim?.claimName];
    if (!source?.projected || !claim || target.readOnly || target.isUnmanaged || pod.spec?.hostUsers === false)
      return `${MERGE_REFUSED}: the node writes to no such volume as ${merge.target}; give its mount x-skein: {storage_class: skein-replicated}`;
    const { objects, tokens } = this.deps;
    try {
      const payload = await payloadOf(source, { pod, objects, facts, tokens, present: async () => undefined });
      const { mergeFiles } = await import('./merged-volume.js');
      const refusal = await this.merging.take(`${namespace}/${claim}`, () =>
        mergeFiles(target.path, pod, merge, payload ?? new Map()),
      );
      if (!refusal) await this.write(uid, done, 'true', 0o600, { flush: true });
      return refusal;
    } catch (error) {
      throw new VolumeError(`MountVolume.SetUp failed for volume "${merge.target}" : ${errorText(error)}`, {
        cause: error,
      });
    }
  }

  private async mountOne(pod: Stored<Pod>, volume: Volume, facts: DownwardFacts): Promise<MountedVolume> {
    const name = pathSegment('volume name', volume.name);
    if (this.deps.claims && (volume.persistentVolumeClaim || volume.ephemeral || volume.csi || volume.nfs)) {
      const directory = join(this.claimsDirectory(pod.metadata.uid), name);
      await mkdir(directory, { recursive: true, mode: 0o750 });
      return this.deps.claims.mount(pod, volume, directory);
    }
    if (volume.hostPath) return { path: await hostPath(volume.hostPath, this.deps.ownNode), readOnly: false };
    const path = localVolumePath(this.podDirectory(pod.metadata.uid), volume);
    if (path === undefined) {
      const named = Object.keys(volume).find((key) => key !== 'name') ?? 'unknown';
      throw new VolumeError(`no volume plugin matched: the volume type ${named} is not supported on this node`);
    }
    const group = pod.spec?.securityContext?.fsGroup;
    if (volume.emptyDir) {
      const options = tmpfsOptions(annotatedList(pod.metadata, TMPFS_OPTIONS), name);
      await this.emptyDirectory(path, volume.emptyDir, group, options);
      return { path, readOnly: false, kubeletPath: `kubernetes.io~${PLUGIN.emptyDir}/${name}` };
    }
    const { objects, tokens } = this.deps;
    if (volume.projected && annotatedList(pod.metadata, COPIED_VOLUMES).includes(name)) {
      const { copyOnce } = await import('./copied-volume.js');
      // The copy is not at `path`: the annotation can be removed, and nothing may then write to a directory that a
      // container has changed.
      const copy = join(path, '../..', `kubernetes.io~${PLUGIN.emptyDir}`, name);
      await copyOnce(copy, pod, () =>
        payloadOf(volume, { pod, objects, facts, tokens, present: async () => undefined }),
      );
      return { path: copy, readOnly: false };
    }
    // error-exempt: a file that cannot be read is written again.
    const present = (file: string) => readFile(join(path, normalize(`/${file}`)), 'utf8').catch(() => undefined);
    const payload = await payloadOf(volume, { pod, objects, facts, tokens, present });
    const made = await mkdir(path, { recursive: true, mode: 0o755 });
    await writePayload(path, payload ?? new Map(), { group, isEmpty: made !== undefined });
    return { path, readOnly: true };
  }

  private async emptyDirectory(
    path: string,
    { medium = '', sizeLimit }: NonNullable<Volume['emptyDir']>,
    group: number | undefined,
    options: readonly MountOption[],
  ): Promise<void> {
    if (medium !== '' && medium !== 'Memory') throw new VolumeError(`unknown storage medium "${medium}"`);
    let isNew = !(await lstat(path).catch(unlessMissing));
    await mkdir(path, { recursive: true });
    if (medium === 'Memory' && this.options.tmpfs && !(await isMountPoint(path))) {
      const size = sizeLimit === undefined ? [] : tmpfsSize(parseQuantity(sizeLimit).value);
      await runOrThrow(launchedCommand, 'mount', mountArguments('tmpfs', [...size, ...options], TMPFS_SOURCE, path));
      if (options.some((one) => one.startsWith('mode='))) return;
      // This also applies after a reboot, when the directory already existed.
      isNew = true;
    }
    if (!isNew) return;
    if (group !== undefined) await chown(path, -1, group);
    await chmod(path, 0o777 | (medium === 'Memory' ? STICKY : 0) | (group === undefined ? 0 : SET_GROUP_ID));
  }
}
