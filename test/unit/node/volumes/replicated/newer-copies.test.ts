import assert from 'node:assert/strict';
import { systemClock } from '../../../../../src/base/clock.js';
import { setText } from '../../../../../src/node/volumes/replicated/groups.js';
import { parseLineage } from '../../../../../src/node/volumes/replicated/lineage.js';
import { findNewestSet } from '../../../../../src/node/volumes/replicated/newer-copies.js';

describe('the copies from which an old disk catches up', () => {
  const numbers = (counts: number[]) => Promise.resolve(counts.map((count) => ({ term: 1, count })));

  /** The old disk has snapshot 1.2 of `wal`, and node `b` has the newest of `data`. */
  async function find(walAtB: number[], lineage = '1.9/x', isCopy = false, walHere = [2], hasWal = true, walAtC = [4]) {
    const copies = { b: { data: [5, 6], wal: walAtB }, c: { data: [4], wal: walAtC } };
    const deps = {
      clock: systemClock,
      disk: { list: () => numbers(walHere), hasVolume: () => Promise.resolve(hasWal) },
      nodes: { get: () => ({ status: { conditions: [{ type: 'Ready', status: 'True' }] } }) },
      transport: { list: (home: 'b' | 'c', volume: 'data' | 'wal') => numbers(copies[home][volume]) },
    };
    const wal = { volume: 'wal', lineage: parseLineage(lineage), isCopy };
    const found = await findNewestSet(deps as never, ['b', 'c'], { volume: 'data', lineage: [] }, [wal]);
    return found && `${found.home} ${setText(found.set)}`;
  }

  it('are all on one machine', async () => assert.equal(await find([6, 7]), 'b data@1.6,wal@1.7'));

  it('leave out a sibling that is the same there, or on no disk', async () => {
    assert.deepEqual([await find([1, 2]), await find([], '1.9/x', false, [], false, [])], ['b data@1.6', 'b data@1.6']);
  });

  it('are older ones if the machine with the newest lacks a sibling', async () => {
    assert.deepEqual([await find([]), await find([], '1.9/x', false, [], false)], Array(2).fill('c data@1.4,wal@1.4'));
  });

  it('are none if only the old disk has a sibling, even without a snapshot', async () => {
    for (const here of [[2], []]) assert.equal(await find([], '1.9/x', false, here, true, []), undefined);
  });

  it('include a sibling of another node only if it is newer there', async () => {
    const found = [await find([7], '1.9/x', true), await find([1], '1.9/x', true)];
    assert.deepEqual(found, ['b data@1.6,wal@1.7', 'b data@1.6']);
  });

  it('are none once a sibling has continued from the old disk', async () => {
    assert.equal(await find([6, 7], '1.2/x,2.0/y'), undefined);
  });
});
