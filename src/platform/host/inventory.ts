/**
 * The machine's hardware: CPU, disks, file systems, network interfaces and GPUs. A short-lived process collects it with
 * systeminformation, so the agent never loads that library and a probe that hangs cannot block it.
 */
import { fork } from 'node:child_process';
import type { Clock } from '../../base/clock.js';
import type { Inventory } from './inventory-data.js';

const TIMEOUT_MS = 20_000;
const MAX_AGE_MS = 5 * 60_000;

/** Undefined when the process fails or takes too long. */
export function collectInventory(): Promise<Inventory | undefined> {
  return new Promise((resolve) => {
    fork(new URL('./inventory-process.js', import.meta.url), {
      stdio: 'ignore',
      timeout: TIMEOUT_MS,
      killSignal: 'SIGKILL',
    })
      .on('message', (inventory) => resolve(inventory as Inventory))
      .on('error', () => resolve(undefined))
      .on('close', () => resolve(undefined));
  });
}

/** Collects on demand, and at most once in five minutes however often it is called. */
export function cachedInventory(clock: Clock, collect = collectInventory): () => Promise<Inventory | undefined> {
  let last: { readonly atMs: number; readonly inventory: Promise<Inventory | undefined> } | undefined;
  return () => {
    const atMs = clock.monotonicMs();
    if (!last || atMs - last.atMs >= MAX_AGE_MS) last = { atMs, inventory: collect() };
    return last.inventory;
  };
}
