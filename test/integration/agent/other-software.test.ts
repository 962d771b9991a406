/** What manifests and charts for other distributions assume, on a real agent. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Api, Json } from '../../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';

const until = waiter(60_000);
const CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
const CLASSES = '/apis/storage.k8s.io/v1/storageclasses';
const ADMISSION = '/apis/admissionregistration.k8s.io/v1';
const GATEWAY = 'gateway.networking.k8s.io';
const CORE = '/api/v1/namespaces/default';

describe('software that was written for other clusters', function () {
  this.timeout(120_000);
  let home: string;
  let agents: LocalAgent[] = [];
  let api: Api;

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'skein-other-'));
    agents = await localAgents(1, home);
    await startTogether(MAIN, agents);
    api = await agents[0]!.open();
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(home, { recursive: true, force: true });
  });

  const apply = (path: string, object: Json, manager = 'helm') =>
    api.call('PATCH', `${path}/${object.metadata.name}?fieldManager=${manager}`, object, {
      type: 'application/apply-patch+yaml',
    });
  const event = (text: RegExp) =>
    until(`an Event ${text}`, async () => (await api.list(`${CORE}/events`)).find(({ message }) => text.test(message)));

  /** Another project's definition of a built-in kind. */
  async function theirs(name: string, version = 'v1', description = 'theirs') {
    const { apiVersion, kind, spec } = await until(() => api.get(`${CRDS}/${name}`));
    const openAPIV3Schema = { type: 'object', description, 'x-kubernetes-preserve-unknown-fields': true };
    const versions = [{ name: version, served: true, storage: true, schema: { openAPIV3Schema } }];
    const annotations = { 'api-approved.kubernetes.io': 'https://example.com' };
    return { apiVersion, kind, metadata: { name, annotations }, spec: { ...spec, versions } };
  }

  it('applies its definitions over the built-in ones, and then owns them', async () => {
    for (const name of [`grpcroutes.${GATEWAY}`, 'volumesnapshots.snapshot.storage.k8s.io']) {
      const wanted = await theirs(name);
      assert.deepEqual((await apply(CRDS, wanted)).spec, wanted.spec);
      await assert.rejects(apply(CRDS, await theirs(name, 'v1', 'third'), 'other'), /conflict with .*helm/);
    }
  });

  it('creates a definition in place of an unused one, once', async () => {
    const wanted = await theirs(`backendtlspolicies.${GATEWAY}`, 'v1alpha3');
    await api.call('POST', CRDS, wanted);
    assert.deepEqual(await api.list(`/apis/${GATEWAY}/v1alpha3/backendtlspolicies`), []);
    await assert.rejects(api.call('POST', CRDS, wanted), /already exists/);
  });

  it('drops the stored version of a built-in definition only if it is unused', async () => {
    const { status } = await apply(CRDS, await theirs(`tlsroutes.${GATEWAY}`, 'v1alpha3'));
    assert.deepEqual(status.storedVersions, ['v1alpha3']);
    const wanted = await theirs(`httproutes.${GATEWAY}`, 'v1alpha3');
    const create = (kind: string, spec: object) =>
      api.call('POST', `/apis/${GATEWAY}/v1/namespaces/default/${kind.toLowerCase()}s`, {
        apiVersion: `${GATEWAY}/v1`,
        kind,
        metadata: { name: 'web' },
        spec,
      });
    await create('HTTPRoute', {});
    await assert.rejects(apply(CRDS, wanted), /storedVersions/);
    await assert.rejects(api.call('POST', CRDS, wanted), /already exists/);
  });

  it('finds the name of the metrics API free, and unmarks the default class', async () => {
    const path = '/apis/apiregistration.k8s.io/v1/apiservices';
    await until(() => api.get(`${path}/v1.${GATEWAY}`));
    // Helm refuses to install an object that exists.
    await assert.rejects(api.get(`${path}/v1beta1.metrics.k8s.io`), /not found/);
    const metadata = { name: 'skein-local', annotations: { 'storageclass.kubernetes.io/is-default-class': 'false' } };
    const changed = await apply(CLASSES, { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata });
    assert.deepEqual(changed.metadata.annotations, metadata.annotations);
  });

  it('is offered the class local-path, which yields to the real provisioner', async () => {
    const spec = {
      storageClassName: 'local-path',
      accessModes: ['ReadWriteOnce'],
      resources: { requests: { storage: '1Mi' } },
    };
    await api.call('POST', `${CORE}/persistentvolumeclaims`, { metadata: { name: 'data' }, spec });
    await event(/kubectl annotate storageclass skein-local skein.dev\/aliases=local-path/);
    await api.patch(`${CLASSES}/skein-local`, {
      metadata: { annotations: { 'skein.dev/aliases': 'No Name, local-path' } },
    });
    await event(/waiting for first consumer/);
    const real = {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'local-path' },
      provisioner: 'rancher.io/local-path',
    };
    assert.equal((await apply(CLASSES, real)).provisioner, real.provisioner);
    for (const name of ['local-path', 'skein-local']) {
      await assert.rejects(api.patch(`${CLASSES}/${name}`, { provisioner: 'example.com/other' }), /is invalid/);
    }
  });

  it('keeps the default class that it has installed when the built-in one comes back', async () => {
    const annotations = { 'storageclass.kubernetes.io/is-default-class': 'true' };
    await api.call('POST', CLASSES, { metadata: { name: 'theirs', annotations }, provisioner: 'example.com/theirs' });
    await api.call('DELETE', `${CLASSES}/skein-local`);
    assert.deepEqual((await until(() => api.get(`${CLASSES}/skein-local`))).metadata.annotations ?? {}, {});
  });

  it('has a policy that exempts administrators: it holds for the pods of a Deployment, and stops no upkeep', async () => {
    const resourceRules = [{ operations: ['*'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods', 'pods/*'] }];
    const validations = [
      {
        expression: "'system:masters' in request.userInfo.groups",
        messageExpression: "'not ' + request.userInfo.username",
      },
    ];
    const metadata = { name: 'only', labels: { app: 'only' } };
    await api.call('POST', `${ADMISSION}/validatingadmissionpolicies`, {
      metadata,
      spec: { matchConstraints: { resourceRules }, validations },
    });
    await api.call('POST', `${ADMISSION}/validatingadmissionpolicybindings`, {
      metadata,
      spec: { policyName: 'only', validationActions: ['Deny'] },
    });
    const template = { metadata, spec: { containers: [{ name: 'c', image: 'busybox' }] } };
    await api.call('POST', '/apis/apps/v1/namespaces/default/deployments', {
      metadata,
      spec: { selector: { matchLabels: metadata.labels }, template },
    });
    await event(/not system:serviceaccount:kube-system:replicaset-controller/);
    await api.call('POST', `${CORE}/pods`, template);
    await until(async () => (await api.get(`${CORE}/pods/only`)).status.phase === 'Running');
    await api.call('DELETE', `${CORE}/pods/only`);
    await until(async () => (await api.list(`${CORE}/pods`)).length === 0);
  });
});
