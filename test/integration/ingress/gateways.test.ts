/** Gateway API by HAProxy: what upstream's conformance asks of HTTPRoutes, by real requests. */
import assert from 'node:assert/strict';
import { connect } from 'node:tls';
import {
  GATEWAYCLASSES,
  GATEWAYS,
  GRPCROUTES,
  HTTPROUTES,
  REFERENCEGRANTS,
  TLSROUTES,
} from '../../../src/api/gateway/resources.js';
import { CONFIGMAPS, SERVICES } from '../../../src/api/resource.js';
import type { GRPCRoute, HTTPRoute, HTTPRouteRule, Listener } from '../../../src/api/types/gateway-v1.js';
import { freePort } from '../../support/ports.js';
import { untilPassing, ProxyBench, type Question } from './harness.js';

describe('Gateways by HAProxy', function () {
  this.timeout(60_000);
  let bench: ProxyBench;
  let other: number;

  before(async function () {
    const started = await ProxyBench.start();
    if (!started) return this.skip();
    bench = started;
    other = await freePort();
    await bench.client.create(GATEWAYCLASSES, {
      metadata: { name: 'skein' },
      spec: { controllerName: 'skein.dev/gateway' },
    });
    await bench.secret('cert', bench.certificate);
    await gateway('main', [
      { name: 'http', port: bench.httpPort, protocol: 'HTTP' },
      { name: 'https', port: bench.httpsPort, protocol: 'HTTPS', tls: { certificateRefs: [{ name: 'cert' }] } },
      { name: 'inner', port: other, protocol: 'HTTP', hostname: '*.inner.com' },
      { name: 'own', port: other, protocol: 'HTTP', hostname: 'own.inner.com' },
    ]);
  });

  after(async () => {
    for (const { metadata } of bench?.client.all(GATEWAYS) ?? []) {
      await bench.client.delete(GATEWAYS, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
  });

  const gateway = (name: string, listeners: Listener[]) =>
    bench.client.create(GATEWAYS, {
      metadata: { namespace: 'ns', name },
      spec: { gatewayClassName: 'skein', listeners },
    });
  let count = 0;
  const route = (hostnames: string[], rules: HTTPRouteRule[], sectionName?: string) =>
    bench.client.create(HTTPROUTES, {
      metadata: { namespace: 'ns', name: `route-${++count}` },
      spec: { parentRefs: [{ name: 'main', ...(sectionName ? { sectionName } : {}) }], hostnames, rules },
    });
  const to = (...names: string[]) => ({ backendRefs: names.map((name) => ({ name, port: 80 })) });
  const served = (host: string, question?: Question, path = '/') =>
    untilPassing(async () => assert.notEqual((await bench.ask(path, host, question)).status, 404));

  it('chooses by path, method, headers and query, the closest match first', async () => {
    await route(
      ['match.com'],
      [
        { ...to('a') },
        {
          matches: [{ path: { type: 'PathPrefix', value: '/v2' } }, { headers: [{ name: 'Version', value: 'two' }] }],
          ...to('b'),
        },
        { matches: [{ path: { type: 'Exact', value: '/v2/exact' } }], ...to('a') },
        { matches: [{ path: { value: '/v2/deep' }, method: 'POST' }], ...to('a') },
        { matches: [{ queryParams: [{ name: 'animal', value: 'wh.*', type: 'RegularExpression' }] }], ...to('b') },
        { matches: [{ path: { type: 'RegularExpression', value: '/[0-9]+' } }], ...to('b') },
      ],
    );
    await served('match.com');
    const rows: [string, Question, string][] = [
      ['/', {}, 'a1'],
      ['/v2', {}, 'b1'],
      ['/v2x', {}, 'a1'],
      ['/', { headers: { version: 'two' } }, 'b1'],
      ['/', { headers: { version: 'twofold' } }, 'a1'],
      ['/v2/exact', {}, 'a1'],
      ['/v2/deep/er', { method: 'POST' }, 'a1'],
      ['/v2/deep/er', {}, 'b1'],
      ['/?animal=whale', {}, 'b1'],
      ['/?animal=a-whale', {}, 'a1'],
      ['/123', {}, 'b1'],
      ['/123x', {}, 'a1'],
    ];
    for (const [path, question, pod] of rows) {
      assert.equal(await bench.podOf(path, 'match.com', question), pod, `${path} ${JSON.stringify(question)}`);
    }
  });

  it('changes headers, hosts and paths, and redirects', async () => {
    const prefix = (value: string) => [{ path: { type: 'PathPrefix' as const, value } }];
    await route(
      ['change.com'],
      [
        {
          matches: prefix('/headers'),
          filters: [
            {
              type: 'RequestHeaderModifier',
              requestHeaderModifier: {
                set: [{ name: 'X-Set', value: 'it\'s 100% "$HOME"' }],
                add: [{ name: 'X-Add', value: 'more' }],
                remove: ['X-Remove'],
              },
            },
            { type: 'ResponseHeaderModifier', responseHeaderModifier: { set: [{ name: 'X-Pod', value: 'hidden' }] } },
          ],
          ...to('a'),
        },
        {
          matches: prefix('/old'),
          filters: [
            {
              type: 'URLRewrite',
              urlRewrite: { hostname: 'new.com', path: { type: 'ReplacePrefixMatch', replacePrefixMatch: '/' } },
            },
          ],
          ...to('a'),
        },
        {
          matches: prefix('/gone'),
          filters: [
            {
              type: 'RequestRedirect',
              requestRedirect: {
                scheme: 'https',
                hostname: 'there.com',
                statusCode: 301,
                path: { type: 'ReplacePrefixMatch', replacePrefixMatch: '/now' },
              },
            },
          ],
        },
        { matches: prefix('/port'), filters: [{ type: 'RequestRedirect', requestRedirect: {} }] },
      ],
    );
    await served('change.com', {}, '/headers');
    const sent = { headers: { 'x-add': 'one', 'x-remove': 'this' } };
    const changed = await bench.ask('/headers', 'change.com', sent);
    const { headers } = JSON.parse(changed.body);
    assert.deepEqual(
      [headers['x-set'], headers['x-add'], headers['x-remove'], changed.headers['x-pod']],
      ['it\'s 100% "$HOME"', 'one, more', undefined, 'hidden'],
    );
    for (const [path, url] of [
      ['/old', '/'],
      ['/old/', '/'],
      ['/old/x?y=1', '/x?y=1'],
    ]) {
      const heard = JSON.parse((await bench.ask(path ?? '', 'change.com')).body);
      assert.deepEqual([heard.url, heard.headers.host], [url, 'new.com']);
    }
    const gone = await bench.ask('/gone/x?y=1', 'change.com');
    assert.deepEqual([gone.status, gone.headers.location], [301, 'https://there.com/now/x?y=1']);
    const port = await bench.ask('/port', 'change.com');
    assert.deepEqual([port.status, port.headers.location], [302, `http://change.com:${bench.httpPort}/port`]);
  });

  it('shares requests by weight, and answers 500 for what cannot be used', async () => {
    await route(
      ['weight.com'],
      [
        {
          backendRefs: [
            { name: 'a', port: 80, weight: 3 },
            { name: 'b', port: 80, weight: 1 },
            { name: 'b', port: 80, weight: 0 },
          ],
        },
        { matches: [{ path: { value: '/none' } }] },
        { matches: [{ path: { value: '/missing' } }], ...to('nobody') },
        { matches: [{ path: { value: '/foreign' } }], backendRefs: [{ name: 'a', namespace: 'other', port: 80 }] },
      ],
    );
    await served('weight.com');
    const pods = await Promise.all(Array.from({ length: 80 }, () => bench.podOf('/', 'weight.com')));
    const first = pods.filter((pod) => pod === 'a1').length;
    assert.ok(first >= 55 && first <= 65, `${first} of 80`);
    for (const path of ['/none', '/missing', '/foreign'])
      assert.equal((await bench.ask(path, 'weight.com')).status, 500);
  });

  it('uses what another namespace grants', async () => {
    await bench.client.create(SERVICES, {
      metadata: { namespace: 'other', name: 'lent' },
      spec: { ports: [{ port: 80, name: 'http' }] },
    });
    await route(['lent.com'], [{ backendRefs: [{ name: 'lent', namespace: 'other', port: 80 }] }]);
    await untilPassing(async () => assert.equal((await bench.ask('/', 'lent.com')).status, 500));
    await bench.client.create(REFERENCEGRANTS, {
      metadata: { namespace: 'other', name: 'grant' },
      spec: {
        from: [{ group: 'gateway.networking.k8s.io', kind: 'HTTPRoute', namespace: 'ns' }],
        to: [{ group: '', kind: 'Service' }],
      },
    });
    // It may be used now, and has no pods.
    await untilPassing(async () => assert.equal((await bench.ask('/', 'lent.com')).status, 503));
  });

  it('keeps listeners apart by port, name and section', async () => {
    await route(['x.inner.com', 'own.inner.com'], [to('a')], 'inner');
    await route([], [to('b')], 'own');
    const at = { port: other };
    await untilPassing(async () => assert.equal(await bench.podOf('/', 'own.inner.com', at), 'b1'));
    assert.equal(await bench.podOf('/', 'x.inner.com', at), 'a1');
    assert.equal((await bench.ask('/', 'y.inner.com', at)).status, 404);
    assert.equal((await bench.ask('/', 'x.inner.com')).status, 404);
  });

  it('keeps Gateways apart that have addresses of their own', async () => {
    const port = await freePort();
    const all = { name: 'http', port, protocol: 'HTTP' };
    const data: Record<string, string> = {};
    for (const [name, address, pod] of [
      ['first', '127.0.0.2', 'a'],
      ['second', '127.0.0.3', 'b'],
      ['shared', 'nodes', 'a'],
    ] as const) {
      const { metadata } = await gateway(name, [all]);
      data[metadata.uid ?? ''] = address;
      const parentRefs = [{ name }];
      await bench.client.create(HTTPROUTES, {
        metadata: { namespace: 'ns', name: `of-${name}` },
        spec: { parentRefs, rules: [{ matches: [{ path: { value: `/${name}` } }], ...to(pod) }, { ...to(pod) }] },
      });
    }
    const metadata = { namespace: 'kube-system', name: 'skein-gateway-addresses' };
    await bench.client.create(CONFIGMAPS, { metadata, data });
    const pods = (at: string) =>
      Promise.all(['/', '/first', '/second', '/shared'].map((path) => bench.podOf(path, 'any.com', { port, at })));
    await untilPassing(async () => assert.deepEqual(await pods('127.0.0.3'), ['b1', 'b1', 'b1', 'b1']));
    assert.deepEqual(await pods('127.0.0.2'), ['a1', 'a1', 'a1', 'a1']);
    assert.deepEqual(await pods('127.0.0.1'), ['a1', 'a1', 'a1', 'a1']);
    assert.equal((await bench.ask('/', 'match.com', { at: '127.0.0.2' })).status, 404, 'another Gateway has this port');
  });

  it('ends TLS, and sends copies of requests elsewhere', async () => {
    const mirror = { type: 'RequestMirror', requestMirror: { backendRef: { name: 'b', port: 80 } } };
    await route(['*.mirror.com'], [{ filters: [mirror], ...to('a') }], 'https');
    await served('a.b.mirror.com', { tls: true });
    const sent = await bench.ask('/copy?x=1', 'a.b.mirror.com', { tls: true, method: 'POST', body: 'text' });
    assert.equal(sent.headers['x-pod'], 'a1');
    const copies = () => bench.heard.filter(({ url, pod }) => url === '/copy?x=1' && pod === 'b1');
    await untilPassing(() =>
      assert.deepEqual(
        copies().map(({ method, body }) => [method, body]),
        [['POST', 'text']],
      ),
    );
    assert.equal((await bench.ask('/', 'a.b.mirror.com')).status, 404);
  });

  it('passes TLS on to pods by the name that is asked for', async () => {
    const port = await freePort();
    const names = { certificateRefs: [{ name: 'cert' }] };
    await gateway('passing', [
      { name: 'tls', port, protocol: 'TLS', hostname: 'pass.com', tls: { mode: 'Passthrough' } },
      { name: 'https', port, protocol: 'HTTPS', tls: names },
    ]);
    await bench.client.create(TLSROUTES, {
      metadata: { namespace: 'ns', name: 'pass' },
      spec: { parentRefs: [{ name: 'passing' }], hostnames: ['pass.com'], rules: [to('a')] },
    } as object as HTTPRoute);
    await bench.client.create(HTTPROUTES, {
      metadata: { namespace: 'ns', name: 'ended' },
      spec: { parentRefs: [{ name: 'passing' }], hostnames: ['ended.com'], rules: [to('b')] },
    });
    await untilPassing(async () => assert.equal(await bench.podOf('/', 'ended.com', { tls: true, port }), 'b1'));
    // The pod speaks plain HTTP: what it answers to a greeting in TLS is not TLS, and comes from nobody else.
    const error = await new Promise<Error>((resolve, reject) => {
      const socket = connect({ host: '127.0.0.1', port, servername: 'pass.com', rejectUnauthorized: false });
      socket.on('error', resolve).on('secureConnect', () => reject(new Error('it was ended here')));
    });
    assert.match(error.message, /wrong version number|packet length|http request/i);
  });

  it('serves calls of gRPC by service and method, to pods that speak HTTP/2', async () => {
    await bench.service('grpc', ['h2']);
    await bench.client.create(GRPCROUTES, {
      metadata: { namespace: 'ns', name: 'grpc' },
      spec: {
        parentRefs: [{ name: 'main' }],
        hostnames: ['grpc.com'],
        rules: [{ matches: [{ method: { service: 'shop.Orders', method: 'List' } }], ...to('grpc') }],
      },
    } as object as GRPCRoute);
    await untilPassing(async () => assert.equal(await bench.podOf('/shop.Orders/List', 'grpc.com'), 'h2'));
    assert.equal((await bench.ask('/shop.Orders/Make', 'grpc.com')).status, 404);
  });
});
