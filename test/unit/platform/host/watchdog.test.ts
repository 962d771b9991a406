import assert from 'node:assert/strict';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { systemClock } from '../../../../src/base/clock.js';
import { Judge, type Sample, type Verdict } from '../../../../src/platform/host/watchdog/judge.js';
import { ownThreadPath, ThreadCpu } from '../../../../src/platform/host/watchdog/thread-cpu.js';
import { SLOTS, WorkBoard } from '../../../../src/platform/host/watchdog/work-board.js';
import { WorkTracker } from '../../../../src/platform/host/watchdog/work-tracker.js';

const MIB = 2 ** 20;

describe("the watchdog's judge", () => {
  const FACTS = { heapLimitBytes: 512 * MIB, loadCpuMs: 500 };
  const RUN = { id: 1, slot: 0, retainedBytes: 0 };
  const BOARD = { beats: 0, entries: 1, last: RUN, inside: true, heapUsedBytes: 50 * MIB, largest: undefined };

  /** Samples every 100 ms of a thread that is inside one run, until it is stopped. */
  function watch(seconds: number, sampleAt: (ms: number) => Partial<Sample>, judge = new Judge(FACTS)) {
    let verdict: Verdict = { type: 'healthy', busy: false };
    let atMs = 0;
    for (; atMs <= seconds * 1_000; atMs += 100) {
      verdict = judge.observe({ ...BOARD, atMs, cpuMs: 0, rssBytes: 0, ...sampleAt(atMs) });
      if (verdict.type === 'stop') break;
    }
    return { type: verdict.type, cause: 'blame' in verdict ? verdict.blame?.cause : undefined, atMs };
  }

  it('suspects a spinning run before heartbeats are missed, and stops it after its CPU limit', () => {
    assert.equal(watch(0.3, (ms) => ({ cpuMs: ms })).type, 'suspect');
    assert.deepEqual(
      watch(60, (ms) => ({ cpuMs: ms })),
      { type: 'stop', cause: 'cpu', atMs: 4_500 },
    );
  });

  it('does not stop a run that waits for the CPU or the disk', () => {
    assert.equal(watch(300, (ms) => ({ cpuMs: ms / 100 })).type, 'suspect');
  });

  it('does not count the time in which the machine was frozen, even if the kernel calls it CPU time', () => {
    const frozen = (ms: number) => (ms < 300 ? ms : ms + 3_600_000);
    assert.notEqual(watch(1, (ms) => ({ cpuMs: frozen(ms), atMs: frozen(ms) })).type, 'stop');
  });

  it('allows more on a machine that was slow to load the code, and with a large heap', () => {
    assert.equal(watch(30, (ms) => ({ cpuMs: ms }), new Judge({ ...FACTS, loadCpuMs: 20_000 })).type, 'suspect');
    const large = new Judge({ ...FACTS, heapLimitBytes: 4_096 * MIB });
    assert.equal(watch(20, (ms) => ({ cpuMs: ms, heapUsedBytes: 2_048 * MIB }), large).type, 'suspect');
  });

  it('lets a run work for any time while the event loop turns', () => {
    assert.equal(watch(600, (ms) => ({ cpuMs: ms, beats: Math.floor(ms / 250) })).type, 'healthy');
  });

  it('stops a loop of awaits that is never sampled inside a step', () => {
    assert.equal(watch(10, (ms) => ({ cpuMs: ms, inside: false, entries: ms })).cause, 'cpu');
  });

  it('blames nobody for a thread that is stuck after a run has left it, or in a nearly full heap', () => {
    for (const state of [{ inside: false }, { heapUsedBytes: 480 * MIB }]) {
      const { type, cause, atMs } = watch(600, (ms) => ({ cpuMs: ms, ...state }));
      assert.deepEqual([type, cause, atMs >= 60_000], ['stop', undefined, true]);
    }
  });

  it('stops a run that takes half of the heap limit, at once or across turns of the event loop', () => {
    assert.deepEqual(
      watch(9, (ms) => ({ rssBytes: (ms * MIB) / 2 })),
      { type: 'stop', cause: 'memory', atMs: 600 },
    );
    const leak = (ms: number) => ({ beats: ms, inside: false, largest: { ...RUN, retainedBytes: (ms * MIB) / 100 } });
    assert.deepEqual(watch(60, leak), { type: 'stop', cause: 'memory', atMs: 25_600 });
  });

  it('blames a run for running out of memory only if the heap had room when it began', () => {
    assert.equal(new Judge(FACTS).outOfMemory(BOARD)?.run, RUN);
    assert.equal(new Judge(FACTS).outOfMemory({ ...BOARD, heapUsedBytes: 500 * MIB }), undefined);
    assert.equal(new Judge(FACTS).outOfMemory({ ...BOARD, inside: false }), undefined);
  });
});

describe('the work tracker', () => {
  let board: WorkBoard;
  let tracker: WorkTracker;
  let stop: () => void;
  beforeEach(() => {
    board = new WorkBoard();
    tracker = new WorkTracker(systemClock, board);
    stop = tracker.start();
  });
  afterEach(() => stop());

  /** As the watchdog sees it. */
  function current(): string | undefined {
    const reader = new WorkBoard(board.memory);
    const { inside, last } = reader.read();
    return inside && last ? reader.labelOf(last) : undefined;
  }

  it('follows interleaved runs across awaits and nested work', async () => {
    const work = async () => {
      const seen = [current()];
      await nextTurn();
      seen.push(tracker.runSync('inner', current), current());
      await Promise.resolve();
      return [...seen, current()];
    };
    const seen = await Promise.all(['a', 'b'].map((label) => tracker.run(label, work)));
    assert.deepEqual(seen, [
      ['a', 'inner', 'a', 'a'],
      ['b', 'inner', 'b', 'b'],
    ]);
    assert.equal(current(), undefined);
  });

  it('does not attribute to a run what it wakes up, schedules or leaves behind', async () => {
    const [woken, later] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const seen = [woken.promise.then(current)];
    await tracker.run('a', async () => {
      woken.resolve();
      seen.push(later.promise.then(current), new Promise((resolve) => setImmediate(() => resolve(current()))));
      await nextTurn();
    });
    await tracker.run('b', async () => {
      later.resolve();
      await nextTurn();
    });
    assert.deepEqual(await Promise.all(seen), [undefined, undefined, undefined]);
  });

  it('frees the slot of a run that throws, and runs work that it cannot show', async () => {
    for (let i = 0; i <= SLOTS; i++) await assert.rejects(tracker.run('a', () => Promise.reject(new Error('no'))));
    assert.equal(tracker.runSync('b', current), 'b');
    assert.deepEqual(
      tracker.runSync('x'.repeat(5_000), () => [current()]),
      [undefined],
    );
  });

  it("reads the thread's CPU time", () => {
    const cpu = new ThreadCpu(ownThreadPath());
    const [first, second] = [cpu.userMs(), cpu.userMs()];
    cpu.close();
    assert.ok(first > 0 && second >= first && second <= process.cpuUsage().user / 1_000 + 1_000);
  });
});
