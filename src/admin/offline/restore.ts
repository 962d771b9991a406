/**
 * Makes a data directory out of a backup: the first agent that is started on it founds a cluster that shows what the
 * backup holds, and other machines join it as they join any cluster.
 *
 * The restored cluster is another one to the peers of the old one (it has an id of its own, which the first start
 * makes), also where it keeps the old keys: they are refused at the connection, so nothing that they still have comes
 * back. Its revisions begin far above those of the backup.
 */
import { existsSync } from 'node:fs';
import { mkdir, rename, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { makeDirectories, syncDirectory } from '../../base/directories.js';
import { fillStore } from '../../store/backup/restored-store.js';
import { LevelDisk, markOf } from '../../store/level-disk.js';
import type { ObjectRecord } from '../../store/record.js';
import { SealedDisk } from '../../store/sealed-disk.js';
import { NEXT_STORE_KEY_FILE, STORE_KEY_FILE, storeKeyFor } from '../../security/identity/store-key.js';
import { STORE_COPY } from '../../migrations/store-copy.js';
import { membersOf } from './backup-bundle.js';
import { withSavedPaths } from './changed-records.js';
import { checkBackup, recordsIn, type BackupSummary } from './backup-saving.js';
import { writeFoundingFacts } from '../../cluster/joining/founding-file.js';
import { lockStore } from '../../store/level/view.js';

/**
 * What belongs to one cluster in a data directory. Pods' volumes, networks and runtimes stay: they belong to the
 * machine.
 */
const OF_A_CLUSTER = [
  'store',
  'store.mark',
  STORE_COPY,
  STORE_KEY_FILE,
  NEXT_STORE_KEY_FILE,
  'pki',
  'founder',
  'peers.json',
  'restored.json',
  'admin.kubeconfig',
];

/** The data directory holds a cluster already. */
export class NotEmpty extends Error {
  readonly code = 'ERR_NOT_EMPTY';
}

export interface Restored extends BackupSummary {
  /** Where what was there before is now. */
  readonly aside: string | undefined;
}

export interface RestoreOptions {
  readonly replace: boolean;
  readonly passphrase?: string;
  /** Changes the records on their way into the store. */
  readonly rewrite?: (records: AsyncIterable<ObjectRecord>) => AsyncIterable<ObjectRecord>;
}

/** What the directory holds of a cluster. Throws {@link NotEmpty} unless that is nothing, or is to be replaced. */
export function checkVacant(dataDir: string, replace: boolean): string[] {
  const present = OF_A_CLUSTER.filter((name) => existsSync(join(dataDir, name)));
  if (present.length > 0 && !replace) {
    throw new NotEmpty(`${dataDir} holds a cluster already: name another --data-dir, or use --replace`);
  }
  return present;
}

/**
 * Changes nothing unless the whole backup is valid. With `replace`, the directory's existing cluster data is moved
 * aside and kept. Throws `BackupUnreadable`, {@link NotEmpty}, or the file system's error.
 */
export async function restore(
  file: string,
  dataDir: string,
  { replace, passphrase, rewrite = (records) => records }: RestoreOptions,
): Promise<Restored> {
  const summary = await checkBackup(file, passphrase);
  const present = checkVacant(dataDir, replace);
  const storePath = join(dataDir, 'store');
  const unlock = existsSync(storePath) ? await lockStore(storePath) : () => Promise.resolve();
  try {
    await makeDirectories(dataDir, 0o700);
    const fresh = join(dataDir, 'restoring');
    await rm(fresh, { recursive: true, force: true });
    await mkdir(fresh, { mode: 0o700 });
    const path = join(fresh, 'store');
    const records = withSavedPaths(recordsIn(file, passphrase), (await membersOf(file, passphrase)) ?? []);
    await fill(path, rewrite(records), summary);
    const aside = present.length > 0 ? await putAside(dataDir, present) : undefined;
    const { clusterCidr, serviceCidr, keys } = summary.header;
    await writeFoundingFacts(dataDir, { clusterCidr, serviceCidr, ...(keys ? { keys } : {}) });
    await rename(join(fresh, STORE_KEY_FILE), join(dataDir, STORE_KEY_FILE));
    await rename(markOf(path), markOf(storePath));
    await rename(path, storePath);
    await rm(fresh, { recursive: true });
    await syncDirectory(dataDir);
    return { ...summary, aside };
  } finally {
    await unlock();
  }
}

async function fill(path: string, records: AsyncIterable<ObjectRecord>, { header }: BackupSummary): Promise<void> {
  const disk = new SealedDisk(new LevelDisk(path), await storeKeyFor(dirname(path)));
  await disk.open();
  try {
    await fillStore(disk, header, records);
  } finally {
    await disk.close();
  }
}

async function putAside(dataDir: string, names: readonly string[]): Promise<string> {
  let n = 1;
  while (existsSync(join(dataDir, `replaced-${n}`))) n += 1;
  const aside = join(dataDir, `replaced-${n}`);
  await mkdir(aside, { mode: 0o700 });
  for (const name of names) await rename(join(dataDir, name), join(aside, name));
  return aside;
}
