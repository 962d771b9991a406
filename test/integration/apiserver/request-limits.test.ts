/** What one client can cost the API server, and that it is served exactly what was authorized. Over TLS, through the front thread. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type TLSSocket } from 'node:tls';
import {
  CLUSTERROLEBINDINGS,
  CLUSTERROLES,
  ROLEBINDINGS,
  ROLES,
} from '../../../src/control/controllers/bootstrappolicy/policy.js';
import { CONFIGMAPS, SECRETS } from '../../../src/api/resource.js';
import type { ClusterRoleBinding, PolicyRule, Role } from '../../../src/api/types/rbac-v1.js';
import type { PathExtension, Route } from '../../../src/control/apiserver/http/routes.js';
import { StoreUnavailable } from '../../../src/store/object-store.js';
import { withCrowd } from '../../support/client-memory.js';
import { eventually } from '../../support/eventually.js';
import { startCluster, type TestCluster } from './cluster.js';

const RBAC = 'rbac.authorization.k8s.io';
const REVIEWS = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
const REVIEW = JSON.stringify({ spec: { resourceAttributes: { verb: 'get', resource: 'pods' } } });
const MAPS = '/api/v1/namespaces/default/configmaps';
const TRANSFER_MS = 3_000;

const route = (path: string, fields: Partial<Route>): Route => ({
  methods: ['POST'],
  path,
  access: 'anonymous',
  body: { maxBytes: 100 },
  deadlineMs: 100,
  serve: ({ response }) => void response.writeHead(204).end(''),
  ...fields,
});
const extension: PathExtension = {
  root: '/own/',
  preflight: () => false,
  routes: [
    route('/own/small', {}),
    route('/own/hangs', { body: 'none', serve: () => new Promise(() => undefined) }),
    route('/own/throws', { deadlineMs: 'none', serve: () => assert.fail('a bug') }),
    route('/own/refused', { body: 'none', serve: () => Promise.reject(new StoreUnavailable('no room', true)) }),
    route('/own/unknown', { body: 'none', serve: () => Promise.reject(new StoreUnavailable('no answer')) }),
    route('/own/transfer', {
      body: { maxBytes: 2 ** 30, streamed: true },
      deadlineMs: TRANSFER_MS,
      isTransfer: true,
      async serve({ upload, response }) {
        await upload.toArray();
        response.writeHead(200).end('');
      },
    }),
    route('/own/upload', {
      body: { maxBytes: 100, streamed: true },
      deadlineMs: 'none',
      async serve({ upload, response }) {
        const body = Buffer.concat(await upload.toArray());
        response.writeHead(200).end(body);
      },
    }),
  ],
};

describe('requests to the API server', function () {
  this.timeout(60_000);
  let cluster: TestCluster;
  const sockets: TLSSocket[] = [];
  const credentials = new Map<string, { cert: string; key: string }>();

  const grant = async (user: string, rule: PolicyRule, namespace?: string) => {
    const metadata = { name: user, ...(namespace ? { namespace } : {}) };
    await cluster.client.create<Role>(namespace ? ROLES : CLUSTERROLES, { metadata, rules: [rule] });
    await cluster.client.create<ClusterRoleBinding>(namespace ? ROLEBINDINGS : CLUSTERROLEBINDINGS, {
      metadata,
      roleRef: { apiGroup: RBAC, kind: namespace ? 'Role' : 'ClusterRole', name: user },
      subjects: [{ apiGroup: RBAC, kind: 'User', name: user }],
    });
    const issued = await cluster.ca?.issueClient({ commonName: user, organizations: [] });
    assert.ok(issued);
    credentials.set(user, { cert: issued.certPem, key: issued.keyPem });
  };

  /** Sends raw text and resolves with the status code, when one comes. */
  async function send(user: string, text: string): Promise<number> {
    const { port } = cluster.server.address;
    const socket = connect({ host: '127.0.0.1', port, ca: cluster.ca?.certPem, ...credentials.get(user) });
    sockets.push(socket);
    socket.write(text);
    const [head] = (await once(socket, 'data')) as [Buffer];
    return Number(head.toString().split(' ')[1]);
  }
  const head = (line: string, ...headers: string[]) => [`${line} HTTP/1.1`, 'Host: a', ...headers, '', ''].join('\r\n');
  const post = (path: string, body: string, length = body.length) =>
    head(`POST ${path}`, `Content-Length: ${length}`) + body;
  const UPGRADE = ['Connection: Upgrade', 'Upgrade: websocket'];

  before(async () => {
    const limits = { clientBodyBytes: 100_000 };
    cluster = await startCluster({ tls: true, anonymous: true, extension, limits, seats: 1 });
    const reviews = { verbs: ['create'], apiGroups: ['authorization.k8s.io'], resources: ['selfsubjectaccessreviews'] };
    await grant('slow', reviews);
    await grant('other', reviews);
    await grant('owner', { verbs: ['*'], apiGroups: ['*'], resources: ['*'] }, 'default');
    await grant('scaler', { verbs: ['*'], apiGroups: ['*'], resources: ['*/scale'] }, 'default');
    await cluster.client.create(SECRETS, { metadata: { name: 's', namespace: 'default' } });
  });
  afterEach(() => {
    for (const socket of sockets.splice(0)) socket.destroy();
  });
  after(() => cluster.stop());

  it('are refused when their target is no path, also as upgrades', async () => {
    assert.equal(await send('', head('GET //', ...UPGRADE)), 403);
    assert.equal(await send('', head('GET http://[', ...UPGRADE)), 400);
    assert.equal(await send('', head('OPTIONS *')), 400);
    assert.equal(await send('owner', head(`GET //host${MAPS}`)), 403);
    assert.equal(await send('owner', head(`GET https://host${MAPS}`)), 200);
  });

  it('hold no seat while their body is unfinished, and share a budget with those of the same client', async () => {
    // Two of these fit the budget. The answer to the third shows that the others have arrived.
    const unfinished = Array.from({ length: 3 }, () => send('slow', post(REVIEWS, ' '.repeat(40_000), 50_000)));
    assert.equal(await Promise.race(unfinished), 429);
    assert.equal(await send('other', post(REVIEWS, REVIEW)), 201);
    for (const socket of sockets.splice(0)) socket.destroy();
    await eventually(
      'the budget is free again',
      20_000,
      async () => (await send('slow', post(REVIEWS, REVIEW.padEnd(60_000)))) === 201,
    );
  });

  it('lose their body or their unread watch when they hold the most of the memory of all clients', async () => {
    const data = { text: 'x'.repeat(900_000) };
    await cluster.client.create(CONFIGMAPS, { metadata: { name: 'large', namespace: 'default' }, data });
    await withCrowd(50_000, async () => {
      assert.equal(await send('owner', post(MAPS, ' '.repeat(80_000), 90_000)), 429);
      assert.equal(await send('other', post(REVIEWS, REVIEW)), 201);
      const { port } = cluster.server.address;
      const watcher = connect({ host: '127.0.0.1', port, ca: cluster.ca?.certPem, ...credentials.get('owner') });
      watcher
        .on('error', () => undefined)
        .resume()
        .write(head(`GET ${MAPS}?watch=1`));
      await new Promise((resolve) => watcher.once('close', resolve));
    });
    await cluster.client.delete(CONFIGMAPS, 'default', 'large');
  });

  it('may have only a few thousand YAML tokens in a review', async () => {
    const review = (items: number) => {
      const body = `spec: {resourceAttributes: {verb: get}}\nunknown: [${'a,'.repeat(items)}]`;
      return head(`POST ${REVIEWS}`, 'Content-Type: application/yaml', `Content-Length: ${body.length}`) + body;
    };
    assert.equal(await send('other', review(100)), 201);
    assert.equal(await send('other', review(30_000)), 400);
  });

  it('say on any route whether a write that the store did not answer may have happened', async () => {
    assert.equal(await send('', post('/own/refused', '')), 503);
    assert.equal(await send('', post('/own/unknown', '')), 504);
  });

  it('go on past the deadline of a transfer while its bytes flow, and end when they stop', async () => {
    const piece = 'x'.repeat(100_000);
    const pieces = 40;
    const answer = send('', post('/own/transfer', piece, pieces * piece.length));
    for (let sent = 1; sent < pieces; sent++) {
      // This is the pace of the upload, which takes twice the deadline.
      await sleep((2 * TRANSFER_MS) / pieces);
      sockets.at(-1)?.write(piece);
    }
    assert.equal(await answer, 200);
    assert.equal(await send('', post('/own/transfer', piece, 2 * piece.length)), 504);
  });

  it('end at the deadline and the body limit of their route', async () => {
    assert.equal(await send('', post('/own/small', 'x', 50)), 504);
    assert.equal(await send('', post('/own/hangs', '')), 504);
    assert.equal(await send('', post('/own/small', '', 101)), 413);
    const chunked = (body: string) =>
      `${head('POST /own/upload', 'Transfer-Encoding: chunked')}${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;
    assert.equal(await send('', chunked('x'.repeat(100))), 200);
    assert.equal(await send('', chunked('x'.repeat(101))), 413);
    assert.equal(await send('', post('/own/throws', '')), 500);
    assert.equal(await send('', head('GET /own/small')), 405);
  });

  it('get a small response to 50,000 invalid labels', async () => {
    const labels = Object.fromEntries(Array.from({ length: 50_000 }, (_, i) => [`!${i}`, '!']));
    const error = await cluster.client
      .create(CONFIGMAPS, { metadata: { name: 'm', namespace: 'default', labels } })
      .catch((refusal: unknown) => refusal);
    assert.match(String(error), /is invalid: .* more errors]$/);
    assert.ok(JSON.stringify(error).length < 70_000);
  });

  it('do not reach cluster-scoped resources by a role in a namespace', async () => {
    const proxy = 'GET /api/v1/namespaces/default/nodes/n1/proxy/pods';
    assert.equal(await send('owner', head(proxy)), 404);
    assert.equal(await send('owner', head(proxy, 'Connection: Upgrade', 'Upgrade: SPDY/3.1')), 404);
    const review = JSON.stringify({ spec: { user: 'admin', resourceAttributes: { verb: 'get', resource: 'pods' } } });
    assert.equal(
      await send('owner', post('/apis/authorization.k8s.io/v1/namespaces/default/subjectaccessreviews', review)),
      404,
    );
  });

  it('do not reach whole objects by a role on a subresource', async () => {
    for (const path of ['s/scale?watch=1', '/scale', '/scale?watch=1']) {
      assert.equal(await send('scaler', head(`GET /api/v1/namespaces/default/secrets/${path}`)), 404, path);
    }
  });
});
