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

/** For who keeps small things out of large messages: less of what was between them stays. */
const FRUGAL_ALLOCATOR = { ...ALLOCATOR, MALLOC_MMAP_THRESHOLD_: '16384' } as const;

/** Code is interpreted: compilers take 10 MB, with their own code, and gain nothing for who mostly waits. */
const FRUGAL = [
  '--semi-space-growth-factor=1',
  '--optimize-for-size',
  '--no-turbofan',
  '--no-maglev',
  '--no-sparkplug',
];
/** With what counts only when it is told before the start. */
const FRUGAL_START = [...FRUGAL, '--max-semi-space-size=1', '--single-threaded', '--liftoff-only'];

/**
 * Starts this program again in the same process, with an allocator and an engine that keep little, unless somebody else
 * than the service's unit has told the allocator how to be. Node.js can do so from 22.15 on; before, nothing happens.
 */
export function restartFrugal(): void {
  const { execve } = process as { execve?: (file: string, args: readonly string[], env: NodeJS.ProcessEnv) => never };
  if (!execve || Object.entries(ALLOCATOR).some(([name, value]) => (process.env[name] ?? value) !== value)) return;
  const args = [process.execPath, ...FRUGAL_START, ...process.execArgv, ...process.argv.slice(1)];
  execve.call(process, process.execPath, args, { ...process.env, ...FRUGAL_ALLOCATOR });
}

/** What this process was told is not for the programs that it starts. */
export function keepAllocatorToItself(): void {
  for (const name of Object.keys(ALLOCATOR)) delete process.env[name];
}

export function saveMemory(): void {
  for (const flag of [...FRUGAL, '--bytecode-old-age=1']) setFlagsFromString(flag);
}
