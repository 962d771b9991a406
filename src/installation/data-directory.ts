/** The removal of an agent's data directory. */
import { lstat, readdir, realpath, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../platform/host/command.js';
import { mountPoints } from '../platform/host/mounts.js';
import { restoreQuotas } from '../volumes/pool/btrfs-quotas.js';
import { signaturesOf } from '../volumes/pool/pool-disk.js';
import { OUTGOING } from '../volumes/replicated/outgoing-clones.js';

/** Where a data directory on btrfs has subvolumes that can only be read, which go by btrfs' own command alone. */
const SUBVOLUMES = ['snapshots', 'copies', 'volumes'].map((name) => join('volumes/btrfs', name));
/** Has a folder for each further one. */
const CLONES = join('volumes/btrfs', OUTGOING);
/** The inode of every subvolume's root. */
const SUBVOLUME_INODE = 256;
/** btrfs-progs creates it at the first scrub. */
const SCRUB_RECORDS = '/var/lib/btrfs';

/** Only a pool file's record is removed, because any other btrfs outlives the data directory. */
async function removeScrubRecord(command: Command, poolFile: string): Promise<void> {
  if (!(await lstat(poolFile)).isFile()) return;
  const pool = (await signaturesOf(command, poolFile)).find(({ type }) => type === 'btrfs');
  if (!pool) return;
  await rm(join(SCRUB_RECORDS, `scrub.status.${pool.uuid}`));
  await rmdir(SCRUB_RECORDS);
}

/**
 * Throws, and deletes nothing, while anything is mounted in it: that is other people's data. A disk of its own is left
 * empty.
 */
export async function removeDataDirectory(command: Command, dataDir: string): Promise<void> {
  if (!(await lstat(dataDir).catch(() => undefined))?.isDirectory()) return rm(dataDir, { force: true });
  const path = await realpath(dataDir);
  const mounts = await mountPoints();
  const within = mounts.find((point) => point.startsWith(`${path}/`));
  if (within !== undefined) throw new Error(`${dataDir} is not deleted: ${within} is still mounted`);
  const outgoing = (await readdir(join(path, CLONES)).catch(() => [])).map((name) => join(CLONES, name));
  for (const folder of [...SUBVOLUMES, ...outgoing]) {
    for (const name of await readdir(join(path, folder)).catch(() => [])) {
      const entry = join(path, folder, name);
      if ((await lstat(entry)).ino === SUBVOLUME_INODE)
        await runOrThrow(command, 'btrfs', ['subvolume', 'delete', entry]);
    }
  }
  await restoreQuotas(command, join(path, 'volumes/btrfs/volumes'));
  // There may be no pool file, no record, or the records of other file systems.
  await removeScrubRecord(command, join(path, 'volumes/pool.img')).catch(() => undefined);
  const all = mounts.includes(path) ? (await readdir(path)).map((name) => join(path, name)) : [path];
  for (const entry of all) await rm(entry, { recursive: true, force: true });
}
