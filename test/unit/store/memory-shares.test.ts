import assert from 'node:assert/strict';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { seal, type EntryChange, type Frame } from '../../../src/store/log-entry.js';
import { encodeRecord, type ObjectRecord } from '../../../src/store/record.js';
import { LoggedReplies } from '../../../src/store/replication/logged-replies.js';
import { ReplicaState } from '../../../src/store/replication/replica-state.js';
import { ReplicaStorage } from '../../../src/store/replication/storage.js';
import { TOMBSTONE_BYTES, Tombstones } from '../../../src/store/replication/tombstones.js';
import { stampAt, watermark, WATERMARK_KEY } from '../../../src/store/replication/watermark.js';
import { StampClock } from '../../../src/store/stamp.js';
import { SimDisk } from '../../simulator/sim-disk.js';

const HOUR = 3_600_000;

describe("a replica's memory", () => {
  const stamps = new StampClock('test', () => systemClock.nowMs() - HOUR);
  const epoch = { n: 1, leader: 'a' };
  const KEY = '/pods/a/x';
  let disk: SimDisk;
  beforeEach(() => (disk = new SimDisk(systemClock, seededRandom(1))));

  async function open(): Promise<ReplicaState> {
    const storage = new ReplicaStorage(disk.handle(), true);
    const policies = createKindPolicies({ all: () => [] });
    const limits = { historyEvents: 9, logBytes: 1e6, logFrames: 9, replies: 9, flushDelayMs: 1 };
    const state = new ReplicaState(
      { clock: systemClock, log: silentLogger, storage, policies, stamps },
      { ...limits, tombstoneRetentionMs: 24 * HOUR, tombstoneBytes: () => 0 },
    );
    await state.load();
    return state;
  }

  async function write(state: ReplicaState, key: string, object?: object): Promise<void> {
    const value = JSON.stringify({ metadata: { uid: key }, ...object });
    const change: EntryChange = object ? { op: 'put', key, value } : { op: 'delete', key };
    const revision = state.head.revision + 1;
    const entries = [{ ...change, revision, stamp: stamps.next() }];
    const frame: Frame = { epoch, previous: state.head, entries, replies: [] };
    await state.append(frame, seal(frame));
    state.commitUpTo(revision);
    await state.close();
  }

  it('counts the objects as they grow, shrink and go, and the same after a restart', async () => {
    const state = await open();
    for (const key of [KEY, '/pods/b/x', '/pods/c/x']) await write(state, key, { text: 'x'.repeat(50_000) });
    await write(state, '/pods/b/x', {});
    await write(state, '/pods/c/x');
    const sizes = [...state.table.usage.byNamespace].map(([name, bytes]) => `${name} ${Math.floor(bytes / 1000)}`);
    assert.deepEqual(sizes, ['a 51', 'b 1']);
    assert.equal((await open()).table.usage.bytes, state.table.usage.bytes);
  });

  it('gives up tombstones early only while no peer is away', async () => {
    const state = await open();
    await write(state, KEY, {});
    await write(state, KEY);
    assert.equal(state.nextWatermark(true), undefined);
    assert.equal(state.nextWatermark(false), state.table.held(KEY)?.version);
  });

  it("keeps on disk an object that a resynchronization put in a tombstone's place", async () => {
    const state = await open();
    await write(state, KEY, {});
    const record = { ...(state.table.record(KEY) as ObjectRecord), revision: 9 };
    await write(state, KEY);
    const installation = state.beginInstallation(500);
    await installation.add([encodeRecord({ ...record, version: stamps.next() })], [], []);
    await state.install(installation, { epoch, revision: 9 }, () => true);
    await write(state, WATERMARK_KEY, watermark(stamps.next()));
    assert.ok((await open()).table.get(KEY));
  });
});

describe('tombstones', () => {
  it('go oldest first past their share, however they were loaded, but never in their first minute', () => {
    const tombstones = new Tombstones();
    tombstones.addAll([HOUR, 3, 1, 2].map((ms) => [`${ms}`, stampAt(ms)] as const));
    const keep = (count: number) => [
      ...tombstones.collect(tombstones.horizon(HOUR, 24 * HOUR, count * TOMBSTONE_BYTES) ?? stampAt(0)),
    ];
    assert.deepEqual([keep(4), keep(3), keep(0), keep(0)], [[], ['1', '2'], ['3'], []]);
  });
});

describe('logged replies', () => {
  it('lose their long bodies by size and by age, and still keep a retry from running again', () => {
    const replies = new LoggedReplies(10, 2_500);
    const ids = ['a', 'b', 'c', 'd'];
    const codes = () => ids.map((id) => replies.to(id)?.code);
    for (const id of ids) replies.remember([{ id, code: 200, warnings: [], body: 'x'.repeat(1_000), revision: 1 }]);
    replies.expire(HOUR);
    assert.deepEqual(codes(), [504, 200, 200, 200]);
    replies.expire(2 * HOUR);
    assert.deepEqual([codes(), replies.bytes], [[504, 504, 504, 504], 0]);
  });
});
