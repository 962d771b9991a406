import assert from 'node:assert/strict';
import { DISABLED_GATES } from '../../../../src/api/features/gates.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { KindRegistry } from '../../../../src/api/schema/registry.js';
import { dropDisabledFields } from '../../../../src/api/strategy/disabled-fields.js';
import { prepareForCreate, prepareForUpdate } from '../../../../src/api/strategy/strategy.js';

const registry = KindRegistry.load();
const infoOf = (group: string, kind: string) => {
  const info = registry.byKind(group, 'v1', kind);
  assert.ok(info);
  return info;
};
const object = (spec: object) => structuredClone({ metadata: { name: 'a', uid: 'u' }, spec }) as unknown as KubeObject;
const created = (group: string, kind: string, spec: object) =>
  prepareForCreate(infoOf(group, kind), object(spec), { nowMs: 0, uid: 'u', nameSuffix: '' }).spec;
const updated = (group: string, kind: string, spec: object, old: object) =>
  prepareForUpdate(infoOf(group, kind), object(spec), object(old), '').spec;

const later = {
  hostUsers: false,
  hostnameOverride: 'h',
  resources: { limits: { cpu: '100m' } },
  resourceClaims: [{ name: 'gpu' }],
  securityContext: { runAsUser: 1, supplementalGroupsPolicy: 'Strict', seLinuxChangePolicy: 'Recursive' },
  containers: [
    {
      name: 'a',
      resizePolicy: [{ resourceName: 'cpu', restartPolicy: 'NotRequired' }],
      resources: { limits: { cpu: '1' }, claims: [{ name: 'gpu' }] },
      securityContext: { procMount: 'Unmasked' },
      volumeMounts: [{ name: 'image', mountPath: '/i' }],
    },
  ],
  volumes: [
    { name: 'image', image: { reference: 'busybox' } },
    { name: 'all', projected: { sources: [{ clusterTrustBundle: { path: 'ca' } }, { secret: { name: 's' } }] } },
  ],
};
const now = {
  ...later,
  volumes: [later.volumes[0], { name: 'all', projected: { sources: [{}, { secret: { name: 's' } }] } }],
};

describe('feature gates', () => {
  it('name fields that exist', () => {
    for (const name of Object.values(DISABLED_GATES).flat()) {
      const dot = name.lastIndexOf('.');
      assert.ok(registry.compiler.schemas[`io.k8s.api.${name.slice(0, dot)}`]?.properties?.[name.slice(dot + 1)], name);
    }
  });

  it('of 1.36 keep what is on by default and drop the rest', () => {
    const info = KindRegistry.load().byKind('', 'v1', 'Pod');
    assert.ok(info);
    const pod = object({ ...later, schedulingGroup: { podGroupName: 'g' } });
    dropDisabledFields(info, pod);
    assert.deepEqual(pod.spec, now);
  });
});

describe('fields of features that are off', () => {
  it('are dropped from pods and from templates', () => {
    assert.deepEqual(created('', 'Pod', later), now);
    const job = created('batch', 'CronJob', { jobTemplate: { spec: { template: { spec: later } } } });
    assert.deepEqual(job, { jobTemplate: { spec: { template: { spec: now } } } });
  });

  it('stay in objects that have them', () => {
    assert.deepEqual(updated('', 'Pod', later, later), later);
    const schedulingGroup = { podGroupName: 'g' };
    assert.deepEqual(updated('', 'Pod', { ...later, schedulingGroup }, { containers: [], schedulingGroup }), {
      ...now,
      schedulingGroup,
    });
  });

  it('are dropped from other kinds', () => {
    const strategy = (rollingUpdate: object) => ({ updateStrategy: { rollingUpdate }, template: { spec: now } });
    const set = strategy({ partition: 0, maxUnavailable: 2 });
    assert.deepEqual(created('apps', 'StatefulSet', set), strategy({ partition: 0 }));
  });

  it('are dropped from a status even where it had them', () => {
    const pod = () => ({ ...object({}), status: { phase: 'Running', nodeAllocatableResourceClaimStatuses: [{}] } });
    const next = pod();
    dropDisabledFields(infoOf('', 'Pod'), next, pod());
    assert.deepEqual(next.status, { phase: 'Running' });
  });
});

describe('the source of a claim', () => {
  const source = { kind: 'PersistentVolumeClaim', name: 'a' };

  it('is in both fields, whichever was given', () => {
    const both = { dataSource: source, dataSourceRef: source };
    assert.deepEqual(created('', 'PersistentVolumeClaim', { dataSource: source }), both);
    assert.deepEqual(created('', 'PersistentVolumeClaim', { dataSourceRef: source }), both);
    assert.deepEqual(updated('', 'PersistentVolumeClaim', { dataSource: source }, both), both);
  });

  it('is left out where the field cannot hold it', () => {
    const other = { apiGroup: 'example.org', kind: 'Populator', name: 'a' };
    assert.deepEqual(created('', 'PersistentVolumeClaim', { dataSource: other }), {});
    assert.deepEqual(created('', 'PersistentVolumeClaim', { dataSourceRef: { ...source, namespace: 'b' } }), {});
  });

  it('stays as it is in claims from before', () => {
    const old = { dataSource: source };
    assert.deepEqual(updated('', 'PersistentVolumeClaim', old, old), old);
  });
});
