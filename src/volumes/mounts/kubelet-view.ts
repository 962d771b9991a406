/**
 * Shows pods and their volumes where a kubelet keeps them, in `<kubeletDir>/pods/<uid>/volumes`, for programs such as
 * Velero's node agent. The bind mounts are made only while a pod of this node mounts `<kubeletDir>/pods`.
 *
 * Nothing here deletes a file: what is below these directories is the volumes' data.
 */
import { existsSync, realpathSync } from 'node:fs';
import { lstat, mkdir, readdir, rmdir, stat } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { ignoring, unbind } from './sub-path.js';

/** From a path below a pod's `volumes` to the directory that it shows. */
export type Places = ReadonlyMap<string, string>;

/** The record of a volume that a CSI driver has mounted, and must unmount itself. */
const DRIVER_RECORD = 'vol_data.json';

const list = async (path: string) => (await ignoring(['ENOENT', 'ENOTDIR'], readdir(path))) ?? [];
const removeIfEmpty = (path: string) => ignoring(['ENOENT', 'ENOTEMPTY'], rmdir(path));

interface Deps {
  readonly command: Command;
  readonly log: Logger;
}

const real = (path: string) => (existsSync(path) ? realpathSync(path) : resolve(path));

/** There is no view where it would lie on the pods' own directories. */
export const kubeletViewOf = (deps: Deps, { kubeletDir, dataDir }: Record<'kubeletDir' | 'dataDir', string>) =>
  ['', 'pods'].some((part) => real(join(kubeletDir, part)) === real(join(dataDir, part)))
    ? undefined
    : new KubeletView(deps, kubeletDir);

/** Whether a mount point is part of the view of a pod that has files in `dataDir`. */
export function isViewMount(point: string, dataDir: string): boolean {
  const uid = /\/pods\/([\w-]{1,64})\/volumes\/kubernetes\.io~/.exec(point)?.[1];
  return uid !== undefined && existsSync(join(dataDir, 'pods', uid)) && !existsSync(join(point, '..', DRIVER_RECORD));
}

export class KubeletView {
  private readonly root: string;
  private readonly pods = new Map<string, Places>();
  private readonly readers = new Set<string>();
  private readonly turns = new KeyedMutex();

  constructor(
    private readonly deps: Deps,
    kubeletDir: string,
  ) {
    this.root = resolve(kubeletDir, 'pods');
  }

  /** Never rejects: a pod runs without its view, and the next refresh of its volumes tries again. */
  async show(pod: Stored<Pod>, places: Places, known: () => Promise<readonly string[]>): Promise<void> {
    const { uid } = pod.metadata;
    this.pods.set(uid, places);
    if (!this.readers.has(uid) && this.isReader(pod)) {
      this.readers.add(uid);
      // The reader looks for every pod as it starts, also for those that an earlier agent process has set up.
      for (const other of await known()) if (!this.pods.has(other)) this.pods.set(other, new Map());
      for (const other of this.pods.keys()) await this.bindAll(other);
    } else if (this.readers.size > 0) await this.bindAll(uid);
  }

  /** Removes a pod's view, whichever agent process made it. */
  hide(uid: string): Promise<void> {
    this.pods.delete(uid);
    this.readers.delete(uid);
    return this.turns.take(uid, async () => {
      const volumes = join(this.root, uid, 'volumes');
      const plugins = await ignoring(['ENOENT', 'ENOTDIR'], readdir(volumes));
      if (!plugins) return;
      for (const plugin of plugins) {
        for (const name of await list(join(volumes, plugin)))
          await this.unbindVolume(join(volumes, plugin, name), plugin);
        await removeIfEmpty(join(volumes, plugin));
      }
      await removeIfEmpty(volumes);
      await removeIfEmpty(join(this.root, uid));
    });
  }

  /** CSI drivers mount the directory too, both ways, and need only their own volumes. */
  private isReader({ spec }: Pod): boolean {
    const names = new Set(
      spec?.volumes?.flatMap(({ name, hostPath }) =>
        hostPath && resolve('/', hostPath.path) === this.root ? name : [],
      ),
    );
    return (spec?.containers ?? []).some(({ volumeMounts = [] }) =>
      volumeMounts.some(({ name, mountPropagation }) => names.has(name) && mountPropagation !== 'Bidirectional'),
    );
  }

  private bindAll(uid: string): Promise<void> {
    return this.turns.take(uid, async () => {
      const places = this.pods.get(uid);
      if (!places) return;
      const volumes = join(this.root, uid, 'volumes');
      try {
        await mkdir(volumes, { recursive: true, mode: 0o750 });
        for (const [place, source] of places) await this.bind(source, join(volumes, place));
      } catch (error) {
        this.deps.log.warn("a pod's volumes are missing in the kubelet's directory", { uid, error: errorText(error) });
      }
    });
  }

  private async bind(source: string, target: string): Promise<void> {
    const [wanted, shown] = await Promise.all([stat(source), ignoring(['ENOENT'], lstat(target))]);
    if (shown?.dev === wanted.dev && shown.ino === wanted.ino) return;
    // A pod can give an inline CSI volume the name of its claim's PersistentVolume.
    if ((await list(join(target, '..'))).includes(DRIVER_RECORD)) return;
    await unbind(this.deps.command, target, 0);
    await mkdir(target, { recursive: true, mode: 0o750 });
    try {
      await runOrThrow(this.deps.command, 'mount', ['--bind', '--make-slave', '--', source, target]);
    } catch (error) {
      // An empty directory would be backed up as an empty volume.
      await rmdir(target);
      throw error;
    }
  }

  private async unbindVolume(directory: string, plugin: string): Promise<void> {
    const isCsi = plugin === 'kubernetes.io~csi';
    if (isCsi && (await list(directory)).includes(DRIVER_RECORD)) return;
    await ignoring(['ENOTEMPTY'], unbind(this.deps.command, isCsi ? join(directory, 'mount') : directory, 0));
    await removeIfEmpty(directory);
  }
}
