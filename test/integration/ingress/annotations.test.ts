/** The annotations of ingress-nginx by real requests: one Ingress each, and what its clients and pods see of it. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { INGRESSCLASSES, INGRESSES, SECRETS } from '../../../src/api/resource.js';
import { base64, untilPassing, ProxyBench, type Answer, type Question } from './harness.js';

interface Row {
  readonly annotations: Readonly<Record<string, string>>;
  readonly path?: string;
  readonly service?: string;
  /** What is asked and what must come of it, in turn. Hosts are `N.com` unless told. */
  readonly asks: readonly (readonly [
    path: string,
    seen: (answer: Answer) => unknown,
    wanted: unknown,
    question?: Question & { readonly host?: (own: string) => string },
  ])[];
}

const status = ({ status: code }: Answer) => code;
const location = ({ status: code, headers }: Answer) => [code, headers.location];
const pod = ({ headers }: Answer) => headers['x-pod'];
/** What the pod was told. */
const heard = (name: string) => (answer: Answer) => JSON.parse(answer.body).headers[name];
const url = (answer: Answer) => JSON.parse(answer.body).url;
const origin = { headers: { origin: 'https://a.com' } };

const ROWS: Readonly<Record<string, Row>> = {
  'rewrite-target': {
    annotations: { 'rewrite-target': '/$1' },
    path: '/v1/(.*)',
    asks: [['/v1/x?y=1', url, '/x?y=1']],
  },
  'use-regex': {
    annotations: { 'use-regex': 'true' },
    path: '/[0-9]+',
    asks: [
      ['/12', status, 200],
      ['/a', status, 404],
    ],
  },
  'app-root': {
    annotations: { 'app-root': '/app' },
    asks: [
      ['/', location, [302, '/app']],
      ['/x', status, 200],
    ],
  },
  'server-alias': {
    annotations: { 'server-alias': 'alias.org' },
    asks: [['/', status, 200, { host: () => 'alias.org' }]],
  },
  'upstream-vhost': { annotations: { 'upstream-vhost': 'inner.org' }, asks: [['/', heard('host'), 'inner.org']] },
  'x-forwarded-prefix': {
    annotations: { 'x-forwarded-prefix': '/shop' },
    asks: [['/', heard('x-forwarded-prefix'), '/shop']],
  },
  'force-ssl-redirect': {
    annotations: { 'force-ssl-redirect': 'true' },
    asks: [
      ['/', status, 308],
      ['/', status, 200, { tls: true }],
    ],
  },
  'from-to-www-redirect': {
    annotations: { 'from-to-www-redirect': 'true' },
    asks: [
      ['/x', status, 308, { host: (own) => `www.${own}` }],
      ['/x', status, 200],
    ],
  },
  'permanent-redirect': {
    annotations: { 'permanent-redirect': 'https://new.org', 'permanent-redirect-code': '308' },
    asks: [['/x', location, [308, 'https://new.org']]],
  },
  'temporal-redirect': {
    annotations: { 'temporal-redirect': 'https://new.org' },
    asks: [['/x', location, [302, 'https://new.org']]],
  },
  'whitelist-source-range': {
    annotations: { 'whitelist-source-range': '127.0.0.0/8' },
    asks: [
      ['/', status, 200],
      ['/', status, 403, { at: '::1' }],
    ],
  },
  'denylist-source-range': {
    annotations: { 'denylist-source-range': '127.0.0.1' },
    asks: [
      ['/', status, 403],
      ['/', status, 200, { at: '::1' }],
    ],
  },
  'auth-type': {
    annotations: { 'auth-type': 'basic', 'auth-secret': 'users', 'auth-realm': 'Staff' },
    asks: [
      ['/', ({ status: code, headers }) => [code, headers['www-authenticate']], [401, 'Basic realm="Staff"']],
      ['/', status, 200, { headers: { authorization: `Basic ${base64('ann:secret')}` } }],
    ],
  },
  'auth-tls-secret': { annotations: { 'auth-tls-secret': 'ns/ca' }, asks: [['/', status, 503]] },
  'enable-cors': {
    annotations: {
      'enable-cors': 'true',
      'cors-allow-origin': 'https://a.com',
      'cors-allow-methods': 'GET',
      'cors-max-age': '5',
    },
    asks: [
      ['/', ({ headers }) => headers['access-control-allow-origin'], 'https://a.com', origin],
      [
        '/',
        ({ headers }) => headers['access-control-allow-origin'],
        undefined,
        { headers: { origin: 'https://b.com' } },
      ],
      [
        '/',
        ({ status: code, headers }) => [
          code,
          headers['access-control-allow-methods'],
          headers['access-control-max-age'],
        ],
        [204, 'GET', '5'],
        { ...origin, method: 'OPTIONS' },
      ],
    ],
  },
  'proxy-body-size': {
    annotations: { 'proxy-body-size': '1k' },
    asks: [
      ['/', status, 200, { method: 'POST', body: 'x'.repeat(1024) }],
      ['/', status, 413, { method: 'POST', body: 'x'.repeat(1025) }],
    ],
  },
  'limit-rps': {
    annotations: { 'limit-rps': '1' },
    asks: [...Array.from({ length: 5 }, () => ['/', status, 200] as const), ['/', status, 503]],
  },
  'limit-rpm': {
    annotations: { 'limit-rpm': '2', 'limit-burst-multiplier': '1', 'limit-rps': '100', 'limit-whitelist': '::1' },
    asks: [
      ['/', status, 200],
      ['/', status, 200],
      ['/', status, 503],
      ...Array.from({ length: 3 }, () => ['/', status, 200, { at: '::1' }] as const),
    ],
  },
  'cors-allow-origin': {
    annotations: { 'enable-cors': 'True', 'cors-allow-headers': 'X-One,\n  X-Two' },
    asks: [
      ['/', ({ headers }) => headers['access-control-allow-origin'], '*', origin],
      ['/', ({ headers }) => headers['access-control-allow-headers'], 'X-One,X-Two', { ...origin, method: 'OPTIONS' }],
    ],
  },
  'allowlist-source-range': {
    annotations: {
      'allowlist-source-range': [...Array.from({ length: 200 }, (_, i) => `10.0.${i}.0/24`), '::1'].join(),
    },
    asks: [
      ['/', status, 403],
      ['/', status, 200, { at: '::1' }],
    ],
  },
  'session-cookie-max-age': {
    annotations: { affinity: 'cookie', 'session-cookie-max-age': '60', 'session-cookie-path': '/app' },
    asks: [
      [
        '/',
        ({ headers }) => headers['set-cookie']?.[0]?.replace(/=[^;]+/, ''),
        'INGRESSCOOKIE; path=/; HttpOnly; Max-Age=60; Path=/app',
      ],
    ],
  },
  'backend-protocol': { annotations: { 'backend-protocol': 'GRPC' }, service: 'grpc', asks: [['/', pod, 'h2']] },
  affinity: {
    annotations: {
      affinity: 'cookie',
      'session-cookie-name': 'way',
      'session-cookie-samesite': 'Lax',
      'session-cookie-secure': 'true',
    },
    asks: [
      [
        '/',
        ({ headers }) => headers['set-cookie']?.[0]?.replace(/=[^;]+/, ''),
        'way; path=/; HttpOnly; Secure; SameSite=Lax',
      ],
    ],
  },
};

