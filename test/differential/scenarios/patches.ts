/** JSON, merge and strategic merge patches. */
import { json } from '../documents.js';
import { labels } from '../seeds/parts.js';
import { createNamespace } from '../server.js';
import { contentType, JSONP, MERGE, SMP, core, rich, inSpec, inC, type Scenario } from './scenario.js';

export const patches: Scenario = async (server, step) => {
  await createNamespace(server, 'patches');
  const url = core('patches', 'podtemplates');
  const one = url + '/t?dryRun=All';
  const c = '/template/spec/containers';
  await step('create', 'POST', url, rich);
  for (const p of [
    [],
    {},
    'x',
    [{ op: 'add', path: c + '/-', value: { name: 'e', image: 'i' } }],
    [{ op: 'add', path: c + '/9', value: {} }],
    [{ op: 'remove', path: c + '/-1' }],
    [{ op: 'remove', path: c + '/01' }],
    [{ op: 'remove', path: '/nothing' }],
    [{ op: 'replace', path: '/metadata/annotations', value: labels }],
    [{ op: 'replace', path: '/metadata/labels/z', value: 'z' }],
    [{ op: 'add', path: '/metadata/annotations/a', value: 'b' }],
    [{ op: 'add', path: '/metadata/labels/x.y~1z', value: 'b' }],
    [{ op: 'add', path: '/metadata/labels/n', value: null }],
    [{ op: 'add', path: '/metadata/labels/n' }],
    [{ op: 'add', path: '/metadata/labels/n', value: 1 }],
    [{ op: 'test', path: '/metadata/name', value: 'u' }],
    [{ op: 'test', path: '/metadata/annotations', value: null }],
    [{ op: 'test', path: '/metadata/annotations/a', value: null }],
    [{ op: 'move', from: c + '/0', path: c + '/1' }],
    [{ op: 'copy', from: '/metadata/labels', path: '/metadata/annotations' }],
    [{ op: 'copy', from: '/nothing', path: '/metadata/annotations' }],
    [{ op: 'x', path: '/a' }],
    [{ op: 'add', path: 'metadata', value: {} }],
    [{ op: 'add', path: '/unknown', value: 1 }],
    [{ op: 'replace', path: '', value: rich }],
    [{ op: 'replace', path: '/metadata/name', value: 'u' }],
    [{ op: 'replace', path: '/kind', value: 'Pod' }],
    [{ op: 'remove', path: '/kind' }],
    [{ op: 'replace', path: '/metadata/resourceVersion', value: '1' }],
    [{ op: 'remove', path: '/metadata/resourceVersion' }],
    [{ op: 'replace', path: '/metadata/uid', value: 'u' }],
  ])
    await step('json ' + json(p), 'PATCH', one, p, JSONP);
  const common = [
    {},
    [],
    'null',
    '{',
    { metadata: null },
    { metadata: { labels: null } },
    { metadata: { labels: { a: null, z: null } } },
    { metadata: { labels: { a: 1 } } },
    { metadata: { namespace: 'other' } },
    { metadata: { uid: 'u' } },
    { metadata: { resourceVersion: 'x' } },
    { metadata: { resourceVersion: null } },
    { metadata: { managedFields: [{}] } },
    { metadata: { managedFields: [] } },
    { metadata: { finalizers: ['example.com/c'] } },
    { unknown: 1 },
    { apiVersion: 'v2' },
    inC({ image: 'j' }),
    inSpec({ tolerations: [] }),
    '{"metadata":{"labels":{"x":"1","x":"2"}}}',
  ];
  for (const p of common) await step('merge ' + json(p), 'PATCH', one, p, MERGE);
  for (const p of [
    ...common,
    inC({ $patch: 'delete' }),
    inC({ $patch: 'replace', image: 'j' }),
    inC({ $patch: 'x' }),
    inC({ $patch: 'merge' }),
    inSpec({ containers: [{ $patch: 'replace' }, { name: 'z', image: 'j' }] }),
    inSpec({ containers: [{ image: 'j' }] }),
    inSpec({ containers: [{ name: 'z', image: 'j' }] }),
    inSpec({ containers: [{ name: 'd' }, { name: 'z', image: 'j' }, { name: 'c' }] }),
    inSpec({ containers: [] }),
    inSpec({ containers: [null] }),
    inSpec({ '$setElementOrder/containers': [{ name: 'd' }, { name: 'c' }] }),
    inSpec({ '$setElementOrder/containers': [{ name: 'd' }], containers: [{ name: 'c', image: 'j' }] }),
    inC({ env: [{ name: 'A', value: null, valueFrom: { fieldRef: { fieldPath: 'metadata.name' } } }] }),
    inC({
      env: [
        { name: 'Z', value: '1' },
        { name: 'Z', value: '2' },
      ],
    }),
    inC({ env: [{ name: 'Z', $patch: 'delete' }] }),
    inC({ env: null }),
    inC({ ports: [{ containerPort: 53, name: 'n' }] }),
    inC({ ports: [{ containerPort: 53, $patch: 'delete' }] }),
    inC({ args: ['3'] }),
    inC({ '$deleteFromPrimitiveList/args': ['1'] }),
    inC({ volumeMounts: [{ mountPath: '/x', $patch: 'delete' }] }),
    inSpec({ volumes: [{ name: 'v', $retainKeys: ['name', 'secret'], secret: { secretName: 's' } }] }),
    inSpec({ volumes: [{ name: 'v', $retainKeys: ['name'], secret: { secretName: 's' } }] }),
    inSpec({ volumes: [{ name: 'v', secret: { secretName: 's' } }] }),
    { metadata: { '$deleteFromPrimitiveList/finalizers': ['example.com/a'] } },
    { metadata: { '$setElementOrder/finalizers': ['example.com/b', 'example.com/a'] } },
    { metadata: { labels: { $patch: 'replace', z: 'z' } } },
    { metadata: { labels: { $patch: 'delete' } } },
    { metadata: { annotations: { $patch: 'replace', z: 'z' } } },
    inSpec({ affinity: { nodeAffinity: null } }),
  ])
    await step('strategic ' + json(p), 'PATCH', one, p, SMP);
  for (const t of [
    'application/json',
    'text/plain',
    'application/merge-patch+json; charset=utf-8',
    'application/apply-patch+cbor',
  ])
    await step(t, 'PATCH', one, {}, contentType(t));
  for (const o of [
    'force=true',
    'fieldValidation=x',
    'fieldValidation=Strict',
    'fieldValidation=Ignore',
    'fieldManager=' + 'm'.repeat(129),
    'fieldManager=%01',
    'dryRun=x',
  ])
    await step(o, 'PATCH', one + '&' + o, { unknown: 1 }, MERGE);
};
