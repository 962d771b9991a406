import assert from 'node:assert/strict';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { createKindPolicies } from '../../../src/cluster/kind-policies.js';
import type { Entry } from '../../../src/store/log-entry.js';
import { PackedRecord } from '../../../src/store/packed-record.js';
import { ReplicaState } from '../../../src/store/replication/replica-state.js';
import { ReplicaStorage } from '../../../src/store/replication/storage.js';
import { StampClock } from '../../../src/store/stamp.js';
import { SimDisk } from '../../simulator/sim-disk.js';

const LIMITS = { historyEvents: 100, logBytes: 2 ** 20, logFrames: 100, replies: 10 };
const NAMES = Array.from({ length: 40 }, (_, i) => `n${i}`);
const keyOf = (name: string) => `/configmaps/default/${name}`;

describe('the tombstones of a running replica', () => {
  const stamps = new StampClock('test', () => Date.now());
  let state: ReplicaState;

  function commit(op: 'put' | 'delete', name: string): void {
    const revision = state.head.revision + 1;
    const metadata = { name, namespace: 'default', uid: `${name}-${revision}`, resourceVersion: String(revision) };
    const value = JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata });
    const entry: Entry = { op, key: keyOf(name), value, revision, stamp: stamps.next() };
    const frame = { epoch: { n: 1, leader: 'a' }, previous: state.head, entries: [entry], replies: [] };
    state.log.append(frame, new Uint8Array(1));
    state.commitUpTo(revision);
  }

  beforeEach(async () => {
    const storage = new ReplicaStorage(new SimDisk(systemClock, seededRandom(1)).handle(), true);
    const policies = createKindPolicies(KindRegistry.load());
    const deps = { clock: systemClock, log: silentLogger, storage, policies, stamps };
    state = new ReplicaState(deps, { ...LIMITS, tombstoneRetentionMs: 86_400_000, flushDelayMs: 60_000 });
    await state.load();
    for (const name of ['kept', ...NAMES]) commit('put', name);
    for (const name of NAMES) commit('delete', name);
  });

  const names = () => state.table.list('', 'configmaps').map(({ metadata }) => metadata.name);

  it('are packed once they are written, and keep their content and digests', async () => {
    const records = () => NAMES.map((name) => state.table.record(keyOf(name)));
    const [before, digests] = [records(), state.table.digests.buckets()];
    await state.close();
    const packed = ['kept', ...NAMES].filter((name) => state.table.held(keyOf(name)) instanceof PackedRecord);
    assert.deepEqual(packed, NAMES);
    assert.deepEqual(state.table.digests.buckets(), digests);
    assert.deepEqual(names(), ['kept']);
    assert.deepEqual(records(), before);
  });

  it('tell a new object of the same name which one was deleted', async () => {
    const birth = state.table.record(keyOf('n3'))?.birth;
    await state.close();
    commit('put', 'n3');
    assert.ok(birth);
    assert.equal(state.table.record(keyOf('n3'))?.buried, birth);
    assert.deepEqual(names(), ['kept', 'n3']);
  });
});
