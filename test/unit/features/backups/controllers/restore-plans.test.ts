import assert from 'node:assert/strict';
import { isContext, NewMachines } from '../../../../../src/admin/offline/new-machines.js';
import type { Manifest } from '../../../../../src/api/backups/catalog.js';
import type { StoredObject } from '../../../../../src/api/backups/contents.js';
import { ANNOTATION, SKEIN_DRIVER } from '../../../../../src/api/storage/claims.js';
import {
  planRestoredClaim,
  type ClaimSurroundings,
} from '../../../../../src/features/backups/controllers/claim-plan.js';
import { planNamespace } from '../../../../../src/api/backups/namespace-plan.js';
import type { Json } from '../../../../e2e/harness/api.js';

const part = { snapshot: 'abcdef12', file: 'f', bytes: 1, sha256: 's' };
const controlled = { ownerReferences: [{ apiVersion: 'v1', kind: 'Any', name: 'o', uid: 'o', controller: true }] };

function stored(kind: string, name: string, rest: Json = {}, metadata: Json = {}): StoredObject {
  const [group = '', resource = ''] = kind.split('/');
  return {
    group,
    resource,
    object: { apiVersion: 'v1', metadata: { namespace: 'shop', name, uid: name, ...metadata }, ...rest },
  };
}

const claim = (name: string, driver = SKEIN_DRIVER, annotations = {}) => [
  stored(
    '/persistentvolumeclaims',
    name,
    { spec: { volumeName: `pv-${name}` } },
    { annotations: { [ANNOTATION.bindCompleted]: 'yes', [ANNOTATION.selectedNode]: 'old', ...annotations } },
  ),
  stored(
    '/persistentvolumes',
    `pv-${name}`,
    { spec: { claimRef: { namespace: 'shop', name }, csi: { driver } } },
    { namespace: undefined },
  ),
];
const CLAIMS = [
  ...claim('saved'),
  ...claim('failed'),
  ...claim('nas', 'nfs.example'),
  ...claim('cache', SKEIN_DRIVER, { 'backup.skein.dev/skip': 'true' }),
];
const manifest = { volumes: [{ namespace: 'shop', claim: 'saved', node: 'old', ...part }] } as unknown as Manifest;

describe('the restore of a namespace', () => {
  const plan = (objects: StoredObject[], more = {}) =>
    planNamespace(objects, manifest, 'r', { namespace: 'shop', toNamespace: 'copy', ...more });
  const restored = (one: StoredObject, more = {}): Json => plan([one], more).objects[0]?.object;

  it('creates claims before workloads, and none whose data the backup lacks', () => {
    const { objects, warnings } = plan([stored('apps/statefulsets', 'db'), ...CLAIMS]);
    assert.deepEqual(
      objects.map(({ object }: Json) => [
        object.metadata.namespace,
        object.metadata.name,
        object.spec?.dataSourceRef?.name,
        object.spec?.volumeName,
      ]),
      [
        ['copy', 'saved', 'r', undefined],
        ['copy', 'cache', undefined, undefined],
        ['copy', 'db', undefined, undefined],
      ],
    );
    assert.deepEqual(
      warnings.map((text) => text.split(' ')[1]),
      ['failed', 'nas'],
    );
  });

  it("leaves out what controllers make, finished Jobs and other namespaces, but not an operator's Secret", () => {
    const { objects } = plan([
      stored('/pods', 'made', {}, controlled),
      stored('apps/replicasets', 'made', {}, controlled),
      stored('/events', 'event'),
      stored('batch/jobs', 'done', { status: { conditions: [{ type: 'Complete', status: 'True' }] } }),
      stored('/secrets', 'foreign', {}, { namespace: 'other' }),
      stored('/secrets', 'password', {}, controlled),
    ]);
    assert.deepEqual(
      objects.map(({ object, owners }) => [object.metadata, owners]),
      [[{ namespace: 'copy', name: 'password' }, controlled.ownerReferences]],
    );
  });

  it('gives a claim the size that it had, not that of an expansion that failed', () => {
    const [{ object, ...kind } = assert.fail(), volume = assert.fail()] = claim('saved');
    const sizeOf = (storage: string) => {
      const spec = { ...(object.spec as object), resources: { requests: { storage } } };
      const grown = { ...kind, object: { ...object, spec, status: { capacity: { storage: '1Gi' } } } };
      return (plan([grown, volume]).objects[0] as Json).object.spec.resources.requests.storage;
    };
    assert.deepEqual(['1Ei', '1024Mi'].map(sizeOf), ['1Gi', '1024Mi']);
  });

  it('gives a copy its own addresses, images and subjects', () => {
    const service = stored('/services', 'web', {
      spec: { clusterIP: '10.0.0.1', ports: [{ port: 80, nodePort: 30_080 }] },
    });
    assert.deepEqual(restored(service).spec, { ports: [{ port: 80 }] });
    assert.deepEqual(restored(service, { toNamespace: 'shop' }).spec, { ports: [{ port: 80, nodePort: 30_080 }] });
    assert.deepEqual(restored(stored('/services', 'db', { spec: { clusterIP: 'None' } })).spec, { clusterIP: 'None' });
    const containers = [{ image: 'skein.internal/shop/web:1' }, { image: 'skein.internal/shopping/web:1' }];
    assert.deepEqual(restored(stored('/pods', 'web', { spec: { nodeName: 'old', containers } })).spec, {
      containers: [{ image: 'skein.internal/copy/web:1' }, containers[1]],
    });
    const subjects = [{ namespace: 'shop' }, { namespace: 'other' }];
    assert.deepEqual(restored(stored('rbac.authorization.k8s.io/rolebindings', 'b', { subjects })).subjects, [
      { namespace: 'copy' },
      subjects[1],
    ]);
  });
});

