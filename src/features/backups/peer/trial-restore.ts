/**
 * Restores a backup and throws it away, with the code of a real restore: the store as `skein restore --from` rewrites
 * it, and each volume into this node's pool under its claim's quota. A volume that fails does not stop the others.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { STORE_FILE, type Manifest, type SavedVolume, type StoredBackup } from '../../../api/backups/catalog.js';
import { isOf, objectsOf, type StoredObject } from '../../../api/backups/contents.js';
import { claimBytesFor } from '../../../api/backups/host-paths.js';
import { BackupError, hasBackupCode, type Part } from '../../../api/backups/resources.js';
import { unboundClaim } from '../../../api/backups/restored-claims.js';
import { keyOf } from '../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../api/resource.js';
import { DIRECTORY, requestOf } from '../../../api/storage/claims.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { errorText } from '../../../base/log.js';
import type { Trial } from '../controllers/actions.js';
import type { PipedDeps } from '../../../platform/host/piped-command.js';
import { ArchiveError } from '../../../volumes/archives/archive-error.js';
import { checkedArchive } from '../../../volumes/archives/unpack-plan.js';
import { unpackBlobs, type BlobContent } from '../node/image-archive.js';
import type { Repository } from '../node/repository.js';
import { saveBackup } from '../../../admin/offline/backup-saving.js';
import { isContext, NewMachines } from '../../../admin/offline/new-machines.js';
import { rewritten } from '../restore-from-target.js';
import { restore } from '../../../admin/offline/restore.js';
import { inScratch } from './scratch.js';
import { readObjects } from './store-capture.js';

interface Shape {
  readonly bytes: number;
  readonly isDirectory: boolean;
}

export interface TrialDeps extends PipedDeps {
  readonly repository: Pick<Repository, 'manifestOf' | 'readFile' | 'readPart'>;
  /** Loads a part into a scratch volume. */
  readonly load: (part: Part, volume: Shape) => Promise<unknown>;
  readonly signal: AbortSignal;
}

export async function tryRestore(deps: TrialDeps, backup: StoredBackup): Promise<Trial> {
  const { repository } = deps;
  const manifest = await repository.manifestOf(backup);
  const { records, shapes } = await tryStore(deps, backup, manifest);
  const { volumes, paths = [], images } = manifest;
  for (const one of paths)
    shapes.set(`${one.namespace}/${one.claim}`, { bytes: claimBytesFor(one), isDirectory: true });
  const { unpacked, read, problems } = await tryVolumes(deps, [...volumes, ...paths], shapes);
  if (images)
    await repository.readPart(images, async (content) => {
      await unpackBlobs(content, checkBlob);
    });
  const restored = `restored ${records} objects${images ? ', the images' : ''} and ${unpacked} volume${unpacked === 1 ? '' : 's'}`;
  return { message: restored + (read > 0 ? `; ${read} more were only read, for lack of disk space` : ''), problems };
}

function tryStore(deps: TrialDeps, backup: StoredBackup, manifest: Manifest) {
  return inScratch(deps, async (directory) => {
    const file = join(directory, STORE_FILE);
    await deps.repository.readFile(backup, STORE_FILE, async (content) => {
      await saveBackup(file, content);
    });
    const isWanted = (one: StoredObject) => isContext(one) || isOf(one, PERSISTENTVOLUMECLAIMS);
    const stored = await readObjects(createReadStream(file), isWanted);
    let uids = 0;
    const objects = new NewMachines(stored, manifest, 'trial', () => `trial-${++uids}`);
    const { records } = await restore(file, join(directory, 'data'), {
      replace: false,
      rewrite: (all) => rewritten(all, objects, () => []),
    });
    return { records, shapes: shapesIn(stored) };
  });
}

/** What a restore would make for each claim, by `namespace/name`. */
function shapesIn(stored: readonly StoredObject[]): Map<string, Shape> {
  const directories = objectsOf<PersistentVolume>(stored, PERSISTENTVOLUMES)
    .filter(({ spec }) => spec?.csi?.volumeAttributes?.[DIRECTORY] === 'true')
    .map(({ metadata }) => metadata.name);
  const names = new Set(directories);
  return new Map(
    objectsOf<PersistentVolumeClaim>(stored, PERSISTENTVOLUMECLAIMS).map((claim) => [
      keyOf(claim),
      { bytes: requestOf(unboundClaim(claim, undefined)).value, isDirectory: names.has(claim.spec?.volumeName) },
    ]),
  );
}

/** What is wrong with a volume's own files is a warning for its claim; any other failure is the backup's. */
export async function tryVolumes(
  deps: Omit<TrialDeps, keyof PipedDeps>,
  volumes: readonly SavedVolume[],
  shapes: ReadonlyMap<string, Shape>,
) {
  const result = { unpacked: 0, read: 0, problems: [] as Trial['problems'][number][] };
  for (const volume of volumes) {
    const { namespace, claim } = volume;
    try {
      const shape = shapes.get(`${namespace}/${claim}`);
      if (!shape) throw new BackupError('the backup has its data, but not the claim');
      result[await tryVolume(deps, volume, shape)]++;
    } catch (error) {
      deps.signal.throwIfAborted();
      const isWarning = error instanceof ArchiveError || hasBackupCode(error, 'ERR_UNUSABLE_ARCHIVE');
      result.problems.push({ namespace, claim, message: errorText(error), isWarning });
    }
  }
  return result;
}

async function tryVolume({ load, repository }: Omit<TrialDeps, keyof PipedDeps>, volume: SavedVolume, shape: Shape) {
  try {
    await load(volume, shape);
    return 'unpacked';
  } catch (error) {
    // A damaged repository must not pass for a tenant's unusable files, so the checksum is compared first.
    if (hasBackupCode(error, 'ERR_UNUSABLE_ARCHIVE')) await repository.readPart(volume, drain);
    if (!hasBackupCode(error, 'ERR_NO_ROOM')) throw error;
  }
  await readThrough(repository, volume);
  return 'read';
}

/** Throws unless the archive is what was saved, and a node could unpack it. */
export const readThrough = (repository: Pick<Repository, 'readPart'>, part: Part): Promise<void> =>
  repository.readPart(part, (content) => drain(checkedArchive(content)));

async function drain(content: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of content);
}

async function checkBlob(digest: string, { content }: BlobContent): Promise<void> {
  const hash = createHash('sha256');
  for await (const chunk of content) hash.update(chunk as Buffer);
  if (`sha256:${hash.digest('hex')}` !== digest) throw new BackupError(`the image blob ${digest} is damaged`);
}
