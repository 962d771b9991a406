import assert from 'node:assert/strict';
import { parse } from 'yaml';
import { CONFIGMAPS } from '../../../../../src/api/resource.js';
import { setMemoryBudget } from '../../../../../src/base/memory-budget.js';
import { FORMATS, type Format } from '../../../../../src/control/apiserver/reads/formats.js';
import { ListSnapshots } from '../../../../../src/control/apiserver/reads/list-snapshots.js';
import { setUp } from '../setup.js';

const HEAD = { apiVersion: 'v1', kind: 'ConfigMapList', metadata: {} };
const encoded = (format: Format, items: object[]) => Buffer.concat([...FORMATS[format].list(HEAD, items)]);
const objects = (count: number, text = 'x'.repeat(1_000_000)) =>
  Array.from({ length: count }, (_, i) => {
    return { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: `c${i}`, namespace: 'default' }, data: { text } };
  });

describe('a list on a small machine', () => {
  afterEach(() => setMemoryBudget(Infinity));

  it('has the same protobuf', () => {
    const whole = encoded('protobuf', objects(6));
    setMemoryBudget(0);
    assert.ok(encoded('protobuf', objects(6)).equals(whole));
  });

  it('is YAML when it is sent item by item', () => {
    for (const items of [[], objects(3, 'a\nitems:\n\n')])
      assert.deepEqual(parse(encoded('yaml', items).toString()), JSON.parse(encoded('json', items).toString()));
  });

  it('keeps its snapshot until that holds too many deleted objects', async () => {
    setMemoryBudget(0);
    const { client, store, clock } = await setUp();
    for (const object of objects(10)) await client.create(CONFIGMAPS, object);
    const snapshots = new ListSnapshots({ store, clock }, { snapshots: 1, snapshotTtlMs: 1_000 });
    snapshots.remember('key', store.list(CONFIGMAPS), CONFIGMAPS, undefined);
    for (let i = 0; i < 10; i++) {
      await client.delete(CONFIGMAPS, 'default', `c${i}`);
      assert.equal(snapshots.get('key') !== undefined, i < 8);
    }
  });
});
