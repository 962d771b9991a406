/** Where the archives of volumes are kept on the user's disk: in a directory, or in the file of a backup. */
import { createReadStream, createWriteStream, existsSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { TAR, type ArchiveSink, type SavedArchive } from '../../api/backups/archive-files.js';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { isEncrypted, membersOf, readMember } from './backup-bundle.js';
import { openSealed, sealed } from './sealed-file.js';

const SEALED = '.sealed';

export async function directorySink(directory: string, passphrase?: string): Promise<ArchiveSink> {
  await makeDirectories(directory, 0o700);
  const fileOf = (name: string) => join(directory, passphrase === undefined ? name : name + SEALED);
  return {
    fileOf,
    isTaken: (name) => [name, name + SEALED].some((one) => existsSync(join(directory, one))),
    async add({ name }, content) {
      const partial = `${fileOf(name)}.part`;
      try {
        await pipeline(sealed(content, passphrase), createWriteStream(partial, { mode: 0o600, flush: true }));
        await renameForGood(partial, fileOf(name));
      } finally {
        await rm(partial, { force: true });
      }
    },
  };
}

/** `source` is a directory or a backup file. */
export async function archivesIn(source: string, askPassphrase: () => Promise<string | undefined>) {
  if (!(await stat(source)).isDirectory()) {
    const passphrase = (await isEncrypted(source)) ? await askPassphrase() : undefined;
    const members = ((await membersOf(source, passphrase)) ?? []).filter(({ name }) => name.endsWith(TAR));
    return members.map((one): SavedArchive => ({ ...one, read: () => readMember(source, one, passphrase) }));
  }
  const names = (await readdir(source)).filter((name) => name.endsWith(TAR) || name.endsWith(TAR + SEALED)).toSorted();
  const passphrase = names.some((name) => name.endsWith(SEALED)) ? await askPassphrase() : undefined;
  const archives: SavedArchive[] = [];
  for (const name of names) {
    const file = join(source, name);
    const read = () => openSealed(createReadStream(file), passphrase);
    archives.push({ name: name.slice(0, name.lastIndexOf(TAR)) + TAR, bytes: (await stat(file)).size, read });
  }
  return archives;
}
