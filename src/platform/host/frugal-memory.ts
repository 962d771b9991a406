/**
 * Memory settings: the C allocator's for every agent, and V8 flags for a witness (ADR 39). V8 keeps memory that it
 * already has, so these must be applied first.
 */
import { setFlagsFromString } from 'node:v8';

/**
 * The C library gives back what was freed, and has one pool of it for all threads; it takes this from the environment
 * alone.
 */
export const ALLOCATOR = {
  MALLOC_ARENA_MAX: '1',
  MALLOC_TRIM_THRESHOLD_: '131072',
  MALLOC_MMAP_THRESHOLD_: '65536',
} as const;

/** For a process that keeps small parts of large messages: less of the memory between those parts is retained. */
const FRUGAL_ALLOCATOR = { ...ALLOCATOR, MALLOC_MMAP_THRESHOLD_: '16384' } as const;

/** Code is interpreted: compilers take 10 MB, with their own code, and gain nothing for who mostly waits. */
const FRUGAL = [
  '--semi-space-growth-factor=1',
  '--optimize-for-size',
  '--no-turbofan',
  '--no-maglev',
  '--no-sparkplug',
];
/** Adds the flags that take effect only when they are set before the start. */
const FRUGAL_START = [...FRUGAL, '--max-semi-space-size=1', '--single-threaded', '--liftoff-only'];

/**
 * Restarts this program in the same process, with allocator and engine settings that retain little memory, unless
 * something other than the service's unit has configured the allocator.
 */
export function restartFrugal(): void {
  if (Object.entries(ALLOCATOR).some(([name, value]) => (process.env[name] ?? value) !== value)) return;
  const args = [process.execPath, ...FRUGAL_START, ...process.execArgv, ...process.argv.slice(1)];
  process.execve?.(process.execPath, args, { ...process.env, ...FRUGAL_ALLOCATOR });
}

/** Keeps child processes from inheriting this process's allocator settings. */
export function keepAllocatorToItself(): void {
  for (const name of Object.keys(ALLOCATOR)) delete process.env[name];
}

export function saveMemory(): void {
  for (const flag of [...FRUGAL, '--bytecode-old-age=1']) setFlagsFromString(flag);
}
