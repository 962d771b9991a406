/**
 * Returns freed memory of the C heap to the kernel. Buffers, TLS and LevelDB leave gaps there after a busy time, and
 * glibc keeps all of them that lie below any block still in use.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { nativeAddonPath } from './native.js';

const INTERVAL_MS = 20_000;
/** A process that uses more of a core would need the memory again at once, and its threads would wait meanwhile. */
const CALM_SHARE = 0.25;

/** Undefined where the addon cannot be loaded, as on another architecture or a file system without `exec`. */
export function loadTrim(): (() => void) | undefined {
  const path = nativeAddonPath('trim', process.arch);
  const addon: { exports: unknown } = { exports: {} };
  try {
    if (path !== undefined) process.dlopen(addon, path);
  } catch {
    // The memory then stays with the process, which reuses it.
  }
  return typeof addon.exports === 'function' ? (addon.exports as () => void) : undefined;
}

function ownCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export function returnFreeMemory(clock: Clock, trim = loadTrim(), cpuMs = ownCpuMs): Cancel {
  let before = cpuMs();
  return clock.interval(INTERVAL_MS, () => {
    const now = cpuMs();
    if (now - before < CALM_SHARE * INTERVAL_MS) trim?.();
    before = now;
  });
}
