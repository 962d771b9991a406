/**
 * Makes a data directory out of a backup in a restic repository. The objects and the registry's images are restored
 * now. The claims come back unbound, with a BackupRestore that fills them once the new cluster has nodes.
 */
import { createReadStream } from 'node:fs';
import { join, resolve } from 'node:path';
import { candidates, listed, STORE_FILE, type Manifest, type StoredBackup } from '../../api/backups/catalog.js';
import type { StoredObject } from '../../api/backups/contents.js';
import {
  BACKUP_API_VERSION,
  BackupError,
  BACKUPRESTORES,
  type BackupRestore,
  type ListedBackup,
} from '../../api/backups/resources.js';
import { secretWith, type Credentials, type TargetPlace } from '../../api/backups/target.js';
import { SECRETS } from '../../api/resource.js';
import { rfc3339, type Clock } from '../../base/clock.js';
import { safeSuffix, uuid, type Random } from '../../base/random.js';
import type { Command } from '../../platform/host/command.js';
import { BlobStore } from '../registry/blobs/blob-store.js';
import { unpackBlobs } from './node/image-archive.js';
import { Repository } from './node/repository.js';
import { checkRestic, Restic } from './node/restic.js';
import { keyString } from '../../store/object-store.js';
import type { ObjectRecord } from '../../store/record.js';
import { readObjects, storedIn } from './peer/store-capture.js';
import { inScratch } from './peer/scratch.js';
import { saveBackup } from '../../admin/offline/backup-saving.js';
import { recordWith, withValue } from '../../admin/offline/changed-records.js';
import { isContext, NewMachines } from '../../admin/offline/new-machines.js';
import { checkVacant, restore, type Restored } from '../../admin/offline/restore.js';

export interface TargetDeps {
  readonly command: Command;
  readonly clock: Clock;
  readonly random: Random;
}

export interface TargetAccess {
  readonly place: TargetPlace;
  readonly credentials: Credentials;
}

export interface TargetRestoreOptions {
  readonly dataDir: string;
  readonly replace: boolean;
  readonly backup: string | undefined;
  readonly minNodes: number;
  /** The new names of machines. */
  readonly moves: ReadonlyMap<string, string>;
}

export interface RestoredFromTarget extends Restored {
  readonly manifest: Manifest;
  /** The newer backups, which are incomplete. */
  readonly passedOver: readonly StoredBackup[];
  readonly objects: Pick<NewMachines, 'claims' | 'missing' | 'schedules' | 'workloads'>;
}

async function open({ command, clock }: TargetDeps, { place, credentials }: TargetAccess, scratch: string) {
  const deps = { command, clock, scratch, machine: 'this machine' };
  await checkRestic(deps);
  return new Repository(new Restic(deps, place, credentials, new AbortController().signal));
}

export const listTarget = async (deps: TargetDeps, access: TargetAccess, scratch: string): Promise<ListedBackup[]> =>
  listed(await (await open(deps, access, scratch)).list());

export async function restoreFromTarget(
  deps: TargetDeps,
  access: TargetAccess,
  options: TargetRestoreOptions,
): Promise<RestoredFromTarget> {
  const { dataDir, replace } = options;
  checkVacant(dataDir, replace);
  const scratch = resolve(dataDir, 'backups', 'scratch');
  const repository = await open(deps, access, scratch);
  const found = candidates(await repository.list(), options.backup);
  const backup = options.backup === undefined ? found.find(({ complete }) => complete) : found[0];
  if (!backup)
    throw new BackupError('the target has only incomplete backups: choose one from `skein backup list` with --backup');
  const manifest = await repository.manifestOf(backup);
  return inScratch({ ...deps, scratch }, async (directory) => {
    const file = join(directory, STORE_FILE);
    await repository.readFile(backup, STORE_FILE, async (content) => {
      await saveBackup(file, content);
    });
    if (manifest.images) {
      const store = new BlobStore(deps.random, join(dataDir, 'registry'), 0);
      await repository.readPart(manifest.images, async (content) => {
        await unpackBlobs(content, (digest, blob) => store.put(digest, blob));
      });
    }
    const name = `cluster-${safeSuffix(deps.random)}`;
    const context = await readObjects(createReadStream(file), isContext);
    const objects = new NewMachines(context, manifest, name, () => uuid(deps.random), options.moves);
    const added = () => restoreObjects(deps, access, { name, backup, minNodes: options.minNodes }, objects);
    const restored = await restore(file, dataDir, {
      replace,
      rewrite: (records) => rewritten(records, objects, added),
    });
    return { ...restored, manifest, passedOver: found.slice(0, found.indexOf(backup)), objects };
  });
}

/** Uses the credentials that have just worked; those in the backup may have been replaced since. */
function restoreObjects(
  { clock, random }: TargetDeps,
  { place, credentials }: TargetAccess,
  { name, backup, minNodes }: { readonly name: string; readonly backup: StoredBackup; readonly minNodes: number },
  { claims, missing, workloads: { paths, held } }: NewMachines,
): StoredObject[] {
  const born = () => ({ uid: uuid(random), creationTimestamp: rfc3339(clock.nowMs()) });
  const secretName = `restore-${name}`;
  const owner = { apiVersion: BACKUP_API_VERSION, kind: BACKUPRESTORES.kind };
  const metadata = { name, generation: 1, ...born() };
  const object: BackupRestore = {
    ...owner,
    metadata,
    spec: { target: { ...place, secretName }, backup: backup.id, minNodes },
    status: {
      phase: minNodes > 1 ? 'WaitingForNodes' : 'RestoringVolumes',
      backup: backup.id,
      claims,
      ...(paths.length > 0 && { pendingPaths: paths, held }),
      warnings: missing.map((claim) => `claim ${claim} stays Pending: the backup does not have its data`),
    },
  };
  const secret = secretWith(secretName, credentials);
  const ownerReferences = [{ ...owner, name, uid: metadata.uid }];
  return [
    { ...BACKUPRESTORES, object },
    { ...SECRETS, object: { ...secret, metadata: { ...secret.metadata, ...born(), ownerReferences } } },
  ];
}

export async function* rewritten(
  records: AsyncIterable<ObjectRecord>,
  objects: NewMachines,
  added: () => StoredObject[],
): AsyncGenerator<ObjectRecord> {
  let newest: ObjectRecord | undefined;
  for await (const record of records) {
    if (record.revision > (newest?.revision ?? -1)) newest = record;
    const value = storedIn(record).map((stored) => objects.rewrite(stored))[0];
    if (value === record.value) yield record;
    else if (value) yield withValue(record, value);
  }
  for (const { group, resource, object } of added()) {
    const { namespace = '', name = '' } = object.metadata;
    if (newest) yield recordWith(newest, keyString({ group, resource, namespace, name }), object, true);
  }
}
