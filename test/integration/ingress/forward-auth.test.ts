/** `auth-url`: HAProxy asks an authenticator, a small server of the kind of oauth2-proxy, before a request reaches a pod. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Command } from '../../../src/platform/host/command.js';
import { launchedCommand } from '../../../src/platform/host/launcher.js';
import { ENDPOINTSLICES, INGRESSCLASSES, INGRESSES, SERVICES } from '../../../src/api/resource.js';
import { untilPassing, ProxyBench } from './harness.js';

const HOST = 'app.com';
const AUTH = '/oauth2/auth';

describe('Ingresses with an authenticator', function () {
  this.timeout(60_000);
  let bench: ProxyBench;
  let server: Server;
  const asked: { method?: string | undefined; url?: string | undefined; headers: IncomingMessage['headers'] }[] = [];

  /** Knows Ann by her session, renews it, and forbids her what is secret. `/sign-in` begins one. */
  const authenticate = () =>
    createServer(({ method, url = '', headers }, answer) => {
      if (!url.startsWith(AUTH)) return void answer.writeHead(200, { 'x-pod': 'sign-in' }).end(url);
      asked.push({ method, url, headers });
      if (headers.cookie !== 'session=ann') {
        return void answer.writeHead(401, { 'www-authenticate': 'Bearer', 'set-cookie': 'csrf=1' }).end('who?');
      }
      if (String(headers['x-original-url']).includes('/secret')) return void answer.writeHead(403).end();
      if (String(headers['x-original-url']).includes('/broken')) return void answer.writeHead(302).end();
      return void answer
        .writeHead(202, { 'x-auth-request-user': 'ann', 'set-cookie': ['session=ann', 'session_1=more'] })
        .end();
    });

  const ingress = (name: string, path: string, annotations: Record<string, string>, service = 'a') =>
    bench.ingress(name, { host: HOST, service, path }, annotations);
  const ann = { headers: { cookie: 'session=ann' } };
  const statusOf = async (path: string, question = {}) => (await bench.ask(path, HOST, question)).status;

  before(async function () {
    const started = await ProxyBench.start({ loopbackAuth: true });
    if (!started) return this.skip();
    bench = started;
    server = authenticate();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const metadata = { namespace: 'sso', name: 'proxy', labels: { 'kubernetes.io/service-name': 'proxy' } };
    await bench.client.create(SERVICES, { metadata, spec: { ports: [{ port: 4180, name: 'http' }] } });
    await bench.client.create(ENDPOINTSLICES, {
      metadata,
      addressType: 'IPv4',
      ports: [{ name: 'http', port }],
      endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
    });
    await bench.client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    const url = `http://proxy.sso.svc.cluster.local:4180${AUTH}`;
    await ingress('open', '/', {});
    await ingress('plain', '/plain', { 'auth-url': url });
    await ingress('signed', '/app', {
      'auth-url': `${url}?for=$host`,
      'auth-signin': 'https://$host/sign-in',
      'auth-response-headers': 'X-Auth-Request-User, X-Auth-Request-Groups',
    });
    await ingress('itself', '/loop', { 'auth-url': `http://$host/loop` });
    await ingress('direct', '/direct', { 'auth-url': `http://127.0.0.1:${port}${AUTH}`, 'auth-method': 'POST' });
    await ingress('snippet', '/snippet', { 'auth-url': url, 'auth-snippet': 'proxy_set_header X-Role admin;' });
    await untilPassing(async () => assert.equal(await statusOf('/direct', ann), 200));
  });

  after(async () => {
    for (const { metadata } of bench?.client.all(INGRESSES) ?? []) {
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
    server?.close();
  });

  it('lets nobody in whom the authenticator does not know', async () => {
    const { status, headers } = await bench.ask('/plain', HOST);
    assert.deepEqual([status, headers['www-authenticate'], headers['x-pod']], [401, 'Bearer', undefined]);
    assert.equal(await statusOf('/plain/secret', ann), 403);
    assert.equal(await statusOf('/plain/broken', ann), 503);
    assert.equal(await statusOf('/plain', ann), 200);
  });

  it('sends a browser to the page to sign in at, with the way back', async () => {
    const { status, headers } = await bench.ask('/app/x?a=1&b=2', HOST);
    assert.deepEqual(
      [status, headers.location, headers['set-cookie']],
      [302, `https://${HOST}/sign-in?rd=http://${HOST}%2Fapp%2Fx%3Fa%3D1%26b%3D2`, ['csrf=1']],
    );
  });

  it('tells the pod who it is, whatever the client says, and the client its new session', async () => {
    asked.length = 0;
    const headers = { ...ann.headers, 'x-auth-request-user': 'root', 'x-auth-request-groups': 'admins' };
    const answer = await bench.ask('/app/x?y', HOST, { method: 'POST', body: 'text', headers });
    const heard = JSON.parse(answer.body);
    assert.deepEqual([heard.method, heard.url, heard.body], ['POST', '/app/x?y', 'text']);
    assert.equal(heard.headers['x-auth-request-user'], 'ann');
    assert.equal(heard.headers['x-auth-request-groups'], undefined);
    assert.deepEqual(answer.headers['set-cookie'], ['session=ann', 'session_1=more']);
    const [question] = asked;
    assert.deepEqual([question?.method, question?.url], ['GET', `${AUTH}?for=${HOST}`]);
    const told = (name: string) => question?.headers[name];
    assert.deepEqual(
      [
        'host',
        'x-original-url',
        'x-original-method',
        'x-auth-request-redirect',
        'x-forwarded-for',
        'content-length',
      ].map(told),
      ['proxy.sso.svc.cluster.local:4180', `http://${HOST}/app/x?y`, 'POST', '/app/x?y', '127.0.0.1', undefined],
    );
  });

  it('closes what it cannot guard, also where another Ingress has a shorter path', async () => {
    assert.equal(await statusOf('/elsewhere'), 200);
    assert.equal(await statusOf('/snippet', ann), 503);
    await untilPassing(() =>
      assert.match(bench.events.join('\n'), /^snippet AnnotationNotUsed: auth-snippet is not supported/m),
    );
    assert.equal(await statusOf('/loop', ann), 503);
  });

  it('lets nobody in while the authenticator is away', async () => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
    const found = await Promise.all(['/plain', '/app', '/direct'].map((path) => statusOf(path, ann)));
    assert.deepEqual(found, [503, 503, 503]);
    assert.equal(await statusOf('/elsewhere'), 200);
  });
});

