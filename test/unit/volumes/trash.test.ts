import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/log.js';
import { FULL_GRACE_MS, MAX_DELETED_ENTRIES, nextPurge } from '../../../src/volumes/trash/purge-plan.js';
import type { Room } from '../../../src/volumes/trash/trash-disk.js';
import { DAY_MS, Trash, type Disposal } from '../../../src/volumes/trash/trash.js';
import { SimPool } from '../../simulator/sim-pool.js';
import { SimTrashDisk } from '../../simulator/sim-trash-disk.js';

const [MIB, GIB] = [2 ** 20, 2 ** 30];
const DELETED: Disposal = { cause: 'deleted', reason: 'ClaimDeleted' };
const SET_ASIDE: Disposal = { cause: 'set-aside', reason: 'StaleWriter' };

describe('the trash of a node', () => {
  let time: { wallMs: number; runMs: number };
  let pool: SimPool;
  let disk: SimTrashDisk;
  let trash: Trash;
  let changes: string[];

  /** A new agent, whose monotonic clock starts anew. */
  const restart = (retentionMs?: number) => {
    time.runMs = 0;
    const clock = { nowMs: () => time.wallMs, monotonicMs: () => time.runMs };
    const onChange = ({ type, entry }: { type: string; entry: { volume: string } }) =>
      void changes.push(`${type} ${entry.volume}`);
    trash = new Trash({ disk, clock, log: silentLogger, onChange }, retentionMs);
  };
  const run = async (ms: number) => {
    await trash.maintain();
    time.wallMs += ms;
    time.runMs += ms;
    await trash.maintain();
  };
  const put = async (volume: string, disposal: Disposal) => {
    await pool.create(volume, 1);
    pool.append(volume, volume);
    const entry = await trash.put(volume, disposal);
    await run(1_000);
    return entry?.id ?? '';
  };
  const kept = () => [...disk.contents.values()].flat();
  /** Each entry takes 4 GiB of what would be free without any. */
  const limitRoom = (freeBytes: number, roomOf = (room: Room) => room) => {
    disk.weigh = () => Promise.resolve({ ownBytes: 4 * GIB, sharedBytes: 0 });
    disk.room = () =>
      Promise.resolve(roomOf({ freeBytes: Math.max(0, freeBytes - 4 * GIB * kept().length), totalBytes: 100 * GIB }));
  };

  beforeEach(() => {
    time = { wallMs: Date.parse('2026-01-31T12:00:00Z'), runMs: 0 };
    pool = new SimPool(100 * GIB);
    disk = new SimTrashDisk(pool);
    changes = [];
    restart();
  });

  it('erases deleted data after seven days, counted across restarts, and never what was set aside', async () => {
    await put('deleted', DELETED);
    await put('aside', SET_ASIDE);
    await run(4 * DAY_MS);
    restart();
    await run(3 * DAY_MS - 10_000);
    assert.deepEqual(kept(), ['deleted', 'aside']);
    await run(10_000);
    assert.deepEqual(kept(), ['aside']);
    await run(1_000 * DAY_MS);
    assert.deepEqual(kept(), ['aside']);
  });

  it("keeps a claim's earlier data while a load fills its successor, and for a while after a failure", async () => {
    const claim = { namespace: 'shop', name: 'data' };
    await put('older', { ...DELETED, claim });
    await put('newer', { ...DELETED, claim });
    const load = trash.keepDuring(claim, async () => {
      limitRoom(GIB);
      await run(DAY_MS);
      throw new Error('damaged');
    });
    await assert.rejects(load, /damaged/);
    await run(60_000);
    assert.deepEqual(kept(), ['newer']);
    await run(10 * 60_000);
    assert.deepEqual(kept(), []);
  });

  it('erases nothing early when the wall clock is wrong', async () => {
    time.wallMs = 0;
    await put('deleted', DELETED);
    time.wallMs = Date.parse('2100-01-01T00:00:00Z');
    await run(1_000);
    restart();
    await run(6 * DAY_MS);
    assert.deepEqual(kept(), ['deleted']);
  });

  it('erases deleted data at once without a retention time, but not what was set aside', async () => {
    restart(0);
    await put('deleted', DELETED);
    await put('aside', SET_ASIDE);
    assert.deepEqual([kept(), changes], [['aside'], ['purged deleted', 'put aside']]);
  });

  it('erases only as much deleted data as it must under disk pressure, the oldest first', async () => {
    await put('aside', SET_ASIDE);
    for (const name of ['first', 'second', 'third']) await put(name, DELETED);
    limitRoom(19 * GIB);
    await run(1);
    assert.deepEqual(kept(), ['aside', 'third']);
  });

  it('erases what was set aside only when the pool stays full, after a warning', async () => {
    for (const name of ['first', 'second']) await put(name, SET_ASIDE);
    await put('deleted', DELETED);
    limitRoom(8 * GIB);
    await run(FULL_GRACE_MS - 1);
    assert.deepEqual(kept(), ['first', 'second']);
    assert.ok(changes.includes('threatened first'));
    await run(1);
    assert.deepEqual(kept(), ['second']);
  });

  it('keeps what was set aside when something else fills the disk below the pool', async () => {
    await put('aside', SET_ASIDE);
    await put('deleted', DELETED);
    limitRoom(50 * GIB, (room) => ({ ...room, below: { freeBytes: 0, totalBytes: 200 * GIB } }));
    await run(30 * DAY_MS);
    assert.deepEqual(kept(), ['aside']);
  });

  it('erases nothing for room while earlier erasures have not taken effect', async () => {
    for (const name of ['first', 'second']) await put(name, DELETED);
    limitRoom(0);
    disk.settle = () => Promise.reject(new Error('btrfs is still cleaning up'));
    await run(1);
    assert.deepEqual(kept(), ['second']);
  });

  it('takes a deleted volume on a full disk, and treats data without a record as set aside', async () => {
    await pool.create('data', 1);
    pool.append('data', 'a row');
    pool.isFull = true;
    await trash.put('data', DELETED);
    pool.isFull = false;
    restart();
    await run(30 * DAY_MS);
    const listed = (await trash.list()).map(({ volume, cause, reason }) => [volume, cause, reason]);
    assert.deepEqual(listed, [['data', 'set-aside', 'RecordLost']]);
  });

  it('keeps two entries of one volume from the same second apart, and never restores over a volume', async () => {
    const ids: string[] = [];
    for (const row of ['old', 'new']) {
      await pool.create('data', 1);
      pool.append('data', row);
      ids.push((await trash.put('data', SET_ASIDE))?.id ?? '');
    }
    assert.deepEqual(ids, ['data-20260131-120000', 'data-20260131-120000.2']);
    assert.equal(await trash.restore(ids[1]!, 'back', GIB), true);
    await assert.rejects(trash.restore(ids[0]!, 'back', GIB), /already exists/);
    assert.deepEqual([pool.contents.get('back'), kept()], [['new'], ['old']]);
  });

  it('removes an empty volume without an entry, and erases nothing else as scratch', async () => {
    await pool.create('empty', 1);
    assert.equal(await trash.put('empty', DELETED), undefined);
    assert.equal(pool.volumes.size, 0);
    await assert.rejects(trash.eraseScratch('pvc-1'), /not a scratch volume/);
  });

  /** Entries are `namespace own shared` in MiB, oldest first. The pool of 1000 MiB wants 150 free. */
  for (const [what, freeMib, rows, erased] of [
    ['from the namespace that takes the most', 100, ['quiet 90 0', 'busy 60 0', 'busy 60 0'], 1],
    ['a large entry before a tiny older one', 100, ['a 1 0', 'a 60 0'], 1],
    ['no tiny entry, even in a full pool', 0, ['a 0.1 0'], undefined],
    ['nothing that would hardly help', 70, ['a 5 0', 'b 5 0'], undefined],
    ['many tiny entries that add up', 0, ['a 0.6 0', 'a 0.6 0'], 0],
    ['no snapshot whose data a volume still has', 0, ['a 0 500'], undefined],
    ['a volume whose data only its deleted snapshot has too', 100, ['b 50 0', 'a 0 500', 'a 0 500'], 1],
  ] as const) {
    it(`erases for room ${what}`, () => {
      const entries = rows.map((row, index) => {
        const [namespace = '', own, shared] = row.split(' ');
        const weight = { ownBytes: Number(own) * MIB, sharedBytes: Number(shared) * MIB };
        const place = { id: `v${index}`, volume: 'v', area: 'btrfs' as const, claim: { namespace, name: 'c' } };
        return { ...DELETED, ...place, weight, trashedAt: '', agedMs: DAY_MS - index };
      });
      const weights = new Map(entries.map(({ id, weight }) => [id, weight]));
      const state = { room: { freeBytes: freeMib * MIB, totalBytes: 1000 * MIB }, fullForMs: DAY_MS, weights };
      assert.equal(nextPurge(entries, new Map([['btrfs', state]]), 7 * DAY_MS)?.entry, entries[erased ?? -1]);
    });
  }

  it('lets a namespace that deletes many volumes push out only its own', () => {
    const entries = Array.from({ length: MAX_DELETED_ENTRIES + 1 }, (_, index) => ({
      ...DELETED,
      id: `v${index}`,
      volume: 'v',
      area: 'btrfs' as const,
      claim: { namespace: index === 0 ? 'quiet' : 'busy', name: 'c' },
      trashedAt: '',
      agedMs: 10_000 - index,
    }));
    assert.equal(nextPurge(entries, new Map(), DAY_MS)?.entry.id, 'v1');
    assert.equal(nextPurge(entries.slice(0, -1), new Map(), DAY_MS), undefined);
  });
});
