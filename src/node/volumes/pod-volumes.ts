/**
 * The volumes of pods on this node, below `<root>/pods/<uid>/volumes/kubernetes.io~<plugin>/<name>`.
 *
 * `mount` is idempotent and also refreshes what comes from API objects; calls for one pod must not overlap (the pod's
 * worker sees to it). `clean` removes everything of a pod, tmpfs included, and never follows links out of it.
 */
import { execFile } from 'node:child_process';
import { chmod, chown, lchown, lstat, mkdir, open, readdir, readFile, realpath, stat } from 'node:fs/promises';
import { dirname, join, normalize, sep } from 'node:path';
import { promisify } from 'node:util';
import { parseQuantity } from '../../api/quantity.js';
import type { Pod, Volume } from '../../api/types/core-v1.js';
import { writePayload, writeWithMode } from './atomic-writer.js';
import type { ClaimMounter } from './claims/claim-volumes.js';
import type { DownwardFacts } from './downward.js';
import { hostPath } from './host-path.js';
import type { ObjectSource } from './object-source.js';
import { payloadOf, VolumeError } from './payloads.js';
import { mountPoints, removeTree, unmountBelow } from './mounts.js';
import type { TokenSource } from './service-account-tokens.js';
import type { StorageOperations } from './storage-operations.js';

export interface MountedVolume {
  readonly path: string;
  /** Whether the volume itself may only be read, whatever the mount says. */
  readonly readOnly: boolean;
}

export interface PodVolumesDeps {
  readonly objects: ObjectSource;
  readonly tokens: TokenSource;
  /** What is behind claims; without it, volumes of claims cannot be had. */
  readonly claims?: ClaimMounter;
  readonly operations?: StorageOperations;
}

/** What the kubelet keeps in files for its pods. On the machine's disk ({@link PodVolumes}), or simulated. */
export interface PodFiles {
  /** Sets up all volumes of the pod, or refreshes them. Throws {@link VolumeError} for the first that fails. */
  mount(pod: Pod, facts: DownwardFacts): Promise<ReadonlyMap<string, MountedVolume>>;
  /** See {@link ClaimMounter.endedAtMs}. */
  endedAtMs(pod: Pod): Promise<number>;
  /** Writes a file of the pod's own, in place: containers have the file itself mounted. Returns its path. */
  write(uid: string, file: string, text: string, mode: number): Promise<string>;
  /** The end of a file, at most `bytes` of it; empty when it cannot be read. */
  readEnd(path: string, bytes: number): Promise<string>;
  /** Removes the volumes of a pod that has ended, and lets others have what is behind its claims. Its other files stay. */
  free(uid: string): Promise<void>;
  /** Removes everything of a pod. */
  clean(uid: string): Promise<void>;
  /** Uids of all pods that have files here. */
  known(): Promise<string[]>;
}

export interface PodVolumesOptions {
  /** The node's data directory. */
  readonly root: string;
  /** Mount tmpfs for `medium: Memory`; only root can. Elsewhere a plain directory is used. */
  readonly tmpfs: boolean;
}

const run = promisify(execFile);
const KINDS = ['configMap', 'secret', 'downwardAPI', 'projected', 'emptyDir', 'hostPath'] as const;
const PLUGIN: Readonly<Record<(typeof KINDS)[number], string>> = {
  configMap: 'configmap',
  secret: 'secret',
  downwardAPI: 'downward-api',
  projected: 'projected',
  emptyDir: 'empty-dir',
  hostPath: 'host-path',
};

/** As upstream names them in its figures. */
function pluginOf(volume: Volume): string {
  const kind = KINDS.find((one) => volume[one] !== undefined);
  return `kubernetes.io/${kind === undefined ? 'csi' : PLUGIN[kind]}`;
}

export class PodVolumes implements PodFiles {
  constructor(
    private readonly deps: PodVolumesDeps,
    private readonly options: PodVolumesOptions,
  ) {}

  /** The directory of everything that belongs to one pod. */
  podDirectory(uid: string): string {
    if (!/^[A-Za-z0-9-]+$/.test(uid)) throw new VolumeError(`not a pod uid: ${uid}`);
    return join(this.options.root, 'pods', uid);
  }

