/** `scripts/soak --fuzz`: every fuzzer for longer than in CI, from another seed. */
import { spawnSync } from 'node:child_process';

const FUZZERS = ['test/unit/fuzz/**/*.test.ts', 'test/integration/fuzz/**/*.test.ts'];

/** Returns the exit status. The last line printed is the verdict, with the command that repeats the run. */
export function runFuzzers(scale: number, seed: number): number {
  const env = { ...process.env, SKEIN_FUZZ_SCALE: String(scale), SKEIN_PROPERTY_SEED: String(seed) };
  const args = ['--timeout', String(60_000 * scale), ...FUZZERS];
  const { status } = spawnSync('node_modules/.bin/mocha', args, { env, stdio: 'inherit' });
  process.stdout.write(`${status === 0 ? 'PASSED' : 'FAILED'}: scripts/soak --fuzz ${scale} --first ${seed}\n`);
  return status === 0 ? 0 : 1;
}
