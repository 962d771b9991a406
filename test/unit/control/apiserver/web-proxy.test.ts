import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom, systemRandom } from '../../../../src/base/random.js';
import type { KubeObject } from '../../../../src/api/object.js';
import { PODS, SERVICES, type GroupResource } from '../../../../src/api/resource.js';
import { ApiServer } from '../../../../src/control/apiserver/http/server.js';
import { HtmlLinks, movedLink } from '../../../../src/control/apiserver/proxy/html-links.js';
import { NodeProxy } from '../../../../src/control/apiserver/proxy/node-proxy.js';
import { SYSTEM_USER } from '../../../../src/control/apiserver/writes/executor.js';
import { Authenticator } from '../../../../src/security/authn/authenticator.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';
import { baseAuthorizer } from '../../../support/base-authorizer.js';
import { registry, setUp } from './setup.js';

const SOURCE = { prefix: '/api/v1/namespaces/default/pods/p/proxy', hosts: ['10.0.0.1:80', 'cluster:6443'] };

describe('links of a page below another path', () => {
  it('moves what begins at the root, and leaves what is right', () => {
    const cases: readonly (readonly [link: string, moved: string])[] = [
      ['/a/b?c=d#e', `${SOURCE.prefix}/a/b?c=d#e`],
      ['/', `${SOURCE.prefix}/`],
      ['http://10.0.0.1:80/a', `${SOURCE.prefix}/a`],
      ['//cluster:6443/a', `${SOURCE.prefix}/a`],
      [`${SOURCE.prefix}/a`, `${SOURCE.prefix}/a`],
      ['https://example.org/a', 'https://example.org/a'],
      ['a/b', 'a/b'],
      ['?q', '?q'],
      ['#top', '#top'],
      ['mailto:somebody@example.org', 'mailto:somebody@example.org'],
      ['javascript:void(0)', 'javascript:void(0)'],
      ['', ''],
    ];
    for (const [link, moved] of cases) assert.equal(movedLink(link, SOURCE), moved, link);
  });

  const through = async (page: string, pieces: number) => {
    const links = new HtmlLinks({ prefix: '/p', hosts: [] });
    const bytes = Buffer.from(page);
    for (let at = 0; at < bytes.length; at += pieces) links.write(bytes.subarray(at, at + pieces));
    links.end();
    const parts: Buffer[] = [];
    for await (const part of links) parts.push(part as Buffer);
    return Buffer.concat(parts).toString();
  };

  it('finds them in the tags, however the page arrives', async () => {
    const page = `<!DOCTYPE html><HTML><!-- <a href="/no"> --><title><a href="/no"></title>
<a class=x HREF = '/one' title="a > b">ä & ö</a><img src=/two alt="/no"><form action="/three" method=post>
<script src="/four">if (1 </*a*/ 2) document.write('<a href="/no">')</script><br/><a href="five">1 < 2</a><p data-src="/no">`;
    const expected = page.replace(/\/(?=one|two|three|four)/g, '/p/');
    for (const pieces of [1, 2, 7, 64, 10_000]) assert.equal(await through(page, pieces), expected, `by ${pieces}`);
  });

  it('does not hang on a long tag that arrives byte by byte, or on very many comments', async () => {
    const tag = `<a${' b'.repeat(30_000)} href="/x">`;
    assert.equal(await through(tag, 1), tag.replace('/x', '/p/x'));
    const comments = '<!---->'.repeat(200_000);
    assert.equal(await through(comments, comments.length), comments);
  }).timeout(30_000);

  it('passes on what never ends', async () => {
    const page = `<a href="${'x'.repeat(200_000)}`;
    assert.equal(await through(page, 10_000), page);
    assert.equal(await through('<!-- <a href="/x">', 5), '<!-- <a href="/x">');
  });
});

