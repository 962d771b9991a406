import assert from 'node:assert/strict';
import { clientMemory, FairPool } from '../../../src/base/fair-pool.js';
import { MAX_WAITING_BYTES, OverloadError, Turns } from '../../../src/base/turns.js';

describe('the turns of callers', () => {
  function stage() {
    let nowMs = 0;
    const timers: (() => void)[] = [];
    const turns = new Turns({ monotonicMs: () => nowMs, timer: (_, fn) => (timers.push(fn), () => undefined) });
    let history = '';
    const ask = (caller: string, ms: number, bytes = 0) =>
      turns.run(caller, () => void ((nowMs += ms), (history += caller)), bytes);
    /** Returns who was served, with a bar for each turn of the event loop. */
    const finish = () => {
      for (let next = timers.shift(); next; next = timers.shift()) {
        history += '|';
        next();
      }
      return history;
    };
    return { turns, ask, finish };
  }

  it('cost no wait while there is time', () => {
    const { ask, finish } = stage();
    for (const caller of 'aba') void ask(caller, 1);
    assert.equal(finish(), 'aba');
  });

  it('go to the caller that has used the least time, with the event loop in between', () => {
    const { ask, finish } = stage();
    for (const caller of 'AAAbbbbbb') void ask(caller, caller === 'A' ? 10 : 1);
    assert.equal(finish(), 'A|bbbb|bbA|A|');
  });

  it('drop only the work of a caller that has too much waiting, and only the work that throws', async () => {
    const { turns, ask, finish } = stage();
    const before = clientMemory.used;
    const accepted = [ask('A', 10), ask('A', 1, MAX_WAITING_BYTES / 2), ask('b', 1, MAX_WAITING_BYTES / 2)];
    await assert.rejects(ask('A', 1, MAX_WAITING_BYTES / 2), OverloadError);
    const failed = turns.run('b', () => assert.fail('a bug'));
    assert.ok(clientMemory.used > MAX_WAITING_BYTES);
    assert.equal(finish(), 'A|bA');
    await Promise.all([...accepted, assert.rejects(failed, /a bug/)]);
    assert.ok(clientMemory.used <= before);
  });
});

describe('a fair pool', () => {
  function stage() {
    const pool = new FairPool(() => 10);
    const evicted: string[] = [];
    const hold = (name: string, amount: number) => {
      const holder = { caller: name.charAt(0), amount, size: () => holder.amount, evict: () => evicted.push(name) };
      pool.charge(holder);
      return holder;
    };
    return { pool, evicted, hold };
  }

  it('takes from the caller that holds the most, however it splits that up', () => {
    const { pool, evicted, hold } = stage();
    for (const name of ['a1', 'a2', 'a3', 'a4', 'a5', 'a6']) hold(name, 2);
    hold('b', 4);
    assert.deepEqual([evicted, pool.used], [['a6', 'a5', 'a4'], 10]);
  });

  it('evicts nobody for what has shrunk or was released', () => {
    const { pool, evicted, hold } = stage();
    hold('a', 9).amount = 1;
    pool.release(hold('b', 9));
    hold('c', 9);
    assert.deepEqual(evicted, []);
  });
});
