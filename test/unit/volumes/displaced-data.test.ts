import assert from 'node:assert/strict';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { ANNOTATION, BEHIND, COPIES, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { HOLDERS } from '../../../src/api/storage/holder-reports.js';
import { createEventRecorder } from '../../../src/client/event-recorder.js';
import { TrashKeeper } from '../../../src/volumes/trash/keeper.js';
import { AWAITED_MS, FULL_GRACE_MS, isErasedAfter } from '../../../src/volumes/trash/purge-plan.js';
import type { Disposal } from '../../../src/volumes/trash/trash.js';
import { SimPool } from '../../simulator/sim-pool.js';
import { SimTrashDisk } from '../../simulator/sim-trash-disk.js';
import { harness, type Harness } from '../control/controllers/harness.js';

const [MIB, GIB] = [2 ** 20, 2 ** 30];
const REPLACED: Disposal = {
  cause: 'deleted',
  reason: 'Replaced',
  claim: { namespace: 'shop', name: 'data', uid: 'old' },
  awaitsSuccessor: true,
};

describe('data that was displaced, in a full pool', () => {
  let h: Harness;
  let pool: SimPool;
  let disk: SimTrashDisk;
  let keeper: TrashKeeper;
  let runMs: number;
  let freeBytes: number;

  /** A new agent, whose trash counts the time of {@link after}. */
  async function start(retentionMs = AWAITED_MS): Promise<void> {
    const clock = Object.create(h.clock, { monotonicMs: { value: () => runMs } }) as Harness['clock'];
    const events = createEventRecorder(h, { component: 'kubelet', host: 'h1' });
    const caches = { claims: h.informers.of(PERSISTENTVOLUMECLAIMS), volumes: h.informers.of(PERSISTENTVOLUMES) };
    keeper = new TrashKeeper({ ...h, ...caches, clock, events, disk }, 'h1', retentionMs);
  }
  async function put(disposal: Disposal): Promise<void> {
    await pool.create('old', 1);
    pool.append('old', 'a row');
    await keeper.trash.put('old', disposal);
  }
  /** Resolves with whether the data is still there. */
  async function after(ms: number): Promise<boolean> {
    await h.clock.advance(100);
    await keeper.trash.maintain();
    runMs += ms;
    await keeper.trash.maintain();
    return (await keeper.trash.list()).length > 0;
  }
  const restored = (name: string) =>
    h.client.create(PERSISTENTVOLUMECLAIMS, {
      metadata: { namespace: 'shop', name },
      spec: { dataSourceRef: { apiGroup: 'backup.skein.dev', kind: 'BackupRestore', name: 'r' } },
    });
  const bind = (name: string) =>
    h.client.patch(PERSISTENTVOLUMECLAIMS, 'shop', name, 'merge', {
      metadata: { annotations: { [ANNOTATION.bindCompleted]: 'yes' } },
      spec: { volumeName: name },
    });

  beforeEach(async () => {
    h = harness();
    runMs = freeBytes = 0;
    pool = new SimPool(100 * GIB);
    disk = new SimTrashDisk(pool);
    disk.weigh = () => Promise.resolve({ ownBytes: 45 * GIB, sharedBytes: 0 });
    disk.room = () => Promise.resolve({ freeBytes, totalBytes: 100 * GIB });
    await start();
    await h.run({ name: 'caches', start: () => Promise.resolve(), stop: () => Promise.resolve() });
  });
  afterEach(() => h.stop());

  it('stays, also across a restart, until all claims of its restore have their data', async () => {
    await put(REPLACED);
    assert.ok(await after(60_000));
    for (const name of ['data', 'wal']) await restored(name);
    await start();
    await bind('data');
    assert.ok(await after(2 * FULL_GRACE_MS));
    await bind('wal');
    assert.ok(!(await after(0)));
  });

  it('does not wait again when its successor is deleted in turn', async () => {
    freeBytes = 50 * GIB;
    await put(REPLACED);
    await restored('data');
    await bind('data');
    assert.ok(await after(0));
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'shop', 'data');
    await start();
    freeBytes = 0;
    assert.ok(!(await after(0)));
  });

  it('waits for a week at most, also where the trash is turned off', async () => {
    await start(0);
    await put(REPLACED);
    assert.ok(await after(AWAITED_MS - 1));
    assert.ok(!(await after(1)));
  });

  for (const [what, annotation, value] of [
    ['this node is behind after a failover', BEHIND, 'h1'],
    ['its new copy has not arrived', HOLDERS, 'h1/Missing/'],
    ['the writer is damaged', HOLDERS, 'h2/Damaged/'],
  ] as const) {
    it(`stays while ${what}`, async () => {
      await h.client.create(PERSISTENTVOLUMES, {
        metadata: { name: 'old', annotations: { [COPIES]: 'h1,h2', [annotation]: value } },
        spec: { csi: { driver: SKEIN_DRIVER, volumeHandle: 'old' } },
      });
      await put({ cause: 'set-aside', reason: 'StaleWriter' });
      assert.ok(await after(2 * FULL_GRACE_MS));
      await h.client.patch(PERSISTENTVOLUMES, '', 'old', 'merge', {
        metadata: { annotations: { [annotation]: null } },
      });
      assert.ok(!(await after(0)));
    });
  }

  it('is known beforehand to be erased, unless that would free next to nothing', () => {
    const room = { freeBytes: 550 * MIB, totalBytes: 1_000 * MIB };
    assert.ok(isErasedAfter(room, 450 * MIB, 450 * MIB));
    assert.ok(!isErasedAfter(room, 300 * MIB, 450 * MIB));
    assert.ok(!isErasedAfter({ freeBytes: 5 * GIB, totalBytes: 100 * GIB }, 50 * MIB, 50 * MIB));
  });
});