describe('the proxy to pods and services', () => {
  let server: ApiServer;
  let parts: Awaited<ReturnType<typeof setUp>>;
  let url: string;
  let slices: object[];
  const backends: Server[] = [];
  const seen: { name: string; request: IncomingMessage }[] = [];

  const listener = (name: string) => (incoming: IncomingMessage, answer: ServerResponse) => {
    seen.push({ name, request: incoming });
    if (incoming.url === '/page') {
      answer.setHeader('Access-Control-Allow-Origin', '*');
      answer.writeHead(200, { 'Content-Type': 'text/html; charset=utf-8', 'Content-Encoding': 'gzip' });
      answer.end(gzipSync('<a href="/next">ü</a>'));
    } else if (incoming.url === '/odd') {
      answer.writeHead(200, { 'Content-Type': 'text/html', 'Content-Encoding': 'constructor' }).end('as it is');
    } else if (incoming.url === '/moved') answer.writeHead(302, { Location: '/there/' }).end();
    else incoming.pipe(answer.writeHead(200, { 'Content-Type': 'text/plain', 'X-Server': name }));
  };
  const listen = async (backend: Server) => {
    backends.push(backend);
    await once(backend.listen(0, '127.0.0.1'), 'listening');
    return (backend.address() as AddressInfo).port;
  };

  beforeEach(async () => {
    seen.length = 0;
    parts = await setUp();
    const { store, reads, client } = parts;
    // Nobody may write endpoints on loopback.
    const list = (of: GroupResource, namespace?: string) =>
      of.resource === 'endpointslices' ? slices : store.list(of, namespace);
    const withSlices = Object.create(store, { list: { value: list } }) as typeof store;
    const nodes = new NodeProxy({
      clock: systemClock,
      store: withSlices,
      reads,
      random: seededRandom(3),
      dialer: { request },
    });
    server = new ApiServer(
      {
        store,
        registry,
        authenticator: new Authenticator(),
        authorizer: baseAuthorizer,
        clock: systemClock,
        random: seededRandom(1),
        log: silentLogger,
        nodes,
      },
      { port: 0, host: '127.0.0.1', insecureUser: SYSTEM_USER },
    );
    await server.start();
    url = `http://127.0.0.1:${server.address.port}/api/v1/namespaces/default`;
    const ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, 'test');
    const serving = await ca.issueServing({ nodeName: 'other', addresses: [] });
    const ports = [
      await listen(createServer(listener('a'))),
      await listen(createServer(listener('b'))),
      await listen(createSecureServer({ key: serving.keyPem, cert: serving.certPem }, listener('tls'))),
    ];
    const status = { podIP: '127.0.0.1', hostIP: '127.0.0.1' };
    const containers = [{ name: 'a', image: 'i', ports: [{ name: 'web', containerPort: ports[0] }] }];
    await client.create(PODS, { metadata: { name: 'p', namespace: 'default' }, spec: { containers } } as KubeObject);
    await client.patch(PODS, 'default', 'p', 'merge', { status }, { subresource: 'status' });
    await client.create(SERVICES, {
      metadata: { name: 's', namespace: 'default' },
      spec: {
        ports: [
          { name: 'web', port: 80 },
          { name: 'safe', port: 443 },
        ],
      },
    } as KubeObject);
    slices = (
      [
        ['web', ports[0]],
        ['web', ports[1]],
        ['safe', ports[2]],
      ] as const
    ).map(([name, port]) => ({
      metadata: { labels: { 'kubernetes.io/service-name': 's' } },
      ports: [{ name, port }],
      endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
    }));
  });

  afterEach(async () => {
    await server.stop();
    for (const backend of backends.splice(0)) backend.close();
  });

  it('sends a page without its last slash to the one with it', async () => {
    const answer = await fetch(`${url}/pods/p/proxy?a=b`, { redirect: 'manual' });
    assert.deepEqual(
      [answer.status, answer.headers.get('location')],
      [301, `${new URL(url).pathname}/pods/p/proxy/?a=b`],
    );
    assert.equal((await fetch(`${url}/pods/p/proxy`, { method: 'POST', body: 'x' })).status, 200);
  });

  it('takes the first port that a pod declares, one by name or by number', async () => {
    for (const name of ['p', 'p:web', `http:p:${seen.length || 'web'}`]) {
      assert.equal((await fetch(`${url}/pods/${name}/proxy/x?y=z`)).headers.get('x-server'), 'a');
      assert.equal(seen.at(-1)?.request.url, '/x?y=z');
    }
    assert.equal((await fetch(`${url}/pods/ftp:p:1/proxy/`)).status, 400);
  });

  it('passes on every method with its body', async () => {
    for (const method of ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS']) {
      const body = ['GET', 'HEAD'].includes(method) ? undefined : `body of ${method}`;
      const answer = await fetch(`${url}/pods/p/proxy/some/path`, { method, ...(body ? { body } : {}) });
      assert.deepEqual([answer.status, await answer.text()], [200, body ?? ''], method);
      assert.equal(seen.at(-1)?.request.method, method);
    }
  });

  it('moves links and redirects below the path of the proxy', async () => {
    const below = `${new URL(url).pathname}/pods/p/proxy`;
    const page = await fetch(`${url}/pods/p/proxy/page`);
    assert.equal(await page.text(), `<a href="${below}/next">ü</a>`);
    assert.equal(page.headers.get('access-control-allow-origin'), null);
    const moved = await fetch(`${url}/pods/p/proxy/moved`, { redirect: 'manual' });
    assert.equal(moved.headers.get('location'), `${below}/there/`);
    assert.equal(seen.at(-1)?.request.headers['x-forwarded-uri'], `${below}/moved`);
  });

  it('passes on a page in an unknown encoding unchanged', async () => {
    assert.equal(await (await fetch(`${url}/pods/p/proxy/odd`)).text(), 'as it is');
  });

  it('reaches any ready endpoint of a Service, by TLS when asked for', async () => {
    const servers = new Set<string | null>();
    for (let i = 0; i < 20; i++) servers.add((await fetch(`${url}/services/s:web/proxy/`)).headers.get('x-server'));
    assert.deepEqual(servers, new Set(['a', 'b']));
    assert.equal((await fetch(`${url}/services/https:s:443/proxy/`)).headers.get('x-server'), 'tls');
    const none = await fetch(`${url}/services/s:81/proxy/`);
    assert.deepEqual(
      [none.status, ((await none.json()) as { message: string }).message],
      [503, 'no service port 81 found for service "s"'],
    );
  });

  it('tells that a server cannot be reached', async () => {
    const answer = await fetch(`${url}/pods/p:1/proxy/`);
    const { message } = (await answer.json()) as { message: string };
    assert.deepEqual(
      [answer.status, message],
      [503, 'error trying to reach service: dial tcp: connect: connection refused'],
    );
  });
});