describe('the restore of a cluster onto new machines', () => {
  it("unbinds skein's claims, lets none start empty by mistake, and leaves other storage alone", () => {
    const machines = new NewMachines(CLAIMS.filter(isContext), manifest, 'r', () => 'new');
    const kept = CLAIMS.flatMap((one) => machines.rewrite(one) ?? []);
    assert.deepEqual(
      kept.map(({ metadata, spec }: Json) => [metadata.name, metadata.uid, spec.dataSourceRef?.name]),
      [
        ['saved', 'new', 'r'],
        ['failed', 'new', 'r'],
        ['nas', 'nas', undefined],
        ['pv-nas', 'pv-nas', undefined],
        ['cache', 'new', undefined],
      ],
    );
    assert.deepEqual(kept[0]?.metadata.annotations, {});
    assert.deepEqual(machines.claims, [{ namespace: 'shop', name: 'saved', uid: 'new', node: 'old', part }]);
    assert.deepEqual(machines.missing, ['shop/failed']);
  });
});

describe('a claim that waits for its data', () => {
  const wanted = { namespace: 'shop', name: 'data-db-1', uid: 'u', node: 'old-2', part };
  const node = (name: string, labels = {}) => ({
    metadata: { name, uid: name, resourceVersion: '1', labels },
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  });
  const selected = (name: string, uid = 'u') => ({
    metadata: { uid, annotations: { [ANNOTATION.selectedNode]: name } },
  });
  const step = (more: Json = {}) =>
    planRestoredClaim(wanted, {
      claim: { metadata: { uid: 'u' } },
      storageClass: { metadata: {}, provisioner: SKEIN_DRIVER },
      nodes: [node('a'), node('aa', { 'skein.dev/kubelet': 'worker' }), node('b')],
      pods: [],
      sets: [],
      formerNodes: ['old-1', 'old-2'],
      isSettled: true,
      ...more,
    } as ClaimSurroundings);

  it('gets it on the node that the scheduler chose, unless that is gone', () => {
    assert.deepEqual(step({ claim: selected('a') }), { type: 'load', node: 'a' });
    assert.deepEqual(step({ claim: selected('gone') }), { type: 'select', node: undefined });
  });

  it('is not replaced by another claim of its name', () => {
    assert.deepEqual(step({ claim: selected('a', 'other') }), { type: 'done' });
  });

  it('is given a peer only if no pod will decide', () => {
    assert.deepEqual(step(), { type: 'select', node: 'b' });
    assert.deepEqual(step({ nodes: [node('a'), node('old-2')] }), { type: 'select', node: 'old-2' });
    const set = (replicas: number) => ({
      metadata: { name: 'db' },
      spec: { replicas, volumeClaimTemplates: [{ metadata: { name: 'data' } }] },
    });
    assert.deepEqual(
      [step({ sets: [set(2)] }).type, step({ sets: [set(1)] }).type, step({ isSettled: false }).type],
      ['wait', 'select', 'wait'],
    );
  });
});
