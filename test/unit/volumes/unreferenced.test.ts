import assert from 'node:assert/strict';
import { EVENTS, PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES } from '../../../src/api/resource.js';
import { ANNOTATION } from '../../../src/api/storage/claims.js';
import type { PersistentVolumeClaim } from '../../../src/api/types/core-v1.js';
import { createEventRecorder } from '../../../src/client/event-recorder.js';
import { nameFor, readParameters, volumeFor } from '../../../src/volumes/local/provisioner.js';
import { TrashKeeper } from '../../../src/volumes/trash/keeper.js';
import { DAY_MS } from '../../../src/volumes/trash/trash.js';
import { SimPool } from '../../simulator/sim-pool.js';
import { SimTrashDisk } from '../../simulator/sim-trash-disk.js';
import { harness, type Harness } from '../control/controllers/harness.js';
import { claim, storageClass } from '../api/storage/objects.js';

describe('volume data that no object refers to', () => {
  let h: Harness;
  let pool: SimPool;
  let keeper: TrashKeeper;
  let wanted: PersistentVolumeClaim;
  let name: string;

  const listed = async () => (await keeper.list()).map(({ id, reason, claim }) => [id, reason, claim?.name]);
  const reasons = () => h.client.all(EVENTS).map(({ reason }) => reason);
  async function provisionOn(node: string): Promise<void> {
    const local = storageClass('local');
    await h.client.create(PERSISTENTVOLUMES, volumeFor(wanted, name, local, readParameters(local), node));
    await h.clock.advance(100);
  }

  beforeEach(async () => {
    h = harness();
    pool = new SimPool(2 ** 34);
    const deps = {
      ...h,
      events: createEventRecorder(h, { component: 'kubelet', host: 'h1' }),
      disk: new SimTrashDisk(pool),
      claims: h.informers.of(PERSISTENTVOLUMECLAIMS),
      volumes: h.informers.of(PERSISTENTVOLUMES),
    };
    keeper = new TrashKeeper(deps, 'h1', DAY_MS);
    const onH1 = { [ANNOTATION.selectedNode]: 'h1' };
    wanted = await h.client.create(PERSISTENTVOLUMECLAIMS, claim('data', '1Gi', { storageClassName: 'local' }, onH1));
    name = nameFor(wanted);
    await pool.create(name, 2 ** 30);
    pool.append(name, 'a row');
    assert.deepEqual(await listed(), [], 'the objects are not known yet');
    await h.run(keeper);
    await h.clock.advance(100);
  });
  afterEach(() => h.stop());

  it('is not that of a volume that is being provisioned or in use, nor of a scratch volume', async () => {
    await pool.create('loading-x', 1);
    pool.append('loading-x', 'a row');
    await pool.create('pvc-empty', 1);
    assert.deepEqual(await listed(), []);
    await provisionOn('h1');
    assert.deepEqual(await listed(), []);
    assert.equal(await keeper.purge(name), false);
    assert.equal(await keeper.restore(name, 'pvc-other', 1), false);
    assert.deepEqual(pool.contents.get(name), ['a row']);
  });

  it('is listed and reported once if the volume of its name is elsewhere, and stays even in a full pool', async () => {
    await provisionOn('h2');
    assert.deepEqual(await listed(), [[name, 'Unreferenced', 'data']]);
    assert.equal((await keeper.list())[0]?.usedBytes, 5);
    pool.isFull = true;
    await h.clock.advance(2 * 3_600_000);
    assert.deepEqual(reasons(), ['VolumeUnreferenced']);
    assert.deepEqual(pool.contents.get(name), ['a row']);
  });

  it('leaves the list when a PersistentVolume refers to it again', async () => {
    await h.client.delete(PERSISTENTVOLUMECLAIMS, 'ns', 'data');
    await h.clock.advance(100);
    assert.deepEqual(await listed(), [[name, 'Unreferenced', undefined]]);
    await provisionOn('h1');
    assert.deepEqual(await listed(), []);
  });

  it('can be restored', async () => {
    await provisionOn('h2');
    assert.equal(await keeper.restore(name, 'pvc-other', 2 ** 30), true);
    assert.deepEqual([...pool.contents], [['pvc-other', ['a row']]]);
  });

  it('can be purged', async () => {
    await provisionOn('h2');
    assert.equal(await keeper.purge(name), true);
    assert.deepEqual([await listed(), pool.contents.size], [[], 0]);
  });
});
