/** Request bodies, methods and options of deletion. */
import { json } from '../documents.js';
import { labels, rbac } from '../seeds/parts.js';
import { createNamespace } from '../server.js';
import { contentType, core, cm, type Scenario } from './scenario.js';

export const bodies: Scenario = async (server, step) => {
  await createNamespace(server, 'bodies');
  const url = core('bodies', 'configmaps');
  const mine = url + '?labelSelector=n&';
  const dry = url + '?dryRun=All';
  await server.send('POST', url, cm('c1', { metadata: { labels: { n: '1' } } }));
  for (const body of [
    '',
    '{',
    '[]',
    'null',
    '{}',
    json(cm('x')) + 'x',
    '\ufeff' + json(cm('x')),
    { metadata: { name: 'x' } },
    cm('c1'),
    cm('x', { kind: 'Secret' }),
    cm('x', { kind: 'configmap' }),
    cm('x', { apiVersion: 'v2' }),
    cm('x', { Data: labels }),
    cm('x', { data: { a: 1 } }),
    cm('x', { data: [] }),
    cm('x', { immutable: 'true' }),
    cm('x', { metadata: { namespace: 'other' } }),
    cm('x', { metadata: { resourceVersion: '1' } }),
    cm('x', { metadata: { resourceVersion: '0' } }),
    cm('x', { metadata: { creationTimestamp: '' } }),
    cm('x', { data: { a: 'x'.repeat(1048577) } }),
    '{"metadata":{"name":"x"},"data":{"a":"1"},"data":{"b":"2"}}',
    '{"metadata":{"name":"x","generation":1.0}}',
    '{"metadata":{"name":"x"},"data":{"a":"\\ud800","__proto__":"p","constructor":"c"}}',
  ])
    for (const v of ['', '&fieldValidation=Strict'])
      await step(`body ${json(body).slice(0, 200)}${v}`, 'POST', dry + v, body);
  for (const text of [
    'data: {a: yes}',
    'data: {a: 2001-01-01}',
    'data: {1: a, true: b, 1.5: c}',
    'data: {y: a, n: b}',
    'data: {a: 0o7}',
    'data: {a: 1_000}',
    'data: {a: 1:30}',
    'data: {a: ~}',
    'immutable: on',
    'data: {a: &x b, c: *x}',
    'data: {<<: {a: b}, c: d}',
    'data: {a: !!binary eA==}',
    'data: {a: b, a: c}',
    '---\ndata: {a: b}',
    'data:\n\ta: b',
  ])
    await step('yaml ' + text, 'POST', dry, 'metadata: {name: x}\n' + text, contentType('application/yaml'));
  for (const t of ['text/plain', 'application/x-www-form-urlencoded', '', 'application/JSON'])
    await step('type ' + t, 'POST', dry, cm('x'), contentType(t));
  for (const [m, at, b] of [
    ['PUT', url + '/none', cm('none')],
    ['PUT', url + '/c1', cm('c2')],
    ['PUT', url, cm('c1')],
    ['POST', url + '/c1', cm('c1')],
    ['PATCH', url, {}],
    ['POST', '/api/v1/configmaps', cm('x')],
    ['POST', core('none', 'configmaps'), cm('x')],
    ['GET', url + '/c1/'],
    ['GET', url + '/c1/status'],
    ['GET', url + '/a%25b'],
    ['GET', '/api/v1/configmaps/c1'],
    ['GET', core('bodies', 'nodes')],
    ['GET', '/api/v2'],
    ['GET', '/apis/none/v1'],
    ['GET', '/apis/apps/v1/none'],
    ['GET', '/apis/apps'],
    ['GET', '/api/v1/watch/namespaces/bodies/configmaps/c1?timeoutSeconds=1'],
    ['DELETE', url + '/none'],
    ['DELETE', '/api/v1/namespaces?dryRun=All'],
    ['DELETE', '/api/v1/namespaces/default?dryRun=All'],
    ['DELETE', mine + 'dryRun=All'],
    ['HEAD', url + '/c1'],
    ['OPTIONS', url],
    ['GET', '/livez/ping'],
    ['GET', '/healthz/etcd'],
    ['GET', '/readyz?exclude=etcd'],
    ['PUT', core('bodies', 'endpoints/none'), { metadata: { name: 'none' } }],
    ['PUT', core('bodies', 'services/none'), { metadata: { name: 'none' }, spec: { clusterIP: 'None' } }],
    ['PUT', '/apis/coordination.k8s.io/v1/namespaces/bodies/leases/none', { metadata: { name: 'none' } }],
    [
      'PUT',
      '/apis/coordination.k8s.io/v1/namespaces/bodies/leases/none',
      { metadata: { name: 'none' }, spec: { holderIdentity: 'h' } },
    ],
    ['PUT', `/apis/${rbac}/v1/namespaces/bodies/roles/none`, { metadata: { name: 'none' } }],
  ] as const)
    await step(`${m} ${at}`, m, at, b);
  for (const o of [
    {},
    { preconditions: { uid: 'u' } },
    { preconditions: { resourceVersion: '1' } },
    { propagationPolicy: 'x' },
    { propagationPolicy: 'Foreground' },
    { propagationPolicy: 'Orphan' },
    { orphanDependents: true },
    { orphanDependents: false },
    { orphanDependents: true, propagationPolicy: 'Orphan' },
    { gracePeriodSeconds: -1 },
    { kind: 'ConfigMap', apiVersion: 'v1' },
  ])
    await step('delete ' + json(o), 'DELETE', url + '/c1', { dryRun: ['All'], ...o });
};
