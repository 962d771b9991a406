/**
 * Extreme objects of every kind on a whole simulated agent: its controllers, scheduler and kubelet. Each run is a process with limits
 * on its heap and its CPU time, so that an endless loop or allocation fails the test, and a busy machine does not.
 */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';

const MAX_HEAP_MIB = 512;
const MAX_CPU_SECONDS = 120;
const path = (name: string) => fileURLToPath(new URL(name, import.meta.url));

function run(mode: 'accepted' | 'stored', seed: number): Promise<void> {
  const node = [process.execPath, `--max-old-space-size=${MAX_HEAP_MIB}`, '--import', path('../../sources.mjs')];
  const command = [...node, path('object-agents.ts'), mode, String(seed)];
  return new Promise((resolve, reject) => {
    execFile('sh', ['-c', `ulimit -t ${MAX_CPU_SECONDS} && exec "$@"`, 'sh', ...command], (error, stdout, stderr) => {
      const message = `${command.join(' ')} ended with ${error?.signal ?? error?.code}\n${stdout}${stderr}`;
      if (error) reject(new assert.AssertionError({ message }));
      else resolve();
    });
  });
}

describe('extreme objects on a whole agent', function () {
  this.timeout(900_000 * FUZZ_SCALE);
  const seeds = Array.from({ length: Math.ceil(FUZZ_SCALE) }, (_, i) => FUZZ_SEED + i);

  it('that the API accepts cause no exception and keep no other Deployment from rolling out', async () => {
    for (const seed of seeds) await run('accepted', seed);
  });

  it('that were stored without validation can be deleted, and keep no other Deployment from rolling out', async () => {
    for (const seed of seeds) await run('stored', seed);
  });
});
