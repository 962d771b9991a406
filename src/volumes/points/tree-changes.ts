/**
 * Whether services have changed a volume's files since a point. The project's own files do not count, because the merge
 * of the earlier version takes them back. In doubt, as for a very large volume, the answer is yes.
 */
import type { BigIntStats } from 'node:fs';
import { lstat, opendir } from 'node:fs/promises';
import { join } from 'node:path';
import { MERGE_RECORD } from '../../api/skein/merged-files.js';
import { ClaimTree } from '../mounts/claim-tree.js';
import { isSame } from '../mounts/merge-plan.js';
import { find, readRecord } from '../mounts/merge-record.js';
import { ignoring } from '../mounts/sub-path.js';

const MAX_ENTRIES = 20_000;
const MAX_READ_BYTES = 64 * 2 ** 20;
const ABSENT = ['ENOENT', 'ENOTDIR'];

async function sideAt(root: string) {
  const tree = new ClaimTree(root);
  const record = await readRecord(tree);
  return {
    root,
    tree,
    hasMerged: (path: string) => record?.files.has(path) === true,
    /** Whether it has there what the project has put there, which may be nothing. */
    async isAsMerged(path: string): Promise<boolean> {
      const known = record?.files.get(path) ?? [null];
      const found = await find(tree, path, known);
      return known.some((one) => isSame(one, found));
    },
  };
}

const agree = (a: BigIntStats, b: BigIntStats, ...keys: (keyof BigIntStats)[]) =>
  keys.every((key) => a[key] === b[key]);

export async function hasChangedFiles(point: string, volume: string): Promise<boolean> {
  const sides = [await sideAt(point), await sideAt(volume)] as const;
  const left = { entries: MAX_ENTRIES, bytes: MAX_READ_BYTES };

  /** An entrypoint may set the same owner again, or write the same file. */
  async function hasSameContent(path: string, bytes: number): Promise<boolean> {
    if ((left.bytes -= bytes) < 0) return false;
    const [old, now] = await Promise.all(sides.map(({ tree }) => tree.read(path, (size) => size === bytes)));
    return Buffer.isBuffer(old) && Buffer.isBuffer(now) && old.equals(now);
  }

  async function directoryDiffers(path: string, roots: readonly string[]): Promise<boolean> {
    const names = new Set<string>();
    for (const root of roots)
      for await (const { name } of (await ignoring(ABSENT, opendir(join(root, path)))) ?? [])
        if (names.add(name).size > left.entries) return true;
    left.entries -= names.size;
    for (const name of names) if (await differs(join(path, name))) return true;
    return false;
  }

  async function differs(path: string): Promise<boolean> {
    if (path === MERGE_RECORD) return false;
    const stats = await Promise.all(
      sides.map(({ root }) => ignoring(ABSENT, lstat(join(root, path), { bigint: true }))),
    );
    const [old, now] = stats;
    // It was just removed, or its name is not UTF-8.
    if (!old && !now) return true;
    if (stats.every((one) => !one || one.isSocket())) return false;
    const hasSameAccess = old && now && agree(old, now, 'mode', 'uid', 'gid');
    if (stats.every((one) => !one || one.isDirectory())) {
      const roots = sides.filter((_, at) => stats[at]).map(({ root }) => root);
      return hasSameAccess === false || directoryDiffers(path, roots);
    }
    if (hasSameAccess && old.size === now.size) {
      if (agree(old, now, 'ino', 'mtimeNs', 'ctimeNs') || (await hasSameContent(path, Number(old.size)))) return false;
    }
    if (!sides.some(({ hasMerged }) => hasMerged(path))) return true;
    return !((await sides[0].isAsMerged(path)) && (await sides[1].isAsMerged(path)));
  }

  return directoryDiffers('', [point, volume]);
}
