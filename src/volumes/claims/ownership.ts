/**
 * Gives a volume to the pod's `fsGroup`, as the kubelet does before the first container starts: group, group
 * permissions, and set-group-id on directories. Done once per pod, which a file in the pod's directory records; a large
 * volume takes a while.
 *
 * Another pod may be changing the volume, so each file is changed through its descriptor: `chmod` on a path would
 * follow a link that was swapped in, to a file of the host.
 */
import type { Stats } from 'node:fs';
import { chmod, chown, lstat, opendir, stat, writeFile } from 'node:fs/promises';
import { unlessMissing } from '../../base/expected-errors.js';
import type { PodSecurityContext } from '../../api/types/core-v1.js';
import { PinnedFile } from '../pinned-file.js';
import { VolumeError } from '../volume-error.js';

/** Levels of directories. Each holds two descriptors while its entries are changed. */
const MAX_DEPTH = 512;

export async function applyFsGroup(
  path: string,
  { fsGroup, fsGroupChangePolicy }: Pick<PodSecurityContext, 'fsGroup' | 'fsGroupChangePolicy'>,
  doneFile: string,
): Promise<void> {
  if (fsGroup === undefined || (await stat(doneFile).catch(unlessMissing))) return;
  const root = await PinnedFile.open(path);
  try {
    if (fsGroupChangePolicy !== 'OnRootMismatch' || !belongsTo(root.stats, fsGroup)) await changeTree(root, fsGroup, 0);
  } finally {
    await root.close();
  }
  await writeFile(doneFile, '');
}

const groupBits = (stats: Stats): number => (stats.isDirectory() ? 0o2070 : stats.isSymbolicLink() ? 0 : 0o060);

const belongsTo = (stats: Stats, group: number): boolean =>
  stats.gid === group && (stats.mode & groupBits(stats)) === groupBits(stats);

/** A directory comes after its entries: a change that was interrupted has not reached the root, and is done again. */
async function changeTree(file: PinnedFile, group: number, depth: number): Promise<void> {
  const { stats, path } = file;
  if (stats.isDirectory()) {
    if (depth > MAX_DEPTH) throw new VolumeError(`cannot apply fsGroup: more than ${MAX_DEPTH} levels of directories`);
    // Latin-1 maps bytes to characters one to one, for names that are not UTF-8.
    for await (const { name } of await opendir(path, { encoding: 'latin1' })) {
      await changeEntry(file, Buffer.from(name, 'latin1'), group, depth + 1);
    }
  }
  if (belongsTo(stats, group)) return;
  if (stats.gid !== group) await chown(path, -1, group);
  if (stats.isSymbolicLink()) return;
  // The kernel has just taken set-user-id and set-group-id from a program: they do not come back.
  const kept = stats.gid !== group && !stats.isDirectory() ? 0o1777 : 0o7777;
  await chmod(path, (stats.mode & kept) | groupBits(stats));
}

async function changeEntry(directory: PinnedFile, name: Buffer, group: number, depth: number): Promise<void> {
  let child: PinnedFile | undefined;
  try {
    const seen = await lstat(directory.entry(name));
    if (!seen.isDirectory() && belongsTo(seen, group)) return;
    child = await directory.child(name);
    // Other file systems that are mounted in the volume are not part of it.
    if (!child.stats.isDirectory() || child.stats.dev === directory.stats.dev) await changeTree(child, group, depth);
  } catch (error) {
    // Another pod has deleted it.
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
  } finally {
    await child?.close();
  }
}
