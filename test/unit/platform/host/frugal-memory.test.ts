import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { ALLOCATOR } from '../../../../src/platform/host/frugal-memory.js';

const MODULE = fileURLToPath(new URL('../../../../src/platform/host/frugal-memory.ts', import.meta.url));
const SOURCES = new URL('../../../sources.mjs', import.meta.url).href;

/** Bytes that V8 holds for new objects after many that lived a while. */
async function newSpace(first: string): Promise<number> {
  const script = `${first}
    const v8 = await import('node:v8');
    const kept = [];
    for (let i = 0; i < 1_000_000; i++) { kept.push({ i }); if (kept.length > 100_000) kept.length = 0; }
    console.log(v8.getHeapSpaceStatistics().find((one) => one.space_name === 'new_space').space_size);`;
  // Node.js strips the types itself. The loader of the sources would grow the space before the flags are set.
  const args = ['--input-type=module', '--eval', script];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args);
  assert.equal(stderr, '', 'every version of Node.js knows these flags');
  return Number(stdout);
}

describe('saving memory', function () {
  this.timeout(60_000);

  it('starts a process anew once, unless its user has told the allocator how to be', async function () {
    const script = `const { restartFrugal } = await import(${JSON.stringify(MODULE)});
      console.log('start'); restartFrugal(); console.log(process.env.MALLOC_MMAP_THRESHOLD_);`;
    const file = join(await mkdtemp(join(tmpdir(), 'skein-frugal-')), 'program.mjs');
    await writeFile(file, script);
    const told = async (env: Record<string, string>) => {
      const args = ['--import', SOURCES, file];
      const { stdout } = await promisify(execFile)(process.execPath, args, {
        env: { PATH: process.env['PATH'], ...env },
      });
      return stdout.trim().split('\n');
    };
    assert.deepEqual(await told({}), ['start', 'start', '16384']);
    assert.deepEqual(await told(ALLOCATOR), ['start', 'start', '16384']);
    assert.deepEqual(await told({ MALLOC_MMAP_THRESHOLD_: '1000000' }), ['start', '1000000']);
    await rm(dirname(file), { recursive: true });
  });

  it('keeps the space for new objects small', async () => {
    const frugal = await newSpace(`const { saveMemory } = await import(${JSON.stringify(MODULE)}); saveMemory();`);
    assert.ok(frugal * 4 <= (await newSpace('')), String(frugal));
  });
});
