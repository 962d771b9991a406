/** Permissions that are narrower than a verb: constrained impersonation, WebSockets into pods, and the tokens of nodes. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { request, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http';
import { text } from 'node:stream/consumers';
import type { KubeObject } from '../../../src/api/object.js';
import { NODES, PODS, SERVICEACCOUNTS } from '../../../src/api/resource.js';
import type { TokenRequest } from '../../../src/api/types/authentication-v1.js';
import { startCluster, type TestCluster } from './cluster.js';

const RBAC = 'rbac.authorization.k8s.io';
const AGENT = 'system:serviceaccount:default:agent';
const IN_DEFAULT = '/api/v1/namespaces/default';

describe('constrained access', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  let pod: KubeObject;
  /** Of the account `agent`, bound to a pod on `n1`. */
  let token: string;
  let roles = 0;

  async function grant(
    user: string,
    ...rules: (readonly [verb: string, group: string, resource: string, name?: string])[]
  ) {
    const name = `role-${roles++}`;
    const create = (resource: string, object: object) =>
      cluster.client.create(cluster.registry.find(RBAC, 'v1', resource) ?? assert.fail(), {
        metadata: { name },
        ...object,
      });
    await create('clusterroles', {
      rules: rules.map(([verb, group, resource, one]) => ({
        verbs: [verb],
        apiGroups: [group],
        resources: [resource],
        resourceNames: one ? [one] : [],
      })),
    });
    await create('clusterrolebindings', {
      roleRef: { kind: 'ClusterRole', name },
      subjects: [{ kind: 'User', name: user }],
    });
  }

  /** Without a token the caller is an administrator. */
  async function send(path: string, headers: OutgoingHttpHeaders, body?: object): Promise<string> {
    const sent = request(cluster.url + path, {
      method: body ? 'POST' : 'GET',
      agent: false,
      headers: { ...headers, 'content-type': 'application/json' },
    });
    const [answer] = (await once(sent.end(body && JSON.stringify(body)), 'response')) as [IncomingMessage];
    return `${answer.statusCode} ${await text(answer)}`;
  }
  const agent = () => ({ authorization: `Bearer ${token}` });
  const agentAs = (user: string, path: string, more = {}) =>
    send(path, { ...agent(), 'impersonate-user': user, ...more });
  const boundObjectRef = () => ({ apiVersion: 'v1', kind: 'Pod', name: 'agent', uid: pod.metadata.uid });

  beforeEach(async () => {
    cluster = await startCluster();
    const metadata = { namespace: 'default', name: 'agent' };
    for (const name of ['n1', 'n2']) await cluster.client.create(NODES, { metadata: { name } });
    await cluster.client.create(SERVICEACCOUNTS, { metadata });
    const volumes = [
      { name: 'vault', projected: { sources: [{ serviceAccountToken: { path: 'token', audience: 'vault' } }] } },
    ];
    pod = await cluster.client.create(PODS, {
      metadata,
      spec: { nodeName: 'n1', serviceAccountName: 'agent', containers: [{ name: 'app', image: 'app' }], volumes },
    });
    const made = await cluster.client.createSubresource(SERVICEACCOUNTS, 'default', 'agent', 'token', {
      spec: { boundObjectRef: boundObjectRef() },
    });
    token = (made as TokenRequest).status?.token ?? '';
  });
  afterEach(() => cluster?.stop());

  it('lets one act as a user for the named requests only, and only as far as that user may', async () => {
    await grant('jane', ['list', '', 'pods'], ['list', '', 'secrets']);
    await grant(AGENT, ['impersonate:user-info', 'authentication.k8s.io', 'users', 'jane']);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/pods`), /^403 .*cannot impersonate resource/);
    await grant(
      AGENT,
      ['impersonate-on:user-info:list', '', 'pods'],
      ['impersonate-on:user-info:list', '', 'services'],
    );
    assert.match(await agentAs('jane', `${IN_DEFAULT}/pods`), /^200/);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/secrets`), /^403 .*cannot impersonate resource/);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/services`), /^403 .*jane.* cannot list/);
    assert.match(await agentAs('john', `${IN_DEFAULT}/pods`), /^403 .*cannot impersonate resource/);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/pods`, { 'impersonate-group': 'team' }), /^403/);
    await grant(AGENT, ['impersonate:user-info', 'authentication.k8s.io', '*']);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/pods`, { 'impersonate-group': 'team' }), /^200/);
    assert.match(await agentAs('jane', `${IN_DEFAULT}/pods`, { 'impersonate-group': 'system:masters' }), /^403/);
    assert.match(
      await agentAs('system:serviceaccount:default:other', `${IN_DEFAULT}/pods`),
      /^403 .*cannot impersonate/,
    );
  });

  it('lets a pod act as its own node, and as no other', async () => {
    await grant(
      AGENT,
      ['impersonate:associated-node', 'authentication.k8s.io', 'nodes'],
      ['impersonate-on:associated-node:get', '', 'nodes'],
    );
    assert.match(await agentAs('system:node:n1', '/api/v1/nodes/n1'), /^200/);
    assert.match(await agentAs('system:node:n2', '/api/v1/nodes/n2'), /^403 .*cannot impersonate/);
  });

  it('wants create as well as get for a WebSocket into a pod', async () => {
    const exec = () => send(`${IN_DEFAULT}/pods/absent/exec?command=true&stdout=true`, agent());
    await grant(AGENT, ['get', '', '*']);
    assert.match(await exec(), /^403 .*cannot create resource .{2}pods\/exec/);
    await grant(AGENT, ['create', '', 'pods/exec']);
    assert.doesNotMatch(await exec(), /^403/);
  });

  it("gives a node tokens for its pod's audiences, and for others only by permission", async () => {
    const node = { 'impersonate-user': 'system:node:n1', 'impersonate-group': 'system:nodes' };
    const ask = (...audiences: string[]) =>
      send(`${IN_DEFAULT}/serviceaccounts/agent/token`, node, {
        spec: { audiences, boundObjectRef: boundObjectRef() },
      });
    assert.match(await ask(), /^201/);
    assert.match(await ask('vault'), /^201/);
    assert.match(await ask('registry'), /^403 .*not found in pod spec/);
    await grant('system:node:n1', ['request-serviceaccounts-token-audience', '', 'registry']);
    assert.match(await ask('registry'), /^201/);
  });

  it('gives no token for an account that was replaced', async () => {
    assert.match(
      await send(`${IN_DEFAULT}/serviceaccounts/agent/token`, {}, { metadata: { uid: 'earlier' }, spec: {} }),
      /^409/,
    );
  });
});