  /** Fails with upstream's text. Tokens and files of API objects are brought up to date whatever volume before them has failed. */
  async mount(pod: Pod, facts: DownwardFacts): Promise<ReadonlyMap<string, MountedVolume>> {
    const mounted = new Map<string, MountedVolume>();
    let failure: VolumeError | undefined;
    for (const volume of pod.spec?.volumes ?? []) {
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
    return mounted;
  }

  endedAtMs(pod: Pod): Promise<number> {
    return this.deps.claims?.endedAtMs(pod) ?? Promise.resolve(0);
  }

  async write(uid: string, file: string, text: string, mode: number): Promise<string> {
    const path = join(this.podDirectory(uid), file);
    try {
      await writeWithMode(path, text, mode);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
      await mkdir(dirname(path), { recursive: true });
      await writeWithMode(path, text, mode);
    }
    return path;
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
      return '';
    }
  }

  free(uid: string): Promise<void> {
    return this.remove(uid, join(this.podDirectory(uid), 'volumes'));
  }

  clean(uid: string): Promise<void> {
    return this.remove(uid, this.podDirectory(uid));
  }

  private async remove(uid: string, directory: string): Promise<void> {
    await this.deps.claims?.release(uid);
    await unmountBelow(directory);
    await removeTree(directory);
  }

  async known(): Promise<string[]> {
    return readdir(join(this.options.root, 'pods')).catch(() => []);
  }

  private async mountOne(pod: Pod, volume: Volume, facts: DownwardFacts): Promise<MountedVolume> {
    if (this.deps.claims && (volume.persistentVolumeClaim || volume.ephemeral || volume.csi || volume.nfs)) {
      const directory = join(this.podDirectory(pod.metadata.uid ?? ''), 'volumes', 'kubernetes.io~claim', volume.name);
      await mkdir(directory, { recursive: true, mode: 0o750 });
      return this.deps.claims.mount(pod, volume, directory);
    }
    const kind = KINDS.find((one) => volume[one] !== undefined);
    if (kind === undefined) {
      const named = Object.keys(volume).find((key) => key !== 'name') ?? 'unknown';
      throw new VolumeError(`no volume plugin matched: the volume type ${named} is not supported on this node`);
    }
    if (volume.hostPath) return { path: await hostPath(volume.hostPath), readOnly: false };
    const uid = pod.metadata.uid ?? '';
    const path = join(this.podDirectory(uid), 'volumes', `kubernetes.io~${PLUGIN[kind]}`, volume.name);
    const group = pod.spec?.securityContext?.fsGroup;
    if (volume.emptyDir) {
      await this.emptyDirectory(path, volume.emptyDir, group);
      return { path, readOnly: false };
    }
    const { objects, tokens } = this.deps;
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
  ): Promise<void> {
    const present = await lstat(path).catch(() => undefined);
    await mkdir(path, { recursive: true });
    if (medium === 'Memory' && this.options.tmpfs) {
      if (!(await mountPoints()).includes(path)) {
        const size = sizeLimit === undefined ? [] : [`size=${parseQuantity(sizeLimit).value}`];
        await run('mount', ['-t', 'tmpfs', '-o', ['rw', ...size].join(','), 'tmpfs', path]);
      }
    } else if (medium !== '' && medium !== 'Memory') {
      throw new VolumeError(`unknown storage medium "${medium}"`);
    }
    if (present) return;
    await chmod(path, 0o777);
    if (group === undefined) return;
    await chown(path, -1, group);
    // Set-group-id on directories makes what is created below belong to the group.
    await chmod(path, 0o2777);
  }
}

/**
 * The real path of `subPath` below a volume, made as a directory when it is missing. Links that lead out of the volume
 * are refused: the path returned has no links in it.
 */
export async function resolveSubPath(volumePath: string, subPath: string): Promise<string> {
  const clean = normalize(subPath);
  if (clean.startsWith('/') || clean.split('/').includes('..')) {
    throw new VolumeError(`subPath "${subPath}" must be a relative path without '..'`);
  }
  const root = await realpath(volumePath);
  let at = root;
  for (const part of clean.split('/').filter((one) => one !== '' && one !== '.')) {
    const next = join(at, part);
    if (!(await lstat(next).catch(() => undefined))) {
      const { mode, uid, gid } = await stat(at);
      await mkdir(next);
      await lchown(next, uid, gid).catch(() => undefined);
      await chmod(next, mode & 0o7777);
    }
    at = await realpath(next);
    if (at !== root && !at.startsWith(root + sep)) {
      throw new VolumeError(`subpath "${subPath}" not within volume path ${dirname(volumePath)}`);
    }
  }
  return at;
}
