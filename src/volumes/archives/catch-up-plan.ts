/** What turns a copy that was made while its original changed into an exact one. Pure. */
import type { Listing } from './tree-listing.js';

/** File systems count time in steps, some of them of a second, so a second write within one step leaves no trace. */
const TIME_STEP_MS = 1_000;

export interface Copied {
  /** The original before it was copied, and when that listing began. */
  readonly before: Listing;
  readonly listedMs: number;
  readonly copy: Listing;
}

export interface CatchUp {
  /** The paths to remove from the copy, with all that is below them. */
  readonly removed: readonly string[];
  /** The paths to copy again, each directory before its entries. */
  readonly copied: readonly string[];
  readonly bytes: number;
}

const parentOf = (path: string) => path.slice(0, Math.max(path.lastIndexOf('/'), 1));

export function planCatchUp({ before, listedMs, copy }: Copied, now: Listing): CatchUp {
  const stale = new Set<string>();
  for (const [path, { isDirectory }] of copy) if (now.get(path)?.isDirectory !== isDirectory) stale.add(path);
  const removed = [...stale].filter((path) => !stale.has(parentOf(path)));
  const wanted = new Set(['.']);
  // Changing a directory's entries changes its time, which is set again with the directory.
  const want = (path: string) => {
    for (let at = path; !wanted.has(at); at = parentOf(at)) wanted.add(at);
  };
  for (const path of removed) want(parentOf(path));
  for (const [path, { stamp, shape, changedMs }] of now) {
    const isSame = before.get(path)?.stamp === stamp && changedMs < listedMs - TIME_STEP_MS;
    if (!isSame || copy.get(path)?.shape !== shape) want(path);
  }
  const copied = [...now.keys()].filter((path) => wanted.has(path));
  return { removed, copied, bytes: copied.reduce((sum, path) => sum + (now.get(path)?.bytes ?? 0), 0) };
}
