import assert from 'node:assert/strict';
import { EventGathering } from '../../../src/client/event-gathering.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe('events that tell of progress', () => {
  /** When which went, of those that came at these times. */
  async function dueOf(timesMs: readonly number[]): Promise<[atMs: number, events: readonly number[]][]> {
    const clock = new ManualClock();
    const began = clock.monotonicMs();
    const due: [number, readonly number[]][] = [];
    const gathering = new EventGathering<number>(clock, (events) => due.push([clock.monotonicMs() - began, events]));
    for (const [event, atMs] of timesMs.entries()) clock.timer(atMs, () => gathering.add(event));
    await clock.advance(60_000);
    return due;
  }

  it('are there in a moment when they are few', async () => {
    assert.deepEqual(await dueOf([0, 1_000, 1_100, 1_400]), [
      [250, [0]],
      [1_750, [1, 2, 3]],
    ]);
  });

  it('wait for five seconds at most, however many follow', async () => {
    const due = await dueOf(Array.from({ length: 60 }, (_, at) => at * 110));
    assert.deepEqual(
      due.map(([atMs, events]) => [atMs, events.length]),
      [
        [5_000, 46],
        [8_560, 14],
      ],
    );
  });

  it('go at once when there are a hundred', async () => {
    const due = await dueOf(Array.from({ length: 101 }, () => 10));
    assert.deepEqual(
      due.map(([atMs, events]) => [atMs, events.length]),
      [
        [10, 100],
        [260, 1],
      ],
    );
  });
});