describe('annotations of ingress-nginx by HAProxy', function () {
  this.timeout(60_000);
  let bench: ProxyBench;

  const ingress = (name: string, host: string, service: string, annotations: Row['annotations'], path = '/') =>
    bench.ingress(name, { host, service, path }, annotations);

  before(async function () {
    const started = await ProxyBench.start();
    if (!started) return this.skip();
    bench = started;
    await bench.service('grpc', ['h2']);
    await bench.service('both', ['a1', 'a2']);
    const hash = execFileSync('openssl', ['passwd', '-6', 'secret'], { encoding: 'utf8' }).trim();
    const data = { auth: base64(`ann:${hash}\n`) };
    await bench.client.create(SECRETS, { metadata: { namespace: 'ns', name: 'users' }, data });
    await bench.client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    for (const [name, { annotations, service = 'a', path }] of Object.entries(ROWS)) {
      await ingress(name, `${name}.com`, service, annotations, path);
    }
    await ingress('hashed', 'hashed.com', 'both', { 'upstream-hash-by': '$request_uri' });
    await ingress('main', 'canary.com', 'a', {});
    const by = { 'canary-by-header': 'x-new', 'canary-by-cookie': 'new', 'canary-weight': '100' };
    await ingress('canary', 'canary.com', 'b', { canary: 'true', ...by });
    await untilPassing(async () => assert.equal(await bench.podOf('/', 'canary.com'), 'b1'));
    await bench.settled();
  });

  after(async () => {
    for (const { metadata } of bench?.client.all(INGRESSES) ?? []) {
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
  });

  for (const [name, { asks }] of Object.entries(ROWS)) {
    it(name, async () => {
      for (const [path, seen, wanted, { host = (own: string) => own, ...question } = {}] of asks) {
        assert.deepEqual(seen(await bench.ask(path, host(`${name}.com`), question)), wanted, path);
      }
    });
  }

  it('upstream-hash-by', async () => {
    const pods = new Set<unknown>();
    for (let i = 0; i < 4; i++) pods.add(await bench.podOf('/', 'hashed.com'));
    assert.equal(pods.size, 1);
  });

  it('proxy-body-size also limits chunked bodies', async () => {
    const upload = (bytes: number) =>
      bench.ask('/chunked', 'proxy-body-size.com', {
        method: 'POST',
        body: 'x'.repeat(bytes),
        headers: { 'transfer-encoding': 'chunked' },
      });
    assert.equal((await upload(1024)).status, 200);
    // HAProxy 2.6 closes the connection instead of answering.
    assert.match(String(await upload(1025).then(status, (error: Error) => error.message)), /^413$|hang up|ECONNRESET/);
    assert.deepEqual(
      bench.heard.filter((one) => one.url === '/chunked').map(({ body }) => body.length),
      [1024],
    );
  });

  it('canary', async () => {
    for (const [headers, wanted] of [
      [{}, 'b1'],
      [{ 'x-new': 'always' }, 'b1'],
      [{ cookie: 'new=always' }, 'b1'],
      [{ 'x-new': 'never', cookie: 'new=always' }, 'a1'],
      [{ cookie: 'new=never' }, 'a1'],
    ] as const) {
      assert.equal(await bench.podOf('/', 'canary.com', { headers }), wanted, JSON.stringify(headers));
    }
  });
});
