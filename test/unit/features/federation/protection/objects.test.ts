import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import type { KubeObject } from '../../../../../src/api/object.js';
import { PERSISTENTVOLUMECLAIMS, PODS, SECRETS } from '../../../../../src/api/resource.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { parseReport } from '../../../../../src/features/federation/protection/messages.js';
import {
  bundleOf,
  loadBundle,
  saveBundle,
  unpack,
} from '../../../../../src/features/federation/protection/objects/bundle.js';
import {
  applyOverrides,
  revertOverrides,
} from '../../../../../src/features/federation/protection/objects/overrides.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';
import { sweep } from '../../../../../src/features/federation/protection/objects/sweep.js';

describe('the overrides of a standby', () => {
  const overrides = { replicas: { 'statefulset/db': 1 }, storageClasses: { fast: 'slow' } };
  const set = (replicas: number, ...classes: string[]) => ({
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'db' },
    spec: { replicas, volumeClaimTemplates: classes.map((storageClassName) => ({ spec: { storageClassName } })) },
  });

  it('are undone also where a value was the same as an override before', () => {
    const object = set(3, 'slow', 'fast', 'constructor');
    applyOverrides(object, overrides);
    assert.deepEqual(object.spec, set(1, 'slow', 'slow', 'constructor').spec);
    revertOverrides(object, overrides);
    assert.deepEqual(object, set(3, 'slow', 'fast', 'constructor'));
  });

  it('are undone after the setting was removed, but a change made in the standby is kept', () => {
    const object = set(3, 'fast');
    applyOverrides(object, overrides);
    object.spec.replicas = 5;
    revertOverrides(object, {});
    assert.deepEqual(object, set(5, 'fast'));
  });

  it('are undone in an object that was created in the standby, whatever its annotation says', () => {
    const metadata = { name: 'data-db-1', annotations: { 'federation.skein.dev/overridden': '[null, 7, [' } };
    const claim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: { storageClassName: 'slow' } };
    revertOverrides(claim, overrides);
    assert.deepEqual([claim.metadata, claim.spec], [{ name: 'data-db-1' }, { storageClassName: 'fast' }]);
  });
});

describe('the bundle of a namespace', () => {
  const secret = (bytes: number) =>
    ({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { name: 'large' },
      data: { key: Buffer.from(seededRandom(1).bytes(bytes)).toString('base64') },
    }) as KubeObject;
  const sent = (text: string | Buffer) =>
    unpack([gzipSync(text).toString('base64')], createHash('sha256').update(text).digest('hex'));

  it('is stored in several Secrets, beside the previous one, and leaves no part of an older one', async () => {
    const client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    const [large, small] = [bundleOf([secret(700_000)]), bundleOf([secret(10)])];
    const first = await saveBundle(client, 'shop', large, undefined);
    const second = await saveBundle(client, 'shop', small, first);
    assert.equal(first.parts, 2);
    assert.deepEqual((await loadBundle(client, 'shop', first)).objects, large.objects);
    await saveBundle(client, 'shop', small, second);
    const { items } = await client.list(SECRETS);
    assert.deepEqual(items.map(({ metadata }) => metadata.name ?? '').sort(), [
      'protection-shop.a.0',
      'protection-shop.b.0',
    ]);
  });

  it('is refused when it is altered, malformed or unpacks to too much', () => {
    assert.throws(() => unpack(bundleOf([secret(10)]).parts(), 'another'), /digest/);
    assert.throws(() => sent('{"items":[{"kind":"Pod"}]}'), /malformed/);
    assert.throws(() => sent(Buffer.alloc(17 * 2 ** 20)), { code: 'ERR_BUFFER_TOO_LARGE' });
  });
});

describe('a report of the other cluster', () => {
  it('needs an epoch and a known phase', () => {
    for (const sent of [null, [], { epoch: -1, phase: 'Active' }, { epoch: 1, phase: 'Sleeping' }]) {
      assert.throws(() => parseReport(sent), { code: 400 });
    }
  });

  it('brings no control characters and no long text into a status', () => {
    assert.deepEqual(parseReport({ absent: `\u001b[2J${'x'.repeat(1_000)}` }), { absent: ` [2J${'x'.repeat(396)}` });
  });
});

describe('a former home', () => {
  it('orphans a claim that a pod owns, unless it is that of an ephemeral volume', async () => {
    const client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    for (const [name, controller] of [
      ['owner', false],
      ['ephemeral', true],
    ] as const) {
      const { metadata } = await client.create(PODS, { metadata: { namespace: 'shop', name } });
      const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name, uid: metadata.uid ?? '', controller }];
      await client.create(PERSISTENTVOLUMECLAIMS, { metadata: { namespace: 'shop', name, ownerReferences } });
    }
    await sweep(client, 'shop', []);
    const left = client.all(PODS).map(({ metadata }) => [metadata.name, metadata.finalizers]);
    assert.deepEqual(left, [['owner', ['orphan']]]);
  });
});
