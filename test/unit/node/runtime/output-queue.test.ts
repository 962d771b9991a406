import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { OutputQueue } from '../../../../src/node/runtime/output-queue.js';

describe("a program's output queue", () => {
  const isSettled = (work: Promise<void>) => Promise.race([work.then(() => true), setImmediate(false)]);
  const megabyte = (value: number) => Buffer.alloc(1_000_000, value);

  it('waits for the reader, reads at most 4 MiB ahead when told to, and keeps the order', async () => {
    const [queue, resumed] = [new OutputQueue(new AbortController().signal), Promise.withResolvers<void>()];
    const taken: unknown[] = [];
    const take = (data: Uint8Array) => resumed.promise.then(() => taken.push(data[0]));
    const first = queue.put(take, megabyte(1));
    assert.equal(await isSettled(first), false);
    queue.setReadAhead(true);
    await first;
    for (const value of [2, 3, 4]) await queue.put(take, megabyte(value));
    assert.equal(await isSettled(queue.put(take, megabyte(5))), false);
    assert.equal(await isSettled(queue.flush()), false);
    resumed.resolve();
    await queue.flush();
    assert.deepEqual(taken, [1, 2, 3, 4, 5]);
  });

  it('stops waiting for a stuck reader at an abort', async () => {
    const abort = new AbortController();
    const queue = new OutputQueue(abort.signal);
    const waits = [queue.put(() => Promise.withResolvers<void>().promise, megabyte(1)), queue.flush()];
    assert.deepEqual(await Promise.all(waits.map(isSettled)), [false, false]);
    abort.abort();
    assert.deepEqual(await Promise.all(waits.map(isSettled)), [true, true]);
  });

  it('reports a reader that fails after the output was read ahead', async () => {
    const queue = new OutputQueue(new AbortController().signal);
    queue.setReadAhead(true);
    await queue.put(() => Promise.reject(new Error('no room')), megabyte(1));
    await assert.rejects(queue.flush(), /no room/);
  });
});
