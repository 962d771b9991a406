import assert from 'node:assert/strict';
import { silentLogger } from '../../../../src/base/log.js';
import { Receipts, type Receipt } from '../../../../src/volumes/replicated/receipts.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('receipts on a disk that stalls', () => {
  function stalled(first?: Receipt) {
    const [clock, disk, written] = [new ManualClock(), Promise.withResolvers<void>(), [] as (Receipt | undefined)[]];
    const store = {
      read: () => Promise.resolve(first),
      write: (_: string, receipt: Receipt | undefined) => disk.promise.then(() => void written.push(receipt)),
    };
    const isDone = async (work: Promise<void>) => {
      let done = false;
      void work.then(() => (done = true));
      for (const ms of [0, 1_000, 0]) await clock.advance(ms);
      return done;
    };
    return { receipts: new Receipts(store, { clock, log: silentLogger }), disk, written, isDone };
  }

  it('hold up no renewal, and the newest reaches the disk', async () => {
    const { receipts, disk, written, isDone } = stalled();
    for (const atMs of [1, 2, 3]) {
      assert.ok(await isDone(receipts.asking('v', atMs, false)));
      assert.ok(await isDone(receipts.confirmed('v', atMs, false)));
    }
    disk.resolve();
    await receipts.saved();
    assert.deepEqual(
      written.map((receipt) => receipt?.times),
      [[1], [2, 1, 3]],
    );
  });

  it('hold up the write that removes the unfenced mark', async () => {
    const { receipts, disk, written, isDone } = stalled({ times: [1], isUnfenced: true });
    assert.ok(await isDone(receipts.asking('v', 2, true)));
    const asking = receipts.asking('v', 3, false);
    assert.equal(await isDone(asking), false);
    disk.resolve();
    await asking;
    assert.deepEqual(
      written.map((receipt) => receipt?.isUnfenced),
      [true, false],
    );
  });

  it('are not brought back by a late write after they were removed', async () => {
    const { receipts, disk, written, isDone } = stalled();
    for (const atMs of [1, 2]) await isDone(receipts.asking('v', atMs, false));
    const forgotten = receipts.forget('v');
    disk.resolve();
    await forgotten;
    assert.deepEqual(
      written.map((receipt) => receipt !== undefined),
      [true, true, false],
    );
  });
});
