/**
 * The base of the merge of a project's files. It lies in the claim, so that a rewind, a failover and a restore keep the
 * two together. A container may have changed it, which can only harm that claim.
 */
import { createHash } from 'node:crypto';
import * as z from 'zod';
import { MERGE_RECORD } from '../../api/skein/merged-files.js';
import type { ClaimTree } from './claim-tree.js';
import type { Found, Version } from './merge-plan.js';

const MAX_RECORD_BYTES = 8 * 2 ** 20;
/** More than a project may have in all. */
const MAX_FILE_BYTES = 32 * 2 ** 20;
const MAX_FILES = 10_000;

const version = z.object({ sha256: z.string(), bytes: z.int().min(0).max(MAX_FILE_BYTES), mode: z.int() });
const schema = z.object({
  /** By service, the digest of the files that it merged last. Its restart does not bring them back over newer ones. */
  merged: z.array(z.tuple([z.string(), z.string()])),
  files: z.array(z.tuple([z.string(), z.array(version.nullable()).min(1)])).max(MAX_FILES),
});

export interface MergeRecord {
  readonly merged: ReadonlyMap<string, string>;
  readonly files: ReadonlyMap<string, readonly (Version | null)[]>;
}

export const sha256Of = (data: Uint8Array | string): string => createHash('sha256').update(data).digest('hex');

/** Undefined if there is none, or it is damaged. A merge then replaces and removes nothing. */
export async function readRecord(tree: ClaimTree): Promise<MergeRecord | undefined> {
  const data = await tree.read(MERGE_RECORD, (bytes) => bytes <= MAX_RECORD_BYTES);
  if (!Buffer.isBuffer(data)) return undefined;
  try {
    const { data: record } = schema.safeParse(JSON.parse(data.toString()));
    return record && { merged: new Map(record.merged), files: new Map(record.files) };
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

export function writeRecord(tree: ClaimTree, { merged, files }: MergeRecord): Promise<void> {
  const data = Buffer.from(JSON.stringify({ merged: [...merged], files: [...files] }));
  return tree.write(MERGE_RECORD, data, 0o600, () => undefined);
}

/** Which of `versions` the claim has at `path`. A file of another size is not read. */
export async function find(tree: ClaimTree, path: string, versions: readonly (Version | null)[]): Promise<Found> {
  const data = await tree.read(path, (bytes) => versions.some((one) => one?.bytes === bytes));
  if (!Buffer.isBuffer(data)) return data;
  const sha256 = sha256Of(data);
  return versions.find((one) => one?.sha256 === sha256) ?? 'other';
}
