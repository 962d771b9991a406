/** Staged data in a real pool and in plain directories. Needs root, btrfs-progs and loop devices. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES } from '../../../src/api/resource.js';
import { ANNOTATION, SKEIN_DRIVER } from '../../../src/api/storage/claims.js';
import { fitOf } from '../../../src/api/storage/staging.js';
import { createEventRecorder } from '../../../src/client/event-recorder.js';
import { StagedVolumes } from '../../../src/volumes/staging/staged-volumes.js';
import { TrashKeeper } from '../../../src/volumes/trash/keeper.js';
import { PoolTrashDisk } from '../../../src/volumes/trash/pool-trash-disk.js';
import { DAY_MS } from '../../../src/volumes/trash/trash.js';
import { systemCommand } from '../../../src/platform/host/command.js';
import { harness, type Harness } from '../../unit/control/controllers/harness.js';
import { able, disk, MIB, newPool, take, useSystemDisk } from './system-disk.js';

(able ? describe : describe.skip)('staged data (needs root, btrfs-progs and loop devices)', function () {
  this.timeout(120_000);
  useSystemDisk();
  let h: Harness;
  beforeEach(() => void (h = harness()));
  afterEach(() => h.stop());

  for (const isDirectory of [false, true]) {
    it(`is measured, and becomes only a waiting claim's volume, ${isDirectory ? 'as a directory' : 'on btrfs'}`, async () => {
      await disk(1_600);
      const pool = newPool();
      const caches = { claims: h.informers.of(PERSISTENTVOLUMECLAIMS), volumes: h.informers.of(PERSISTENTVOLUMES) };
      const events = createEventRecorder(h, { component: 'kubelet', host: 'h1' });
      const poolDisk = new PoolTrashDisk(systemCommand, pool);
      const keeper = new TrashKeeper({ ...h, ...caches, events, disk: poolDisk }, 'h1', DAY_MS);
      const staged = new StagedVolumes({ ...h, ...caches, pool, keeper, node: 'h1' });
      const fileIn = async (volume: string) => join((await pool.find(volume)) ?? assert.fail(volume), 'rows');
      const shape = { bytes: 700 * MIB, isDirectory };
      await pool.create('old', shape.bytes, isDirectory);
      await pool.makeRoom(600 * MIB);
      take(await fileIn('old'), 500 * MIB);
      const fits = [];
      for (const bytes of [100 * MIB, 850 * MIB, 1_200 * MIB, 1_600 * MIB])
        fits.push(fitOf(bytes, await staged.room(bytes, isDirectory, ['old'])));
      // A pool file stops growing about where the trash begins to erase.
      assert.deepEqual(fits, ['both', isDirectory ? 'briefly' : 'instead', 'instead', 'never']);

      const fill = async (volume: string) => writeFile(await fileIn(volume), 'new');
      const broken = (volume: string) => fill(volume).then(() => Promise.reject(new Error('damaged')));
      await assert.rejects(staged.build('staged-a-0', shape, broken), /damaged/);
      assert.deepEqual(await poolDisk.volumes(), ['old']);
      await assert.rejects(staged.discard('old'), /not the name of staged data/);
      await staged.build('staged-a-0', shape, fill);

      h.client.seed(STORAGECLASSES, { metadata: { name: 'own' }, provisioner: SKEIN_DRIVER });
      const { metadata } = h.client.seed(PERSISTENTVOLUMECLAIMS, {
        metadata: { namespace: 'shop', name: 'data', annotations: { [ANNOTATION.selectedNode]: 'h1' } },
        spec: {
          storageClassName: 'own',
          resources: { requests: { storage: '700Mi' } },
          dataSourceRef: { apiGroup: 'backup.skein.dev', kind: 'BackupRestore', name: 'a' },
        },
      });
      await h.run({ name: 'caches', start: () => Promise.resolve(), stop: () => Promise.resolve() });
      await h.clock.advance(100);
      const volume = `pvc-${metadata.uid}`;
      await assert.rejects(staged.swap('staged-a-0', 'pvc-other'), /no claim waits/);
      assert.equal(await staged.swap('staged-b-0', volume), false);
      for (const _ of ['first', 'repeated']) assert.ok(await staged.swap('staged-a-0', volume));
      assert.deepEqual([await readFile(await fileIn(volume), 'utf8'), await staged.has('staged-a-0')], ['new', false]);
    });
  }
});
