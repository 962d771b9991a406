/** Server-side apply. */
import { json, merge, type Doc } from '../documents.js';
import { labels, plain, condition, template } from '../seeds/parts.js';
import { createNamespace } from '../server.js';
import { SMP, APPLY, core, apps, cm, rich, inSpec, inC, type Scenario } from './scenario.js';

export const apply: Scenario = async (server, step) => {
  await createNamespace(server, 'apply');
  const head = { apiVersion: 'v1', kind: 'PodTemplate', metadata: { name: 't' } };
  const url = core('apply', 'podtemplates/t');
  const mine = merge(rich, { metadata: { finalizers: undefined } });
  const send = (manager: string, body: Doc | string, more = '&dryRun=All', at = url) =>
    step(
      `${manager}${more} ${json(body)}`,
      'PATCH',
      `${at}?fieldManager=${manager}${more}`,
      typeof body === 'string' ? body : merge(head, body),
      APPLY,
    );
  await send('a', mine, '');
  for (const p of [
    {},
    inC({ image: 'i:1' }),
    inC({ image: 'j' }),
    inC({ args: ['1'] }),
    inC({ image: null }),
    inC({ env: [{ name: 'Z' }, { name: 'B' }] }),
    inC({ env: [{ name: 'Z' }, { name: 'Z' }] }),
    inC({ env: [] }),
    inC({ ports: [{ containerPort: 53, name: 'n' }] }),
    inC({ ports: [{ name: 'n' }] }),
    inC({ imagePullPolicy: 'Never' }),
    inC({ resources: { limits: { cpu: 1, memory: '1024Mi' } } }),
    inC({ resources: { limits: { cpu: 0.5 } } }),
    inC({ resources: {} }),
    inC({ resources: null }),
    inC({ unknown: 1 }),
    inC({ image: 1 }),
    inSpec({ tolerations: [] }),
    inSpec({ containers: [{ name: 'd' }, { name: 'c' }] }),
    inSpec({ nodeSelector: {} }),
    { metadata: { labels: null } },
    { metadata: { labels: { a: null } } },
    { metadata: { labels: { z: null } } },
    { metadata: { labels: { a: 'c' } }, ...inC({ image: 'j' }) },
    { metadata: { creationTimestamp: null } },
    { metadata: { managedFields: [{ manager: 'x' }] } },
    { metadata: { managedFields: [] } },
    { metadata: { uid: 'u' } },
    { metadata: { resourceVersion: '1' } },
    { metadata: { name: undefined } },
    { metadata: { name: 'u' } },
    { kind: undefined },
    { apiVersion: undefined },
    { apiVersion: 'apps/v1' },
    { kind: 'Pod' },
  ]) {
    await send('b', p);
    await send('b', p, '&dryRun=All&force=true');
    await send('a', merge(inC({ image: 'i:1' }), p));
  }
  await send('', {});
  await send('b', 'apiVersion: v1\nkind: PodTemplate\nmetadata:\n  name: t\n  labels: {y: yes}\n');
  await send('b', 'apiVersion: v1\nkind: PodTemplate\nmetadata:\n  name: t\n  name: t\n');
  await step('an update takes a field', 'PATCH', url + '?fieldManager=u', inC({ image: 'j' }), SMP);
  await send('a', mine, '');
  await send('a', mine, '&force=true');
  await send('b', inC({ image: 'i:1' }), '');
  await send('a', {}, '');
  const deployment = { apiVersion: 'apps/v1', kind: 'Deployment', spec: { replicas: 0, selector: plain, template } };
  const d = apps('apply', 'deployments/t');
  const scale = { apiVersion: 'autoscaling/v1', kind: 'Scale', spec: { replicas: 1 } };
  await send('a', { ...deployment, status: { replicas: 3 } }, '', d);
  await send('b', scale, '', d + '/scale');
  await send('b', scale, '&force=true', d + '/scale');
  await send('a', deployment, '', d);
  await send('s', { ...deployment, status: { conditions: [condition] } }, '&dryRun=All', d + '/status');
  await send('a', merge(deployment, { spec: { replicas: 1, strategy: { type: 'Recreate' } } }), '&dryRun=All', d);
  await send('s', { ...deployment, metadata: { name: 'none' } }, '', apps('apply', 'deployments/none/status'));
  await send('a', { apiVersion: 'v1', kind: 'Secret', stringData: labels }, '', core('apply', 'secrets/t'));
  await send('a', { apiVersion: 'v1', kind: 'Secret', stringData: { c: 'd' } }, '', core('apply', 'secrets/t'));
  for (const s of [
    { type: 'NodePort' },
    { type: 'NodePort', selector: labels },
    { type: 'ClusterIP' },
    { type: 'ExternalName', externalName: 'h.example' },
    {},
  ])
    await send(
      'a',
      { apiVersion: 'v1', kind: 'Service', spec: { ports: [{ port: 80 }], ...s } },
      '',
      core('apply', 'services/t'),
    );
  const last = cm('t', { data: labels });
  await step(
    'client-side',
    'POST',
    core('apply', 'configmaps?fieldManager=kubectl-client-side-apply'),
    merge(last, { metadata: { annotations: { 'kubectl.kubernetes.io/last-applied-configuration': json(last) } } }),
  );
  await send('kubectl', cm('t', { data: { a: 'c' } }), '', core('apply', 'configmaps/t'));
};
