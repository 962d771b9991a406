/** Restores a backup into a scratch directory and throws it away: the store as `skein restore` does it, and each volume with tar. */
import { createHash } from 'node:crypto';
import { mkdir, mkdtemp, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { STORE_FILE, type SavedVolume, type StoredBackup } from '../../api/backups/catalog.js';
import { BackupError } from '../../api/backups/resources.js';
import { runOrThrow } from '../../host/command.js';
import { runPiped, type PipedDeps } from '../../host/piped-command.js';
import { unpackBlobs, type BlobContent } from '../../node/volumes/backup/image-archive.js';
import { TRANSFER_MS, type Repository } from '../../node/volumes/backup/repository.js';
import { saveBackup } from '../offline/backup-saving.js';
import { restore } from '../offline/restore.js';

/** Above the threshold at which pods are evicted. */
const MIN_FREE_BYTES = 3 * 2 ** 30;

export async function tryRestore(
  deps: PipedDeps,
  repository: Repository,
  backup: StoredBackup,
  signal: AbortSignal,
): Promise<string> {
  const { volumes, images } = await repository.manifestOf(backup);
  const records = await inScratch(deps, async (directory) => {
    const file = join(directory, STORE_FILE);
    await repository.readFile(backup, STORE_FILE, async (content) => void (await saveBackup(file, content)));
    return (await restore(file, join(directory, 'data'), { replace: false })).records;
  });
  let unpacked = 0;
  for (const volume of volumes) unpacked += Number(await tryVolume(deps, repository, volume, signal));
  if (images) await repository.readPart(images, async (content) => void (await unpackBlobs(content, checkBlob)));
  const read =
    unpacked < volumes.length ? `; ${volumes.length - unpacked} more were only read, for lack of disk space` : '';
  return `restored ${records} objects${images ? ', the images' : ''} and ${unpacked} volume${unpacked === 1 ? '' : 's'}${read}`;
}

/** False if there was no room to unpack it, so that it was only read and verified. */
function tryVolume(
  deps: PipedDeps,
  repository: Repository,
  volume: SavedVolume,
  signal: AbortSignal,
): Promise<boolean> {
  return inScratch(deps, async (directory) => {
    const { bavail, bsize } = await statfs(directory);
    // A small file takes more room on a disk than in the archive.
    const fits = bavail * bsize > 3 * volume.bytes + MIN_FREE_BYTES;
    // The archive sets the mode of its root, so that is not the private directory itself.
    const root = join(directory, 'volume');
    await mkdir(root);
    const action = fits
      ? ['--extract', '--no-same-owner', '--no-same-permissions', `--directory=${root}`]
      : ['--list', '--index-file=/dev/null'];
    await repository.readPart(volume, async (input) => {
      // With --ignore-zeros tar reads to the end, where the checksum is compared.
      const { code, stderr } = await runPiped(deps, 'tar', [...action, '--ignore-zeros', '--file=-'], {
        input,
        signal,
        timeoutMs: TRANSFER_MS,
      });
      if (code !== 0) throw new BackupError(`${volume.file} cannot be unpacked: ${stderr.trim().slice(0, 200)}`);
    });
    return fits;
  });
}

async function checkBlob(digest: string, { content }: BlobContent): Promise<void> {
  const hash = createHash('sha256');
  for await (const chunk of content) hash.update(chunk as Buffer);
  if (`sha256:${hash.digest('hex')}` !== digest) throw new BackupError(`the image blob ${digest} is damaged`);
}

export async function inScratch<T>(
  { command, scratch }: PipedDeps,
  use: (directory: string) => Promise<T>,
): Promise<T> {
  await mkdir(scratch, { recursive: true, mode: 0o700 });
  const directory = await mkdtemp(join(scratch, 'restore-'));
  try {
    return await use(directory);
  } finally {
    await removeTree(command, directory);
  }
}

/** Unlike Node's `rm`, this copes with any depth and number of files. */
export async function removeTree(command: PipedDeps['command'], directory: string): Promise<void> {
  await runOrThrow(command, 'rm', ['-rf', '--', directory], { timeoutMs: 3_600_000 });
}
