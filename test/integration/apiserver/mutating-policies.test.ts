import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import type { KubeObject } from '../../../src/api/object.js';
import {
  CONFIGMAPS,
  DEPLOYMENTS,
  MUTATINGADMISSIONPOLICIES,
  MUTATINGADMISSIONPOLICYBINDINGS,
  PODS,
  SERVICEACCOUNTS,
} from '../../../src/api/resource.js';
import { deployment } from '../../unit/control/controllers/harness.js';
import { KUBECTLS, startCluster, type TestCluster } from './cluster.js';

const apply = (expression: string) => ({ patchType: 'ApplyConfiguration', applyConfiguration: { expression } });
const patch = (...operations: string[]) => ({
  patchType: 'JSONPatch',
  jsonPatch: { expression: `[${operations.map((operation) => `JSONPatch{${operation}}`).join()}]` },
});
const rule = (resource: string, group = '', version = '*') => ({
  resourceRules: [
    { apiGroups: [group], apiVersions: [version], operations: ['CREATE', 'UPDATE'], resources: [resource] },
  ],
});
const append = (text: string) => patch(`op: 'replace', path: '/data/trail', value: object.data.trail + '${text}'`);

describe('MutatingAdmissionPolicy', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  beforeEach(async () => (cluster = await startCluster()));
  afterEach(async () => cluster?.stop());

  async function policy(name: string, spec: object, binding: object = {}): Promise<void> {
    await cluster.client.create<KubeObject>(MUTATINGADMISSIONPOLICIES, {
      metadata: { name },
      spec: { matchConstraints: rule('configmaps'), reinvocationPolicy: 'Never', ...spec },
    });
    await cluster.client.create(MUTATINGADMISSIONPOLICYBINDINGS, {
      metadata: { name },
      spec: { policyName: name, ...binding },
    });
  }
  const configMap = (name: string, data: Record<string, string> = { trail: '' }) =>
    cluster.client.create(CONFIGMAPS, { metadata: { namespace: 'default', name }, data });
  const pod = (name: string) =>
    cluster.client.create(PODS, {
      metadata: { namespace: 'default', name },
      spec: { containers: [{ name: 'app', image: 'app:1' }] },
    });

  it('merges a sidecar from a parameter, which then gets defaults and the built-in mutations', async () => {
    await cluster.client.create(SERVICEACCOUNTS, { metadata: { namespace: 'default', name: 'default' } });
    await configMap('sidecar', { image: 'proxy:2' });
    await policy(
      'sidecar',
      {
        matchConstraints: rule('pods'),
        paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
        matchConditions: [{ name: 'wanted', expression: "object.metadata.name != 'plain'" }],
        variables: [{ name: 'proxy', expression: "Object.spec.containers{name: 'proxy', image: params.data.image}" }],
        mutations: [apply('Object{spec: Object.spec{containers: [variables.proxy], ?hostname: params.data.?host}}')],
      },
      { paramRef: { name: 'sidecar', parameterNotFoundAction: 'Deny' } },
    );
    const { containers = [] } = (await pod('web')).spec ?? {};
    const proxy = containers.find(({ name }) => name === 'proxy');
    assert.deepEqual(new Set(containers.map(({ image }) => image)), new Set(['app:1', 'proxy:2']));
    assert.equal(proxy?.imagePullPolicy, 'IfNotPresent');
    assert.match(proxy.volumeMounts?.[0]?.mountPath ?? '', /serviceaccount$/);
    assert.equal((await pod('plain')).spec?.containers.length, 1);
    await cluster.client.delete(CONFIGMAPS, 'default', 'sidecar');
    await assert.rejects(pod('late'), {
      code: 422,
      message: /policy 'sidecar' with binding 'sidecar' denied request: .*no params found/,
    });
    const { stdout } = await cluster.kubectl(KUBECTLS.at(-1)?.path ?? '', ['get', 'mutatingadmissionpolicies']);
    assert.match(stdout, /^NAME +MUTATIONS +PARAMKIND +AGE\nsidecar +1 +v1\/ConfigMap /);
  });

  it('applies JSON patches in order, and skips one whose test fails', async () => {
    const labels = "op: 'add', path: '/metadata/labels', value: {}";
    const label =
      "op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('example.com/by'), value: request.userInfo.username.replace(':', '-')";
    const guarded = patch("op: 'remove', path: '/metadata/labels'", "op: 'test', path: '/data/trail', value: 'other'");
    await policy('labels', { mutations: [patch(labels, label), guarded, append('x')] });
    const { metadata, data } = await configMap('a');
    assert.deepEqual([metadata.labels, data], [{ 'example.com/by': 'system-skein' }, { trail: 'x' }]);
  });

  it('runs a policy again only if it asks for it and the object changed after it', async () => {
    await policy('a', { mutations: [append('a')], reinvocationPolicy: 'IfNeeded' });
    assert.equal((await configMap('alone')).data?.['trail'], 'a');
    await policy('b', { mutations: [append('b')] });
    assert.equal((await configMap('both')).data?.['trail'], 'aba');
  });

  it('mutates once although the write is rehearsed for a webhook', async () => {
    let calls = 0;
    const server = createServer((socket) => void (calls++, socket.destroy()));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    try {
      const configurations = cluster.registry.find(
        'admissionregistration.k8s.io',
        'v1',
        'validatingwebhookconfigurations',
      );
      const webhook = {
        name: 'away.example.com',
        clientConfig: { url: `https://127.0.0.1:${(server.address() as AddressInfo).port}/` },
        rules: rule('configmaps').resourceRules,
        failurePolicy: 'Ignore',
        sideEffects: 'None',
        admissionReviewVersions: ['v1'],
      };
      const away = { metadata: { name: 'away' }, webhooks: [webhook] };
      await cluster.client.create(configurations ?? assert.fail(), away);
      await policy('a', { mutations: [append('a')] });
      assert.equal((await configMap('judged')).data?.['trail'], 'a');
      assert.ok(calls > 0);
    } finally {
      server.close();
    }
  });

  it('changes no more than the request could, and works on the scale subresource', async () => {
    const mutation =
      "Object{metadata: Object.metadata{uid: 'x'}, spec: Object.spec{replicas: 4}, status: Object.status{replicas: 9}}";
    await policy('size', { matchConstraints: rule('deployments', 'apps'), mutations: [apply(mutation)] });
    await policy('status', {
      matchConstraints: rule('deployments/status', 'apps'),
      mutations: [apply('Object{spec: Object.spec{replicas: 7}}')],
    });
    await policy('scale', {
      matchConstraints: rule('deployments/scale', 'apps'),
      mutations: [apply('Object{spec: Object.spec{replicas: object.spec.replicas * 2}}')],
    });
    const made = await cluster.client.create(DEPLOYMENTS, {
      ...deployment(1),
      metadata: { namespace: 'default', name: 'web' },
    });
    assert.deepEqual([made.spec?.replicas, made.status?.replicas, made.metadata.uid?.length], [4, undefined, 36]);
    const told = await cluster.client.updateStatus(DEPLOYMENTS, { ...made, status: { replicas: 1 } });
    assert.deepEqual([told.spec?.replicas, told.status?.replicas, told.metadata.generation], [4, 1, 1]);
    await cluster.client.patch(
      DEPLOYMENTS,
      'default',
      'web',
      'merge',
      { spec: { replicas: 3 } },
      { subresource: 'scale' },
    );
    const scaled = await cluster.client.get(DEPLOYMENTS, 'default', 'web');
    assert.deepEqual([scaled.spec?.replicas, scaled.metadata.generation], [6, 2]);
  });

  it('mutates through an equivalent version', async () => {
    const scalers = cluster.registry.find('autoscaling', 'v2', 'horizontalpodautoscalers') ?? assert.fail();
    const mutations = [apply('Object{spec: Object.spec{targetCPUUtilizationPercentage: 33}}')];
    await policy('cpu', { matchConstraints: rule('horizontalpodautoscalers', 'autoscaling', 'v1'), mutations });
    const spec = { maxReplicas: 2, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } };
    const made = await cluster.client.create<KubeObject>(scalers, {
      metadata: { namespace: 'default', name: 'web' },
      spec,
    });
    assert.match(JSON.stringify(made.spec), /"averageUtilization":33/);
  });

  const doubled = `${'cel.bind(x, [x, x], '.repeat(40)}x${')'.repeat(40)}`;
  const failures: readonly (readonly [string, object, RegExp])[] = [
    ['an error', apply('Object{data: {"a": object.data.nope}}'), /no such key: nope/],
    ['an unknown field', apply('Object{nope: 1}'), /nope/],
    ['a wrong type', patch("op: 'add', path: '/data/a', value: 1"), /cannot unmarshal number/],
    ['a wrong type name', apply('Object{metadata: Object.spec{}}'), /unexpected type name "Object.spec"/],
    ['an atomic list', apply('Object{metadata: Object.metadata{managedFields: []}}'), /may not mutate atomic/],
    ['a missing path', patch("op: 'remove', path: '/data/nope'"), /JSON Patch: there is no nope to remove/],
    ['another name', patch("op: 'replace', path: '/metadata/name', value: 'other'"), /name and the namespace/],
    [
      'a value that grows without bound',
      patch(`op: 'add', path: '/data/a', value: cel.bind(x, 1, ${doubled})`),
      /cost limit/,
    ],
  ];
  it('refuses the request, or goes on without the mutation, by the failure policy', async () => {
    await policy('wrong', { mutations: [append('-')] });
    await policy('z', { mutations: [append('z')], failurePolicy: 'Ignore' });
    for (const [i, [what, mutation, message]] of failures.entries()) {
      const set = (failurePolicy: string) =>
        cluster.client.patch(MUTATINGADMISSIONPOLICIES, '', 'wrong', 'merge', {
          spec: { failurePolicy, mutations: [mutation] },
        });
      await set('Fail');
      await assert.rejects(configMap('refused'), { code: 422, message }, what);
      await set('Ignore');
      assert.deepEqual((await configMap(`kept-${i}`)).data, { trail: 'z' }, what);
    }
  });

  it('bounds the work on a large object', async () => {
    await policy('many', { mutations: Array.from({ length: 100 }, () => append('x')) });
    assert.equal((await configMap('small')).data?.['trail']?.length, 100);
    await assert.rejects(configMap('large', { trail: '', bulk: 'a'.repeat(900_000) }), { code: 422, message: /cost/ });
  });

  it('refuses mutations that do not compile or give the wrong type', async () => {
    await assert.rejects(policy('a', { mutations: [apply('Object{')] }), { code: 422, message: /compilation failed/ });
    await assert.rejects(policy('a', { mutations: [apply('1')] }), { code: 422, message: /must evaluate to Object/ });
    await assert.rejects(policy('a', { mutations: [patch('op: 1')] }), {
      code: 422,
      message: /field 'op' is 'string'/,
    });
  });
});
