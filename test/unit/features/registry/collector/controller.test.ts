import assert from 'node:assert/strict';
import { OCI_MANIFEST } from '../../../../../src/api/registry/manifest.js';
import { recordOf, toConfigMap, type ImageRecord } from '../../../../../src/api/registry/records.js';
import { CONFIGMAPS, REPLICASETS } from '../../../../../src/api/resource.js';
import { registryImagesController } from '../../../../../src/features/registry/collector/controller.js';
import { harness, replicaSet, template, type Harness } from '../../../control/controllers/harness.js';

const DAY_MS = 86_400_000;
const repository = { namespace: 'ns', path: 'ns/web' };
const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const manifest = (digit: string, ...entries: string[]): ImageRecord => ({
  kind: 'manifest',
  repository,
  digest: digestOf(digit),
  size: 1,
  mediaType: OCI_MANIFEST,
  blobs: [],
  expires: true,
  manifests: entries.map((entry) => ({ digest: digestOf(entry), size: 1 })),
});
const tag = (name: string, digit: string): ImageRecord => ({
  kind: 'tag',
  repository,
  tag: name,
  digest: digestOf(digit),
});

describe("collection in the cluster's registry", () => {
  let h: Harness;
  const left = () =>
    h.client
      .all(CONFIGMAPS)
      .flatMap((map) => recordOf(map) ?? [])
      .map((record) => (record.kind === 'tag' ? record.tag : record.digest.slice(-1)))
      .toSorted();
  beforeEach(() => void (h = harness()));
  afterEach(() => h.stop());

  it('keeps what a workload names with the entries of its index, tagged builds for some days, and others for one', async () => {
    const records = [
      manifest('1', '2'),
      manifest('2'),
      tag('used', '1'),
      manifest('3'),
      tag('idle', '3'),
      manifest('4'),
    ];
    for (const record of records) await h.client.create(CONFIGMAPS, toConfigMap(record, 'uid'));
    await h.client.create(REPLICASETS, replicaSet(0, { template: template('skein.internal/ns/web:used') }));
    await h.run(registryImagesController(h, 2));
    await h.clock.advance(1.5 * DAY_MS);
    assert.deepEqual(left(), ['1', '2', '3', 'idle', 'used']);
    await h.clock.advance(DAY_MS);
    assert.deepEqual(left(), ['1', '2', 'used']);
    await h.client.delete(REPLICASETS, 'ns', 'web');
    await h.clock.advance(3.5 * DAY_MS);
    assert.deepEqual(left(), []);
  });

  it("keeps a build that is named by a peer's address, and for ever what people have pushed", async () => {
    const pushed = (digit: string) =>
      toConfigMap({ ...manifest(digit), expires: undefined } as unknown as ImageRecord, 'uid');
    for (const record of [manifest('1'), tag('used', '1'), tag('chart', '2')])
      await h.client.create(CONFIGMAPS, toConfigMap(record, 'uid'));
    for (const digit of ['2', '3']) await h.client.create(CONFIGMAPS, pushed(digit));
    await h.client.create(REPLICASETS, replicaSet(0, { template: template('192.0.2.1:6443/ns/web:used') }));
    await h.run(registryImagesController(h, 2));
    await h.clock.advance(3 * DAY_MS);
    assert.deepEqual(left(), ['1', '2', '3', 'chart', 'used']);
    await h.client.delete(REPLICASETS, 'ns', 'web');
    await h.clock.advance(6 * DAY_MS);
    assert.deepEqual(left(), ['2', '3', 'chart']);
  });
});
