/**
 * The history on disk: one file for each day, with a line of JSON for each write. A later row replaces an earlier one
 * of the same bucket. Nothing is synced, and a line that a power cut has torn is skipped.
 */
import { appendFile, mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import * as z from 'zod/mini';
import { BUCKET_MS, KEPT_MS } from '../../api/skein/usage.js';
import type { History } from './history.js';

const lineSchema = z.array(z.tuple([z.string(), z.array(z.array(z.number()))]));
const nameOf = (ms: number) => `${new Date(ms).toISOString().slice(0, 10)}.jsonl`;

const namesIn = async (directory: string) =>
  (await readdir(directory).catch(() => [])).filter((name) => name.endsWith('.jsonl')).sort();

function parsed(line: string) {
  try {
    return lineSchema.parse(JSON.parse(line));
  } catch {
    return [];
  }
}

export async function load(directory: string, history: History): Promise<void> {
  for (const name of await namesIn(directory))
    for (const line of (await readFile(join(directory, name), 'utf8')).split('\n'))
      for (const [key, rows] of parsed(line))
        for (const row of rows.toSorted(([a = 0], [b = 0]) => a - b)) history.restore(key, row);
}

/** Appends the buckets from that of `sinceMs` on, and deletes the files that are too old. */
export async function save(directory: string, history: History, sinceMs: number, nowMs: number): Promise<void> {
  const rows = [...history.rows('', Math.floor(sinceMs / BUCKET_MS))];
  if (rows.length > 0) {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    await appendFile(join(directory, nameOf(nowMs)), `\n${JSON.stringify(rows)}`);
  }
  for (const name of await namesIn(directory)) if (name < nameOf(nowMs - KEPT_MS)) await rm(join(directory, name));
}
