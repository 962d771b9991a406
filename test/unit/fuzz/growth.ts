/** Measures of work for tests of growth: CPU time and retained memory, which a busy machine hardly changes, with wide bounds. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

export const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => make(index));

export async function cpuMsOf(work: () => unknown): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

export type Work = () => unknown;

/** Linear work takes 10 times as long at ten times the size, and quadratic work 100 times. */
const MAX_GROWTH = 35;
/** Less than this is noise: a garbage collection, or the compiler. */
const NOISE_MS = 60;

/**
 * Why the work grows faster than its input, if it does. `prepare` makes the input of a size, which is not measured, and returns the
 * work. Noise adds time and never takes any away. So a suspicion is confirmed twice, and the small size is always run
 * several times: one slow run of it would raise the bound.
 */
export async function excessGrowth(
  size: number,
  prepare: (size: number) => Work | Promise<Work>,
): Promise<string | undefined> {
  let small = await cpuMsOf(await prepare(size));
  let large = Infinity;
  for (let attempt = 0; attempt < 3; attempt++) {
    small = Math.min(small, await cpuMsOf(await prepare(size)));
    large = Math.min(large, await cpuMsOf(await prepare(size * 10)));
    if (large <= NOISE_MS + small * MAX_GROWTH) return undefined;
  }
  return `${small.toFixed(0)} ms at size ${size}, ${large.toFixed(0)} ms at ten times the size`;
}

/** Bytes that are reachable, on the heap and in buffers. */
export async function retainedBytes(): Promise<number> {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  // Buffers are released after the collection that finds them.
  for (let round = 0; round < 2; round++) {
    await new Promise(setImmediate);
    collect();
  }
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
