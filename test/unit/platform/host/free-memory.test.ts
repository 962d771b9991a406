import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { returnFreeMemory } from '../../../../src/platform/host/free-memory.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const SOURCES = new URL('../../../sources.mjs', import.meta.url).href;
const MODULE = fileURLToPath(new URL('../../../../src/platform/host/free-memory.ts', import.meta.url));

/** Frees 94 MiB in blocks that lie between others, and prints the MiB that a trim returns. */
const SCRIPT = `
  const { loadAllocators } = await import(${JSON.stringify(MODULE)});
  const fill = () => Array.from({ length: 3200 }, () => Buffer.allocUnsafeSlow(32768).fill(1));
  const kept = (() => fill().filter((_, at) => at % 16 === 15))();
  gc(), gc();
  const before = process.memoryUsage.rss();
  loadAllocators().trim();
  console.log((before - process.memoryUsage.rss()) / 2 ** 20, kept.every((block) => block.every((byte) => byte === 1)));
`;

/** Drops most of a heap of old objects, and ends once that has shrunk, although nothing is allocated any more. */
const GARBAGE_SCRIPT = `
  const { loadAllocators } = await import(${JSON.stringify(MODULE)});
  globalThis.kept = Array.from({ length: 2_000_000 }, (_, at) => ({ at }));
  gc();
  const before = process.memoryUsage().heapTotal;
  kept = kept.filter(({ at }) => at % 100 === 0);
  const { collect } = loadAllocators();
  const timer = setInterval(() => (process.memoryUsage().heapTotal < before - 60e6 ? clearInterval(timer) : collect()), 200);
  process.on('exit', () => process.stdout.write(String(kept.at(-1).at)));
`;

describe('freed memory', () => {
  it('includes the garbage of a heap at rest', function () {
    this.timeout(90_000);
    const args = [
      '--expose-gc',
      '--no-memory-reducer',
      '--import',
      SOURCES,
      '--input-type=module',
      '--eval',
      GARBAGE_SCRIPT,
    ];
    assert.equal(execFileSync(process.execPath, args, { encoding: 'utf8', timeout: 60_000 }), '1999900');
  });

  it('is collected rarely, again while that gains, and never while the process is busy or starved', async () => {
    const clock = new ManualClock();
    const startMs = clock.monotonicMs();
    const usage = { cpuMs: 0, busyMs: 0, heapBytes: 400 };
    const seconds: number[] = [];
    const collect = () => {
      seconds.push((clock.monotonicMs() - startMs) / 1_000);
      usage.heapBytes = Math.max(100, usage.heapBytes / 2);
    };
    const stop = returnFreeMemory(clock, { trim: () => undefined, collect }, () => ({ ...usage }));
    await clock.advance(500_000);
    usage.cpuMs += 15_000;
    await clock.advance(20_000);
    usage.busyMs += 15_000;
    await clock.advance(100_000);
    stop();
    assert.deepEqual(seconds, [240, 260, 280, 560]);
  });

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
    const stop = returnFreeMemory(clock, { trim: () => trims++, collect: () => assert.fail('too early') }, () => ({
      cpuMs,
      busyMs: 0,
      heapBytes: 100,
    }));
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
