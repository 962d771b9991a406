import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/log.js';
import type { AddressBookEntry } from '../../../src/p2p/libp2p/admission.js';
import { AddressBookWriter } from '../../../src/p2p/libp2p/address-book-writer.js';
import { ManualClock } from '../../simulator/manual-clock.js';

const entry = (id: string) => ({ id, addresses: [`${id}:7443`] });

function keeperOf(held: readonly string[], knownBefore: readonly string[] = []) {
  const clock = new ManualClock();
  const known: AddressBookEntry[] = knownBefore.map(entry);
  const disk = { isFull: false, saves: [] as string[] };
  const save = (entries: readonly AddressBookEntry[]) => {
    if (disk.isFull) return Promise.reject(new Error('no space left on device'));
    disk.saves.push(entries.map(({ id }) => id).join());
    return Promise.resolve();
  };
  const book = { load: () => Promise.resolve(held.map(entry)), save };
  const keeper = new AddressBookWriter({ clock, log: silentLogger }, book, () => known);
  const learn = (one: AddressBookEntry) => {
    known.push(one);
    keeper.changed();
  };
  return { clock, disk, keeper, learn };
}

describe('the keeper of the address book', () => {
  it('saves what was known before it opens, beside what the book held', async () => {
    const { disk, keeper, learn } = keeperOf(['b'], ['a']);
    await keeper.open(learn);
    assert.deepEqual(disk.saves, ['a,b']);
  });

  it('writes nothing while nothing is new, changes together, and the last one when it closes', async () => {
    const { clock, disk, keeper, learn } = keeperOf(['a']);
    await keeper.open(learn);
    await clock.advance(5_000);
    assert.deepEqual(disk.saves, []);
    for (const id of ['b', 'c']) learn(entry(id));
    await clock.advance(5_000);
    learn(entry('d'));
    await keeper.close();
    assert.deepEqual(disk.saves, ['a,b,c', 'a,b,c,d']);
  });

  it('tries again when the disk was full', async () => {
    const { clock, disk, keeper, learn } = keeperOf([], ['a']);
    disk.isFull = true;
    await keeper.open(learn);
    await clock.advance(100_000);
    disk.isFull = false;
    await clock.advance(100_000);
    assert.deepEqual(disk.saves, ['a']);
  });
});
