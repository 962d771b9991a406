/**
 * The paths below the kubelet's directory where drivers and upstream tools expect a node's volumes, and the records
 * kept there of what was done for which pod, so that the successor of a killed agent can undo it.
 */
import { createHash } from 'node:crypto';
import { mkdir, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { unlessMissing } from '../../base/expected-errors.js';
import { pathSegment } from '../safe-paths.js';

/** `vol_data.json`, with upstream's names. */
export interface VolumeNote {
  readonly driverName: string;
  readonly volumeHandle: string;
  /** Name of the PersistentVolume, or of the pod's volume. */
  readonly specVolID: string;
  readonly volumeLifecycleMode: 'Persistent' | 'Ephemeral';
}

const FILE = 'vol_data.json';
const hash = (text: string) => createHash('sha256').update(text).digest('hex');

export class CsiPaths {
  constructor(private readonly root: string) {}

  get registry(): string {
    return join(this.root, 'plugins_registry');
  }

  /** Where a driver shows a volume to the node. */
  staging(driver: string, handle: string): string {
    return join(
      this.root,
      'plugins',
      'kubernetes.io',
      'csi',
      pathSegment('driver name', driver),
      hash(handle),
      'globalmount',
    );
  }

  /** Where it shows it for one pod. */
  target(uid: string, name: string): string {
    return join(this.volumesOf(uid), pathSegment('volume name', name), 'mount');
  }

  async note(path: string, note: VolumeNote): Promise<void> {
    const file = join(dirname(path), FILE);
    await mkdir(dirname(path), { recursive: true, mode: 0o750 });
    await writeFile(`${file}.new`, JSON.stringify(note));
    await rename(`${file}.new`, file);
  }

  /** What a pod has. */
  async of(uid: string): Promise<readonly VolumeNote[]> {
    const names = await list(this.volumesOf(uid));
    const notes = await Promise.all(names.map((name) => readNote(join(this.volumesOf(uid), name))));
    return notes.filter((note) => note !== undefined);
  }

  /** What all pods of this node have. */
  async all(): Promise<readonly VolumeNote[]> {
    const uids = await list(join(this.root, 'pods'));
    return (await Promise.all(uids.map((uid) => this.of(uid)))).flat();
  }

  podDirectory(uid: string): string {
    return join(this.root, 'pods', pathSegment('pod uid', uid));
  }

  /**
   * Returns whether a mount point belongs to the volume on this node. The records decide, not the name: any pod can
   * give an inline volume the name of another user's PersistentVolume.
   */
  async isPlaceOf({
    driver,
    handle,
    name,
  }: {
    readonly driver: string;
    readonly handle: string;
    readonly name: string;
  }) {
    const places = new Set([this.staging(driver, handle)]);
    for (const uid of await list(join(this.root, 'pods'))) {
      const directory = join(this.root, 'pods', uid, 'volumes', 'kubernetes.io~csi', name);
      const note = await readNote(directory).catch(unlessMissing);
      if (note?.driverName === driver && note.volumeHandle === handle) places.add(join(directory, 'mount'));
    }
    return (point: string) => places.has(point);
  }

  private volumesOf(uid: string): string {
    return join(this.podDirectory(uid), 'volumes', 'kubernetes.io~csi');
  }
}

async function readNote(directory: string): Promise<VolumeNote | undefined> {
  try {
    return JSON.parse(await readFile(join(directory, FILE), 'utf8')) as VolumeNote;
  } catch (error) {
    // Killed before anything was done.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT' || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

const list = (path: string) =>
  readdir(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return [];
    throw error;
  });
