import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { WebSocket } from 'ws';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { CONFIGMAPS, NODES, PODS } from '../../../../src/api/resource.js';
import { originPatternProblem } from '../../../../src/control/apiserver/http/cross-origin.js';
import { ApiServer } from '../../../../src/control/apiserver/http/server.js';
import { NodeProxy } from '../../../../src/control/apiserver/proxy/node-proxy.js';
import { SYSTEM_USER } from '../../../../src/control/apiserver/writes/executor.js';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import { baseAuthorizer } from '../../../support/base-authorizer.js';
import { registry, setUp } from './setup.js';

const BEARER = 'base64url.bearer.authorization.k8s.io.';
const TOKEN = 'a.token';

describe('the API for browsers', () => {
  let server: ApiServer;
  let parts: Awaited<ReturnType<typeof setUp>>;
  let host: string;
  const kubelet = createServer({ maxHeaderSize: 1 << 20 }, (_request, answer) => answer.end('a line\nand another\n'));

  before(async () => {
    await once(kubelet.listen(0, '127.0.0.1'), 'listening');
    parts = await setUp();
    const { store, reads, client } = parts;
    const tokens = {
      authenticate: (token: string) =>
        Promise.resolve(token === TOKEN ? { user: SYSTEM_USER, audiences: [] } : undefined),
    };
    server = new ApiServer(
      {
        store,
        registry,
        authenticator: new Authenticator([tokens]),
        authorizer: baseAuthorizer,
        clock: systemClock,
        random: seededRandom(1),
        log: silentLogger,
        nodes: new NodeProxy({ clock: systemClock, store, reads, random: seededRandom(2), dialer: { request } }),
      },
      { port: 0, host: '127.0.0.1', corsAllowedOrigins: ['^https://ui\\.example\\.org$'] },
    );
    await server.start();
    host = `127.0.0.1:${server.address.port}`;
    const status = {
      addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
      daemonEndpoints: { kubeletEndpoint: { Port: (kubelet.address() as AddressInfo).port } },
    };
    await client.create(NODES, { metadata: { name: 'n1' }, status } as KubeObject);
    const spec = { containers: [{ name: 'a', image: 'i' }], nodeName: 'n1' };
    await client.create(PODS, { metadata: { name: 'p', namespace: 'default' }, spec } as KubeObject);
  });
  after(async () => {
    await server.stop();
    kubelet.close();
  });

  const bearer = `${BEARER}${Buffer.from(TOKEN).toString('base64url')}`;
  const connect = (path: string, ...protocols: string[]) => new WebSocket(`ws://${host}${path}`, protocols);
  const statusOf = async (client: WebSocket) => {
    const [error] = (await once(client, 'error')) as [Error];
    return Number(/Unexpected server response: (\d+)/.exec(error.message)?.[1]);
  };

  it('watches over WebSocket, an event a message, with the token among the protocols', async () => {
    const client = connect('/api/v1/namespaces/default/configmaps?watch=true', bearer, 'base64.binary.k8s.io');
    const events: string[] = [];
    const heard = new Promise<void>((resolve) =>
      client.on('message', (data: Buffer, binary) => {
        const { type, object } = JSON.parse(data.toString()) as { type: string; object: KubeObject };
        if (!binary && object.metadata.name?.startsWith('w')) events.push(`${type} ${object.metadata.name}`);
        if (events.length === 4) resolve();
      }),
    );
    await once(client, 'open');
    assert.equal(client.protocol, 'base64.binary.k8s.io');
    const make = (name: string) => parts.client.create(CONFIGMAPS, { metadata: { name, namespace: 'default' } });
    await Promise.all([make('w1'), make('w2'), make('w3')]);
    await parts.client.delete(CONFIGMAPS, 'default', 'w2');
    await heard;
    assert.deepEqual(events, ['ADDED w1', 'ADDED w2', 'ADDED w3', 'DELETED w2']);
    client.close();
  });

  it('sends a log over WebSocket, in base64 to those who ask for it', async () => {
    const read = async (protocol: string) => {
      const client = connect('/api/v1/namespaces/default/pods/p/log?follow=true', bearer, protocol);
      const parts: string[] = [];
      const kinds = new Set<boolean>();
      client.on('message', (data: Buffer, binary) => {
        kinds.add(binary);
        parts.push(binary ? data.toString() : Buffer.from(data.toString(), 'base64').toString());
      });
      await once(client, 'close');
      return [client.protocol, parts.join(''), ...kinds];
    };
    assert.deepEqual(await read('binary.k8s.io'), ['binary.k8s.io', 'a line\nand another\n', true]);
    assert.deepEqual(await read('base64.binary.k8s.io'), ['base64.binary.k8s.io', 'a line\nand another\n', false]);
  });

  it('answers by HTTP what it refuses', async () => {
    const watch = '/api/v1/configmaps?watch=true';
    assert.equal(await statusOf(connect(watch)), 403, 'a stranger');
    assert.equal(await statusOf(connect(watch, bearer)), 401, 'no protocol is left to choose');
    assert.equal(await statusOf(connect(watch, 'x', `${BEARER}bm8`)), 401, 'a bad token');
    assert.equal(await statusOf(connect('/api/v1/nonsense?watch=true', 'x', bearer)), 404);
    assert.equal(await statusOf(connect('/api/v1/namespaces/default/configmaps', 'x', bearer)), 200, 'no stream');
  });

  it('lets pages of allowed sites in, and no others', async () => {
    const ask = (origin: string, method: string) => fetch(`http://${host}/healthz`, { method, headers: { origin } });
    const preflight = await ask('https://ui.example.org', 'OPTIONS');
    assert.equal(preflight.status, 204);
    assert.match(preflight.headers.get('access-control-allow-headers') ?? '', /Authorization/);
    const answer = await ask('https://ui.example.org', 'GET');
    assert.deepEqual(
      [answer.status, answer.headers.get('access-control-allow-origin')],
      [200, 'https://ui.example.org'],
    );
    const other = await ask('https://ui.example.org.evil.net', 'GET');
    assert.equal(other.headers.get('access-control-allow-origin'), null);
  });

  it('asks for patterns of sites that pin a name at both ends', () => {
    assert.equal(originPatternProblem('//example\\.org(:|$)'), undefined);
    assert.match(originPatternProblem('example.org$') ?? '', /pin the start/);
    assert.match(originPatternProblem('^https://example.org') ?? '', /pin the end/);
    assert.match(originPatternProblem('^(') ?? '', /no regular expression/);
  });

  it('has nothing to tell of a pod without a node, and says which containers there are', async () => {
    const headers = { authorization: `Bearer ${TOKEN}` };
    const spec = { containers: [{ name: 'a', image: 'i' }] };
    await parts.client.create(PODS, { metadata: { name: 'waits', namespace: 'default' }, spec } as KubeObject);
    const log = (query = '') => fetch(`http://${host}/api/v1/namespaces/default/pods/waits/log${query}`, { headers });
    const answer = await log();
    assert.deepEqual([answer.status, await answer.text()], [204, '']);
    const wrong = await log('?container=b');
    assert.equal(wrong.status, 400);
    assert.match(await wrong.text(), /container b is not valid for pod waits/);
  });

  it('announces no body to a kubelet, which would take the next request on the connection for it', async () => {
    for (const upgrade of [{}, { connection: 'Upgrade', upgrade: 'SPDY/3.1' }]) {
      const headers = { authorization: `Bearer ${TOKEN}`, 'content-length': 40, ...upgrade };
      const asked = request(`http://${host}/api/v1/namespaces/default/pods/p/exec`, { headers, agent: false });
      asked.on('error', () => undefined).flushHeaders();
      const [passedOn] = (await once(kubelet, 'request')) as [IncomingMessage];
      asked.destroy();
      assert.equal(passedOn.headers['content-length'], undefined);
    }
  });

  it('takes a path of half a megabyte, as exec makes them', async () => {
    const headers = { authorization: `Bearer ${TOKEN}` };
    const command = 'x'.repeat(500_000);
    const asked = await fetch(`http://${host}/api/v1/namespaces/default/pods/p/log?comment=${command}`, { headers });
    assert.equal(asked.status, 200);
  });
});
