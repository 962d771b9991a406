/** Compares the replay of a log with the snapshot that was taken at its end. */
import type { BigIntStats } from 'node:fs';
import { lstat, open, readdir, readlink } from 'node:fs/promises';
import { unlessMissing } from '../../base/expected-errors.js';

const CHUNK_BYTES = 2 ** 20;
/** Only the beginning of a larger file is compared, so that a sparse one cannot keep the audit busy. */
const MAX_FILE_BYTES = 256 * CHUNK_BYTES;
/**
 * A directory's size, and every `ctime`, depend on how the tree came about. The rounds of Linux 6.1 do not always keep
 * a directory's `mtime`.
 */
const COMPARED = ['mode', 'uid', 'gid'] as const;
const COMPARED_OF_FILES = ['mtimeNs', 'size', 'nlink', 'rdev'] as const;

export interface Trees {
  /** The snapshot from which both others descend. */
  readonly base: string | undefined;
  readonly replayed: string;
  readonly expected: string;
}

/** Names need not be UTF-8, so paths are Latin-1. */
const at = (root: string, path: string) => Buffer.concat([Buffer.from(root), Buffer.from(path, 'latin1')]);

const statAt = async (root: string | undefined, path: string) =>
  root === undefined ? undefined : lstat(at(root, path), { bigint: true }).catch(unlessMissing);

const isUntouched = (one: BigIntStats, base: BigIntStats | undefined) =>
  one.ino === base?.ino && one.ctimeNs === base.ctimeNs;

async function hasSameContent(one: Buffer, other: Buffer): Promise<boolean> {
  await using first = await open(one);
  await using second = await open(other);
  const [a, b] = [Buffer.allocUnsafe(CHUNK_BYTES), Buffer.allocUnsafe(CHUNK_BYTES)];
  for (let offset = 0; offset < MAX_FILE_BYTES; offset += CHUNK_BYTES) {
    const [{ bytesRead }, { bytesRead: otherBytes }] = await Promise.all([first.read(a), second.read(b)]);
    if (!a.subarray(0, bytesRead).equals(b.subarray(0, otherBytes))) return false;
    if (bytesRead === 0) break;
  }
  return true;
}

/** The first path at which they differ, and in what. Only files that either side has changed are read. */
export async function firstDifference(trees: Trees, path = ''): Promise<string | undefined> {
  const { base, replayed, expected } = trees;
  const [before, one, other] = await Promise.all([base, replayed, expected].map((root) => statAt(root, path)));
  const differs = (what: string) => `${JSON.stringify(Buffer.from(path || '/', 'latin1').toString())} (${what})`;
  if (!one || !other) return differs(one ? 'surplus' : 'missing');
  const key = [...COMPARED, ...(one.isDirectory() ? [] : COMPARED_OF_FILES)].find((name) => one[name] !== other[name]);
  if (key) return differs(key);
  const paths = [at(replayed, path), at(expected, path)] as const;
  if (one.isSymbolicLink()) {
    const [target, otherTarget] = await Promise.all(paths.map((link) => readlink(link, 'latin1')));
    return target === otherTarget ? undefined : differs('target');
  }
  if (one.isFile()) {
    const isSame = (isUntouched(one, before) && isUntouched(other, before)) || (await hasSameContent(...paths));
    return isSame ? undefined : differs('content');
  }
  if (!one.isDirectory()) return undefined;
  const names = await Promise.all(paths.map((directory) => readdir(directory, 'latin1')));
  // The base may have a link here, which must not be followed.
  const below = before?.isDirectory() ? trees : { ...trees, base: undefined };
  for (const name of new Set(names.flat())) {
    const difference = await firstDifference(below, `${path}/${name}`);
    if (difference !== undefined) return difference;
  }
  return undefined;
}
