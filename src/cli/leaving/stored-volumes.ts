/** The volume data in a data directory, read without an agent. It mounts and changes nothing. */
import { opendir, readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { parseTrashRecord } from '../../api/storage/trash.js';

export interface StoredVolumes {
  /** Volumes that have files. */
  readonly volumes: readonly string[];
  /** Volumes and VolumeSnapshots of which there are only snapshots, such as the copies of replicated volumes. */
  readonly copies: readonly string[];
  /** `NAMESPACE/CLAIM` of the copies that are kept for linked clusters. */
  readonly linked: readonly string[];
  /** `claim` is `NAMESPACE/NAME`. */
  readonly trash: readonly { readonly id: string; readonly claim: string | undefined }[];
  /** The file with the pool, if it is not mounted: what it holds is unknown. */
  readonly unmounted: string | undefined;
}

const TRASH = '.trash-';
const RECORD = '.record-';

function unlessMissing<T>(fallback: T) {
  return (error: NodeJS.ErrnoException): T => {
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return fallback;
    throw error;
  };
}

const namesIn = (directory: string) => readdir(directory).catch(unlessMissing<string[]>([]));

async function hasFiles(path: string): Promise<boolean> {
  const directory = await opendir(path).catch(unlessMissing(undefined));
  if (!directory) return false;
  try {
    return (await directory.read()) !== null;
  } finally {
    await directory.close();
  }
}

export async function readStoredVolumes(dataDir: string): Promise<StoredVolumes> {
  const root = join(dataDir, 'volumes');
  const pool = join(root, 'btrfs');
  const volumes: string[] = [];
  const trash: StoredVolumes['trash'][number][] = [];
  for (const directory of [join(root, 'plain'), join(pool, 'volumes')]) {
    for (const name of await namesIn(directory)) {
      if (name.startsWith(TRASH)) {
        const id = name.slice(TRASH.length);
        const text = await readFile(join(directory, RECORD + id), 'utf8').catch(unlessMissing(''));
        const claim = parseTrashRecord(text)?.claim;
        trash.push({ id, claim: claim && `${claim.namespace}/${claim.name}` });
      } else if (!name.startsWith('.') && (await hasFiles(join(directory, name)))) volumes.push(name);
    }
  }
  const snapshots = [...(await namesIn(join(pool, 'snapshots'))), ...(await namesIn(join(pool, 'copies')))];
  const copies = new Set(snapshots.flatMap((name) => (name.includes('@') ? name.slice(0, name.indexOf('@')) : [])));
  const linked: string[] = [];
  for (const namespace of await namesIn(join(pool, 'linked'))) {
    for (const claim of await namesIn(join(pool, 'linked', namespace))) linked.push(`${namespace}/${claim}`);
  }
  const file = join(root, 'pool.img');
  const isUnmounted = (await stat(file).catch(unlessMissing(undefined))) !== undefined && !(await hasFiles(pool));
  return {
    volumes,
    copies: [...copies].filter((name) => !volumes.includes(name)),
    linked,
    trash,
    unmounted: isUnmounted ? file : undefined,
  };
}
