/**
 * Decides which machines keep a blob. Every peer computes the same order, and a machine that joins or leaves moves only
 * its own share. Pure.
 */
import { createHash } from 'node:crypto';
import { compareText } from '../../../base/text-order.js';

export const COPIES = 2;

/** Rendezvous hashing: the first {@link COPIES} keep the blob. */
export function rankHolders(digest: string, machines: readonly string[]): string[] {
  return machines
    .map((name) => ({ name, rank: createHash('sha256').update(`${digest} ${name}`).digest('hex') }))
    .toSorted((a, b) => compareText(a.rank, b.rank))
    .map(({ name }) => name);
}
