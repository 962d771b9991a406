import assert from 'node:assert/strict';
import { LEASES } from '../../../src/api/resource.js';
import { isTorn } from '../../../src/api/storage/lease-notes.js';
import { seededRandom } from '../../../src/base/random.js';
import { objects } from '../../../src/migrations/0002-volume-lease-notes.js';
import { migrateObjects, readObjects } from '../../../src/migrations/objects.js';
import { instanceOf, isQuiet, isUnfenced, planAcquisition } from '../../../src/volumes/replicated/lease-plan.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { SimClock } from '../../simulator/sim-clock.js';

const [NOW, BEFORE] = ['2026-01-02T00:00:00.000000Z', '2026-01-01T00:00:00.000000Z'];

describe("the migration of the notes in volumes' Leases", () => {
  let client: MemoryClient;
  beforeEach(() => void (client = new MemoryClient({ clock: new SimClock(), random: seededRandom(1) })));

  function seed(volume: string, holderIdentity: string, notes: Record<string, string>): void {
    const all = Object.entries(notes).map(([name, text]) => [`volumes.skein.dev/${name}`, text] as const);
    client.seed(LEASES, {
      metadata: { namespace: 'kube-system', name: `volume-${volume}`, annotations: Object.fromEntries(all) },
      spec: { holderIdentity, renewTime: NOW },
    });
  }
  const lease = (volume: string) => client.get(LEASES, 'kube-system', `volume-${volume}`);
  const timed = (time: string) => ({ instance: `boot ${time}`, unfenced: '', quiet: `${time} 1.1` });

  it('removes those of another renewal, and only those', async () => {
    seed('stale', 'a', timed(BEFORE));
    seed('valid', 'a', timed(NOW));
    seed('migrated', 'a', { instance: 'boot', unfenced: 'true', quiet: 'true' });
    assert.deepEqual([await migrateObjects(client, objects), await migrateObjects(client, objects)], [1, 0]);
    const stale = await lease('stale');
    assert.deepEqual([instanceOf(stale), isUnfenced(stale), isQuiet(stale)], [undefined, false, false]);
  });

  it('keeps copies from taking single volumes of a pod, although it is stopped after each write', async () => {
    for (const [one, other] of [
      ['data', 'wal'],
      ['wal', 'data'],
    ] as const) {
      seed(one, 'a', { group: other });
      seed(`released-${one}`, '', { group: `released-${other}`, 'last-holder': 'a', 'final-snapshot': '1.1' });
      seed(`linked-${one}`, 'a', { group: `linked-${other}`, links: `${NOW} linked-${other}` });
    }
    for (const left of [2, 1, 0]) {
      const changes = objects.plan(await readObjects(client, objects));
      assert.equal(changes.length, left);
      if (changes[0]) await client.update(changes[0].resource, changes[0].object);
    }
    assert.deepEqual(
      client
        .all(LEASES)
        .filter(isTorn)
        .map(({ metadata }) => metadata.name)
        .sort(),
      ['volume-data', 'volume-wal'],
    );
    const copy = { node: 'b', hasVolume: false, snapshots: [{ term: 0, count: 1 }], mayLoseWrites: true };
    assert.equal(planAcquisition(await lease('wal'), copy, Infinity).type, 'wait');
    assert.equal(planAcquisition(await lease('wal'), { ...copy, node: 'a', hasVolume: true }, Infinity).type, 'held');
    assert.deepEqual(objects.obstacles?.(await readObjects(client, objects)), []);
  });

  it('names a failover that has taken only some volumes of a pod', async () => {
    seed('data', 'b', { group: 'wal', followers: 'wal' });
    seed('wal', 'a', { group: 'data' });
    const found = objects.obstacles?.(await readObjects(client, objects));
    assert.match(found?.join() ?? '', /^volume wal has yet to follow volume data to node b/);
  });
});
