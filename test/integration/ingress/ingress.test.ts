/** HAProxy by the configuration that Ingresses give it: real requests, to pods that are small servers on loopback. */
import assert from 'node:assert/strict';
import { connect as connectHttp2 } from 'node:http2';
import { text } from 'node:stream/consumers';
import { execFileSync } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ENDPOINTSLICES, INGRESSCLASSES, INGRESSES, SECRETS } from '../../../src/api/resource.js';
import type { HTTPIngressPath, IngressSpec } from '../../../src/api/types/networking-v1.js';
import { freePort } from '../../support/ports.js';
import { base64, untilPassing, ProxyBench } from './harness.js';
import { conf } from '../../../src/node/ingress/emitter.js';

describe('Ingresses by HAProxy', function () {
  this.timeout(60_000);
  let bench: ProxyBench;

  before(async function () {
    const started = await ProxyBench.start();
    if (!started) return this.skip();
    bench = started;
    await bench.client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
  });

  after(async () => {
    for (const { metadata } of bench?.client.all(INGRESSES) ?? []) {
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
  });

  const to = (name: string, path = '/', pathType: HTTPIngressPath['pathType'] = 'Prefix'): HTTPIngressPath => ({
    path,
    pathType,
    backend: { service: { name, port: { name: 'http' } } },
  });
  const ingress = (name: string, host: string, paths: HTTPIngressPath[], annotations = {}, more: IngressSpec = {}) =>
    bench.client.create(INGRESSES, {
      metadata: { namespace: 'ns', name, annotations },
      spec: { ingressClassName: 'skein', rules: [{ host, http: { paths } }], ...more },
    });
  const ask: ProxyBench['ask'] = (...question) => bench.ask(...question);
  const podOf: ProxyBench['podOf'] = (...question) => bench.podOf(...question);

  it('takes no port before there is an Ingress', async () => {
    await assert.rejects(ask('/'), /ECONNREFUSED/);
  });

  it('finds the longest path, element by element, and exact ones first', async () => {
    await ingress('paths', 'example.com', [to('a'), to('b', '/api'), to('a', '/api/old', 'Exact')]);
    await untilPassing(async () => assert.equal(await podOf('/'), 'a1'));
    for (const [path, pod] of [
      ['/api', 'b1'],
      ['/api/x?y=1', 'b1'],
      ['/apixy', 'a1'],
      ['/api/old', 'a1'],
      ['/api/old/er', 'b1'],
      ['/x/../api//v', 'b1'],
      ['/x/%2e%2e/api/v', 'b1'],
    ]) {
      assert.equal(await podOf(path ?? ''), pod, path);
    }
    assert.equal((await ask('/', 'other.com')).status, 404);
  });

  describe('with an open route beside a protected one', () => {
    const host = 'raw.example.com';
    const received = async (path: string) => {
      const { status, body } = await ask(path, host);
      return status === 200 ? (JSON.parse(body).url as string) : status;
    };

    before(async () => {
      const nginx = 'nginx.ingress.kubernetes.io';
      await ingress('raw-closed', host, [to('b', '/admin'), to('b', '/%7Eroot')], {
        [`${nginx}/whitelist-source-range`]: '192.0.2.0/24',
      });
      await ingress('raw-rewritten', host, [to('a', '/app/(.*)', 'ImplementationSpecific')], {
        [`${nginx}/rewrite-target`]: '/$1',
      });
      await ingress('raw-open', host, [to('a'), to('a', '/admin/open'), to('a', '/admin/up', 'Exact')]);
      await untilPassing(async () => assert.equal(await received('/admin/open'), '/admin/open'));
    });

    it('forwards the path and the query as they were sent', async () => {
      for (const path of [
        '/fit/http://a.test/x',
        '/fit/https%3A%2F%2Fa.test%2Fx%2Ejpg?sig=%41%2f//../%zz%',
        '/a//b/./c//?',
        '/%7Euser/a%20b/%2561dmin',
        '/.well-known/..a/b..',
        '/admin/open//a%2fb',
        '/100%',
      ]) {
        assert.equal(await received(path), path);
      }
    });

    it('applies the rules of a route to every spelling of its path', async () => {
      for (const path of [
        '/~root',
        '/%7Eroot',
        '//admin',
        '/./admin',
        '/%61dmin',
        '/admin%2Fx',
        '/%2fadmin',
        '/x/../admin',
        '/x//../admin',
        '/x/..%2Fadmin',
        '/admin/open/%2E%2e/x',
        '/admin/open/..',
      ]) {
        assert.equal(await received(path), 403, path);
      }
      assert.equal(await received('/x/../%%36%31dmin'), 400);
    });

    it('forwards the normalized path where a pod could read the original as that of another route', async () => {
      for (const [path = '', forwarded] of [
        ['/admin/../x?a=%41', '/x?a=%41'],
        ['/admin/%2e%2e/x', '/x'],
        ['/admin/..%2fx', '/x'],
        ['/x/../admin//../y', '/y'],
        ['/admin//open', '/admin/open'],
        ['/admin/./up', '/admin/up'],
        ['/admin/%75p', '/admin/up'],
        ['//x/admin', '/x/admin'],
      ]) {
        assert.equal(await received(path), forwarded, path);
      }
    });

    it('merges slashes before a rewrite, and leaves encoded ones', async () => {
      assert.equal(await received('/app//x//a%2Fb?c'), '/x/a%2Fb?c');
    });

    it('does the same for HTTP/2', async () => {
      const session = connectHttp2(`https://127.0.0.1:${bench.httpsPort}`, { rejectUnauthorized: false });
      const path = '/fit/http://a.test/%78?%41';
      try {
        assert.equal(JSON.parse(await text(session.request({ ':path': path, ':authority': host }))).url, path);
      } finally {
        session.close();
      }
    });
  });

  it('tells the pods who asked, and believes no client about it', async () => {
    const { headers } = JSON.parse((await ask('/', 'example.com', { headers: { 'x-forwarded-for': '6.6.6.6' } })).body);
    assert.equal(headers['x-forwarded-for'], '127.0.0.1');
    assert.equal(headers['x-forwarded-proto'], 'http');
    const six = JSON.parse((await ask('/', 'example.com', { at: '::1' })).body);
    assert.equal(six.headers['x-forwarded-for'], '::1');
  });

  it('serves a host by its certificate, and sends plain requests there', async () => {
    await bench.secret('cert', bench.certificate);
    const host = 'secure.example.com';
    await ingress('secure', host, [to('b')], {}, { tls: [{ hosts: [host], secretName: 'cert' }] });
    await untilPassing(async () => assert.equal((await ask('/', host, { tls: true })).headers['x-pod'], 'b1'));
    assert.equal((await ask('/', host, { tls: true })).shown, host);
    const plain = await ask('/x?y', host);
    assert.deepEqual([plain.status, plain.headers.location], [308, `https://${host}/x?y`]);
  });

  it('leaves one bad object out, tells it, and serves all others', async () => {
    const annotations = {
      'nginx.ingress.kubernetes.io/use-regex': 'true',
      'nginx.ingress.kubernetes.io/mirror-target': 'x',
    };
    // JavaScript accepts a lookbehind of variable length, and PCRE does not.
    await ingress('bad', 'bad.com', [to('a', '/(?<=a+)b')], annotations);
    await ingress('good', 'good.com', [to('a')]);
    await untilPassing(async () => assert.equal(await podOf('/', 'good.com'), 'a1'));
    assert.equal(await podOf('/api'), 'b1');
    await untilPassing(() => assert.match(bench.events.join('\n'), /^bad RouteNotUsed/m));
    assert.ok(bench.events.includes('bad AnnotationNotUsed: mirror-target is not supported'));
  });

  it('rewrites, redirects and protects by the annotations of ingress-nginx', async () => {
    const nginx = (all: Record<string, string>) =>
      Object.fromEntries(Object.entries(all).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]));
    await ingress(
      'rewrite',
      'n.com',
      [to('a', '/v1(/|$)(.*)', 'ImplementationSpecific')],
      nginx({ 'rewrite-target': '/$2' }),
    );
    await ingress('moved', 'n.com', [to('a', '/old')], nginx({ 'permanent-redirect': 'https://new.com$request_uri' }));
    await ingress('closed', 'n.com', [to('a', '/closed')], nginx({ 'whitelist-source-range': '10.0.0.0/8' }));
    const hash = execFileSync('openssl', ['passwd', '-6', 'secret'], { encoding: 'utf8' }).trim();
    await bench.client.create(SECRETS, {
      metadata: { namespace: 'ns', name: 'users' },
      data: { auth: base64(`ann:${hash}\n`) },
    });
    await ingress('secret', 'n.com', [to('a', '/secret')], nginx({ 'auth-type': 'basic', 'auth-secret': 'users' }));
    await untilPassing(async () => assert.equal((await ask('/secret', 'n.com')).status, 401));
    const basic = { authorization: `Basic ${base64('ann:secret')}` };
    assert.equal((await ask('/secret', 'n.com', { headers: basic })).status, 200);
    assert.equal(JSON.parse((await ask('/v1/x/y?z=1', 'n.com')).body).url, '/x/y?z=1');
    const moved = await ask('/old/page?a=%41', 'n.com');
    assert.deepEqual([moved.status, moved.headers.location], [301, 'https://new.com/old/page?a=%41']);
    assert.equal((await ask('/closed', 'n.com')).status, 403);
  });

  it('asks another pod at once when one has just gone', async () => {
    await bench.service('half', ['a1']);
    const [slice] = bench.client
      .all(ENDPOINTSLICES)
      .filter(({ metadata, endpoints = [] }) => metadata.name?.startsWith('half-') && endpoints.length === 0);
    assert.ok(slice);
    const ports = [{ name: 'http', port: await freePort() }];
    const endpoints = [{ addresses: ['127.0.0.1'], conditions: { ready: true } }];
    await bench.client.update(ENDPOINTSLICES, { ...slice, ports, endpoints });
    await ingress('half', 'half.com', [to('half')]);
    await bench.settled();
    for (let i = 0; i < 8; i++) assert.equal(await podOf('/', 'half.com'), 'a1');
    // HAProxy waits a second before it tries the same server again (wretr), and not before it tries another (wredis).
    const [columns = [], ...rows] = (await bench.runtime(conf`show stat`)).split('\n').map((line) => line.split(','));
    const total = (name: string) =>
      rows.filter((row) => row[1] === 'BACKEND').reduce((sum, row) => sum + Number(row[columns.indexOf(name)]), 0);
    assert.equal(total('wretr'), 0);
    assert.ok(total('wredis') > 0);
  });

  it('has the priority of the agent in its own session too', async function () {
    const priorityOf = async (pid: number | string) =>
      / nice (-?\d+)/.exec(await readFile(`/proc/${pid}/autogroup`, 'utf8').catch(() => ''))?.[1];
    // A process in the session of init has no autogroup of its own.
    const own = (await priorityOf('self')) ?? '0';
    await bench.settled();
    const pid = Number.parseInt(await readFile(join(bench.directory, 'proxy/run/pid'), 'utf8'), 10);
    if ((await priorityOf(pid)) === undefined || process.getuid?.() !== 0) return this.skip();
    await writeFile(`/proc/${pid}/autogroup`, String(Number(own) + 1));
    await ingress('any', 'any.com', [to('a', '/new')], { 'ingress.skein.dev/app-root': '/new' });
    await untilPassing(async () => assert.equal(await priorityOf(pid), own));
    return undefined;
  });

  it('follows the pods without a new process and without a failed request', async () => {
    await bench.settled();
    const before = await bench.worker();
    const seen = new Set<unknown>();
    let stop = false;
    const load = Promise.all(
      Array.from({ length: 4 }, async () => {
        while (!stop) {
          const { status, headers } = await ask('/');
          assert.equal(status, 200);
          seen.add(headers['x-pod']);
        }
      }),
    );
    await bench.service('a', ['a1', 'a2']);
    await untilPassing(() => assert.ok(seen.has('a2')));
    await bench.service('a', ['a2']);
    await untilPassing(async () =>
      assert.deepEqual([await podOf('/'), await podOf('/'), await podOf('/')], ['a2', 'a2', 'a2']),
    );
    await ingress('another', 'another.com', [to('a')]);
    await untilPassing(async () => assert.equal(await podOf('/', 'another.com'), 'a2'));
    stop = true;
    await load;
    assert.equal(await bench.worker(), before);
    assert.deepEqual(
      bench.warnings.filter((text) => !text.includes('regex')),
      [],
    );
  });

  it('frees its ports when the last Ingress is deleted', async () => {
    for (const { metadata } of bench.client.all(INGRESSES))
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    await untilPassing(() => assert.rejects(ask('/'), /ECONNREFUSED/));
  });
});
