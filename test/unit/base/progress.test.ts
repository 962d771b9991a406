import assert from 'node:assert/strict';
import { PROGRESS_BYTES, STALL_MS, StalledError, watchedStream, whileAdvancing } from '../../../src/base/progress.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('the watch on progress', () => {
  function begin(patience = {}) {
    const clock = new ManualClock();
    let finish!: () => void;
    let progress!: { signal: AbortSignal; advance: (bytes?: number) => void };
    const done = whileAdvancing(clock, patience, (given) => {
      progress = given;
      return new Promise<void>((resolve) => (finish = resolve));
    });
    return { clock, progress, finish, done };
  }

  it('lets work live for days while its bytes advance, and aborts it when they stop', async () => {
    const { clock, progress } = begin();
    for (let step = 0; step < 2_000; step++) {
      await clock.advance(STALL_MS - 1);
      progress.advance(PROGRESS_BYTES);
    }
    await clock.advance(STALL_MS - 1);
    assert.equal(progress.signal.aborted, false);
    await clock.advance(1);
    assert.ok(progress.signal.reason instanceof StalledError);
  });

  it('does not take a trickle for progress', async () => {
    let bytes = 0;
    const { clock, progress } = begin({ gauge: () => bytes });
    for (let second = 0; second < STALL_MS / 1000; second++) {
      progress.advance(100);
      bytes += 100;
      await clock.advance(1000);
    }
    assert.equal(progress.signal.aborted, true);
  });

  it('follows a gauge, also one that begins again', async () => {
    let bytes = 2 ** 40;
    const { clock, progress } = begin({ gauge: () => bytes, stallMs: 8_000 });
    for (let second = 0; second < 100; second++) {
      bytes = second === 50 ? 0 : bytes + PROGRESS_BYTES / 2;
      await clock.advance(1000);
    }
    assert.equal(progress.signal.aborted, false);
    await clock.advance(9_000);
    assert.match(progress.signal.reason.message, /no progress for 8 s/);
  });

  it('neither reads the gauge of quick work nor aborts work that has ended', async () => {
    const { clock, progress, finish, done } = begin({ gauge: () => assert.fail('the gauge was read') });
    await clock.advance(1000);
    finish();
    await done;
    progress.advance();
    await clock.advance(2 * STALL_MS);
    assert.equal(progress.signal.aborted, false);
  });

  it('fails a stream whose bytes have stopped', async () => {
    const clock = new ManualClock();
    const stream = watchedStream(clock)
      .on('error', () => undefined)
      .resume();
    for (let step = 0; step < 10; step++) {
      stream.write(Buffer.alloc(PROGRESS_BYTES));
      await clock.advance(STALL_MS / 2);
    }
    assert.equal(stream.destroyed, false);
    await clock.advance(STALL_MS);
    assert.ok(stream.errored instanceof StalledError);
  });
});
