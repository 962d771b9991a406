import assert from 'node:assert/strict';
import { clientMemory } from '../../src/base/fair-pool.js';
import { shareOf } from '../../src/base/memory-budget.js';

const EACH_BYTES = 10_000;

/** Runs `work` while many small clients hold all but about `freeBytes` of the memory of all clients. */
export async function withCrowd(freeBytes: number, work: () => Promise<void>): Promise<void> {
  let evicted = 0;
  const length = Math.floor((shareOf('clients') - freeBytes) / EACH_BYTES);
  const crowd = Array.from({ length }, (_, i) => ({ caller: `c${i}`, size: () => EACH_BYTES, evict: () => evicted++ }));
  for (const holder of crowd) clientMemory.charge(holder);
  try {
    await work();
  } finally {
    for (const holder of crowd) clientMemory.release(holder);
  }
  assert.equal(evicted, 0, 'small clients were evicted');
}