/** Refuses scripts as an HAProxy that was built without Lua does, in its words. */
const withoutLua: Command = {
  run: async (program, args, options) => {
    const path = args.at(-1) ?? '';
    const text = args.includes('haproxy') && args.includes('-c') ? await readFile(path, 'utf8') : '';
    const line = text.split('\n').findIndex((one) => one.includes('lua-load')) + 1;
    if (line === 0) return launchedCommand.run(program, args, options);
    const fault = `unknown keyword 'lua-load-per-thread' in 'global' section`;
    return { code: 1, stdout: '', stderr: `[ALERT]    (1) : config : parsing [${path}:${line}] : ${fault}\n` };
  },
};

describe('Ingresses with an authenticator where HAProxy has no Lua', function () {
  this.timeout(60_000);

  it('are closed, and told why', async function () {
    const bench = await ProxyBench.start({ command: withoutLua, loopbackAuth: true });
    if (!bench) return this.skip();
    await bench.client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    const backend = { service: { name: 'a', port: { number: 80 } } };
    for (const [name, annotations] of [
      ['open', {}],
      ['secret', { 'nginx.ingress.kubernetes.io/auth-url': 'http://127.0.0.1:1/' }],
    ] as const) {
      const path = name === 'open' ? '/' : '/secret';
      await bench.client.create(INGRESSES, {
        metadata: { namespace: 'ns', name, annotations },
        spec: {
          ingressClassName: 'skein',
          rules: [{ host: HOST, http: { paths: [{ path, pathType: 'Prefix', backend }] } }],
        },
      });
    }
    await untilPassing(async () => assert.equal((await bench.ask('/secret', HOST)).status, 503));
    assert.equal((await bench.ask('/', HOST)).status, 200);
    const told = /^secret RouteNotUsed: this HAProxy was built without Lua/m;
    await untilPassing(() => assert.match(bench.events.join('\n'), told));
    for (const name of ['open', 'secret']) await bench.client.delete(INGRESSES, 'ns', name);
    await bench.stop();
    return undefined;
  });
});
