import assert from 'node:assert/strict';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { seal, type Entry, type Frame } from '../../../src/store/log-entry.js';
import { decodeRecord, encodeRecord } from '../../../src/store/record.js';
import { ReplicaState } from '../../../src/store/replication/replica-state.js';
import { ReplicaStorage } from '../../../src/store/replication/storage.js';
import { SyncOutbox } from '../../../src/store/replication/sync-outbox.js';
import { StampClock } from '../../../src/store/stamp.js';
import { SimDisk } from '../../simulator/sim-disk.js';

const LIMITS = { historyEvents: 100, logBytes: 1, logFrames: 1, replies: 10 };
const keyOf = (name: string) => `/configmaps/default/${name}`;

describe('what is sent to a peer that is brought over', () => {
  let state: ReplicaState;
  const stamps = new StampClock('test', () => 1_700_000_000_000);
  const changed = new Set<string>();

  beforeEach(async () => {
    const storage = new ReplicaStorage(new SimDisk(systemClock, seededRandom(1)).handle(), true);
    const policies = createKindPolicies(KindRegistry.load());
    const deps = { clock: systemClock, log: silentLogger, storage, policies, stamps };
    state = new ReplicaState(deps, { ...LIMITS, tombstoneRetentionMs: 86_400_000, flushDelayMs: 1 });
    await state.load();
    changed.clear();
    state.onChanged = (key) => changed.add(key);
  });

  async function commit(change: (revision: number) => Entry): Promise<void> {
    const entries = [change(state.head.revision + 1)];
    const frame: Frame = { epoch: { n: 1, leader: 'a' }, previous: state.head, entries, replies: [] };
    await state.append(frame, seal(frame));
    state.commitUpTo(state.head.revision);
  }
  const put = (name: string) =>
    commit((revision) => {
      const metadata = { name, namespace: 'default', uid: name, resourceVersion: String(revision) };
      const value = JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata });
      return { op: 'put', key: keyOf(name), value, revision, stamp: stamps.next() };
    });
  const remove = (name: string) =>
    commit((revision) => ({ op: 'delete', key: keyOf(name), revision, stamp: stamps.next() }));
  /** Puts a record as a merge does. */
  const merge = (name: string) =>
    commit((revision) => {
      const present = state.table.record(keyOf(name));
      assert.ok(present?.value);
      const metadata = { ...present.value.metadata, resourceVersion: String(revision) };
      const value = { ...present.value, metadata };
      const record = encodeRecord({ ...present, revision, value, pending: [] });
      return { op: 'merge', key: keyOf(name), record, final: true, revision, stamp: stamps.next() };
    });

  const collect = (keys: readonly string[] | undefined) =>
    SyncOutbox.collect(
      state,
      keys && new Set(keys.map(keyOf)),
      changed,
      { syncChunkBytes: 1 << 20, sliceRecords: 1 },
      systemClock,
    );
  function sent(outbox: SyncOutbox): Record<string, number | undefined> {
    const found: Record<string, number | undefined> = {};
    const nameOf = (key: string) => key.slice(keyOf('').length);
    for (let piece = outbox.next(); piece; piece = outbox.next()) {
      for (const { key, revision } of piece.records.map((bytes) => decodeRecord(bytes))) found[nameOf(key)] = revision;
      for (const key of piece.absent) found[nameOf(key)] = undefined;
    }
    return found;
  }

  it('is everything, in the order of the table, for a peer that has nothing', async () => {
    for (const name of ['b', 'd', 'a']) await put(name);
    const outbox = await collect(undefined);
    await state.close();
    assert.deepEqual(Object.entries(sent(outbox)), [
      ['b', 1],
      ['d', 2],
      ['a', 3],
    ]);
  });

  it('is of one moment, though the log does not reach back and writes go on', async () => {
    for (const name of ['a', 'b', 'c']) await put(name);
    changed.clear();
    await put('d');
    await merge('b');
    const collecting = collect(['a', 'b']);
    await put('a');
    await put('e');
    await remove('d');
    const outbox = await collecting;
    await state.close();
    assert.ok(state.log.length <= 1);
    const { a, ...others } = sent(outbox);
    assert.equal(a, outbox.position.revision >= 6 ? 6 : 1);
    assert.equal(others['b'], 5);
    assert.equal(outbox.isEmpty, true);
    // Whatever came later is told by the log from that position on.
    const later = [...changed].map((key) => state.table.record(key)?.revision ?? Infinity);
    assert.ok(later.every((revision) => revision > outbox.position.revision));
  });
});
