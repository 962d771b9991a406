/**
 * Returns memory to the kernel after a busy time. V8 collects old objects only when its heap grows, so an agent at rest
 * would keep its expired histories and caches for hours. And glibc keeps every gap that buffers, TLS and LevelDB leave
 * below a block that is still in use.
 */
import { getHeapStatistics } from 'node:v8';
import type { Cancel, Clock } from '../../base/clock.js';
import { nativeAddonPath } from './native.js';

const INTERVAL_MS = 20_000;
/** A process that uses more of a core would need the memory again at once, and its threads would wait meanwhile. */
const CALM_SHARE = 0.25;
const COLLECTION_MS = 4 * 60_000;
/** One collection compacts only a part of the heap, so another follows if it has gained this share. */
const WORTHWHILE_GAIN = 0.02;

export interface Allocators {
  /** Returns the free memory of the C heap. */
  trim(): void;
  /** Starts a collection of this thread's heap, which goes on in small steps. */
  collect(): void;
}

/** Undefined where the addon cannot be loaded, as on another architecture or a file system without `exec`. */
export function loadAllocators(): Allocators | undefined {
  const path = nativeAddonPath('trim', process.arch);
  const addon = { exports: {} };
  try {
    if (path !== undefined) process.dlopen(addon, path);
  } catch {
    // The memory then stays with the process, which reuses it.
  }
  return 'collect' in addon.exports ? (addon.exports as Allocators) : undefined;
}

function ownUsage(): { readonly cpuMs: number; readonly busyMs: number; readonly heapBytes: number } {
  const { user, system } = process.cpuUsage();
  const heap = getHeapStatistics();
  return {
    cpuMs: (user + system) / 1_000,
    // A thread that is starved of CPU uses little of it, but is always busy.
    busyMs: performance.eventLoopUtilization().active,
    // Both count, because the gaps that one collection leaves are compacted by the next.
    heapBytes: heap.used_heap_size + heap.total_physical_size,
  };
}

/** Each long-lived thread calls this, because each has its own heap. */
export function returnFreeMemory(clock: Clock, allocators = loadAllocators(), usage = ownUsage): Cancel {
  let before = usage();
  let collected = { atMs: clock.monotonicMs(), heapBytes: 0 };
  return clock.interval(INTERVAL_MS, () => {
    const [now, atMs] = [usage(), clock.monotonicMs()];
    const isCalm = Math.max(now.cpuMs - before.cpuMs, now.busyMs - before.busyMs) < CALM_SHARE * INTERVAL_MS;
    before = now;
    if (!isCalm) return;
    allocators?.trim();
    const hasGained = now.heapBytes < collected.heapBytes * (1 - WORTHWHILE_GAIN);
    if (!hasGained && atMs - collected.atMs < COLLECTION_MS) return;
    collected = { atMs, heapBytes: now.heapBytes };
    allocators?.collect();
  });
}
