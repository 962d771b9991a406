import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { returnFreeMemory } from '../../../../src/platform/host/free-memory.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const SOURCES = new URL('../../../sources.mjs', import.meta.url).href;
const MODULE = fileURLToPath(new URL('../../../../src/platform/host/free-memory.ts', import.meta.url));

/** Frees 94 MiB in blocks that lie between others, and prints the MiB that a trim returns. */
const SCRIPT = `
  const { loadTrim } = await import(${JSON.stringify(MODULE)});
  const fill = () => Array.from({ length: 3200 }, () => Buffer.allocUnsafeSlow(32768).fill(1));
  const kept = (() => fill().filter((_, at) => at % 16 === 15))();
  gc(), gc();
  const before = process.memoryUsage.rss();
  loadTrim()();
  console.log((before - process.memoryUsage.rss()) / 2 ** 20, kept.every((block) => block.every((byte) => byte === 1)));
`;

describe('freed memory', () => {
  it('goes back to the kernel, and what is in use stays', function () {
    this.timeout(60_000);
    const args = [
      '--expose-gc',
      '--no-concurrent-array-buffer-sweeping',
      '--import',
      SOURCES,
      '--input-type=module',
      '--eval',
      SCRIPT,
    ];
    const [mib, isIntact] = execFileSync(process.execPath, args, {
      encoding: 'utf8',
      env: { ...process.env, FORCE_COLOR: '0' },
    })
      .trim()
      .split(' ');
    assert.ok(Number(mib) > 50, `${mib} MiB`);
    assert.equal(isIntact, 'true');
  });

  it('is returned only while the process is calm', async () => {
    const clock = new ManualClock();
    let [cpuMs, trims] = [0, 0];
    const stop = returnFreeMemory(
      clock,
      () => trims++,
      () => cpuMs,
    );
    for (const [usedMs, expected] of [
      [15_000, 0],
      [200, 1],
      [6_000, 1],
      [0, 2],
    ] as const) {
      cpuMs += usedMs;
      await clock.advance(20_000);
      assert.equal(trims, expected);
    }
    stop();
  });
});
