/** What a second namespace, `other`, can and cannot do to the hosts of `ns`, and what an invalid object does to everybody else. */
import assert from 'node:assert/strict';
import { HOST_RECORD } from '../../../src/api/gateway/host-record.js';
import { GATEWAYCLASSES, GATEWAYS, HTTPROUTES, TLSROUTES } from '../../../src/api/gateway/resources.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES } from '../../../src/api/resource.js';
import type { Gateway } from '../../../src/api/types/gateway-v1.js';
import { untilPassing, makeCertificate, ProxyBench, type IngressRule } from './harness.js';

describe('Ingresses of several namespaces', function () {
  this.timeout(60_000);
  let bench: ProxyBench;

  /** Objects of `ns` are created first. Within one second, the name of the namespace decides in their favor too. */
  const newer = (name: string, host: string, annotations = {}, rule: Partial<IngressRule> = {}) =>
    bench.ingress(name, { namespace: 'other', service: 'theirs', host, ...rule }, annotations);
  const reported = (pattern: RegExp) => untilPassing(() => assert.match(bench.events.join('\n'), pattern));
  const regex = { 'use-regex': 'true' };

  before(async function () {
    const started = await ProxyBench.start();
    if (!started) return this.skip();
    bench = started;
    const { client, directory, httpPort, httpsPort } = bench;
    await bench.service('theirs', ['b1'], 'other');
    await bench.secret('rsa', await makeCertificate(directory, 'owner', [], 2048));
    const ecdsa = await makeCertificate(directory, 'newcomer', ['-addext', 'subjectAltName=DNS:shop.example.com']);
    await bench.secret('ecdsa', ecdsa, 'other');
    const garbage = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
    await bench.secret('broken', { ...ecdsa, crt: ecdsa.crt + garbage }, 'other');
    await bench.secret('weak', await makeCertificate(directory, 'weak', [], 512), 'other');

    const host = 'shop.example.com';
    await bench.ingress('shop', { host, service: 'a', tls: { secretName: 'rsa' } }, { 'ssl-redirect': 'false' });
    await bench.ingress('api', { host: 'api.com', service: 'a', path: '/v1' });
    await bench.ingress('private', { host: '*.private.com', service: 'a' }, { 'shared-with': 'friends' });
    await bench.ingress('backend', { host: 'split.com', service: 'a', path: '/api(/|$)(.*)' }, regex);
    await bench.ingress('page', { host: 'exact.com', service: 'a', path: `/${'a'.repeat(28)}`, pathType: 'Exact' });

    await newer('costly', 'exact.com', { ...regex, 'denylist-source-range': '192.0.2.1' }, { path: '/(a|aa)+(b|c)' });
    await newer('frontend', 'split.com', regex, { path: '/(.*)' });
    await newer('padded', 'split.com', regex, { path: '/(.*)(longer)?(still)?' });
    await newer('canary', host, { canary: 'true', 'canary-weight': '100' });
    await newer('ecdsa', host, { 'ssl-redirect': 'false' }, { path: '/blog', tls: { secretName: 'ecdsa' } });
    await newer('unnamed', 'unnamed.com', {}, { tls: { secretName: 'ecdsa', hosts: [] } });
    await newer('passthrough', host, { 'ssl-passthrough': 'true' }, { path: '/wiki' });
    await newer('wildcard', '*.example.com', { 'ssl-passthrough': 'true' }, { tls: { secretName: 'ecdsa' } });
    await newer('exact', host, {}, { pathType: 'Exact' });
    await newer('everything', host, regex, { path: '/.+' });
    await newer('pattern', host, regex, { path: '/forum(/|$)(.*)' });
    await newer('challenge', host, {}, { path: '/.well-known/acme-challenge' });
    await newer('well-known', 'api.com', {}, { path: '/.well-known' });
    await newer('alternative', 'own.com', regex, { path: '/api|/' });
    await newer('suffix', 'shop.example', regex, { path: '.*' });
    await newer('alias', 'alias.com', { 'server-alias': 'api.com' });
    await newer('intruder', 'a.private.com');
    await newer('cors', 'cors.com', { 'enable-cors': 'true', 'cors-allow-headers': "x'\n  http-request deny" });
    await newer('broken', 'broken.com', {}, { tls: { secretName: 'broken' } });
    await newer('weak', 'weak.com', {}, { tls: { secretName: 'weak' } });
    await newer('slow', 'slow.com', regex, { path: '/(a|aa)+b|/(a|aa)+!' });
    await newer('open', 'guarded.com');
    await newer(
      'guarded',
      'guarded.com',
      { ...regex, 'denylist-source-range': '127.0.0.1' },
      { path: '/(a|aa)+b|/(a|aa)+!' },
    );
    await newer('local', 'local.com', { 'auth-url': `http://127.0.0.1:${httpPort}/` });
    await client.create(INGRESSES, {
      metadata: { namespace: 'other', name: 'default' },
      spec: {
        ingressClassName: 'skein',
        defaultBackend: { service: { name: 'theirs', port: { number: 80 } } },
        rules: [{ host: 'api.com' }],
      },
    });

    const metadata = { namespace: 'other', name: 'gateway' };
    await client.create(GATEWAYCLASSES, {
      metadata: { name: 'skein' },
      spec: { controllerName: 'skein.dev/gateway' },
    });
    const listeners: Gateway['spec']['listeners'] = [
      { name: 'http', port: httpPort, protocol: 'HTTP' },
      { name: 'https', port: httpsPort, protocol: 'HTTPS', tls: { certificateRefs: [{ name: 'ecdsa' }] } },
      { name: 'tls', port: httpsPort, protocol: 'TLS', hostname: host, tls: { mode: 'Passthrough' } },
    ];
    await client.create(GATEWAYS, { metadata, spec: { gatewayClassName: 'skein', listeners } });
    const spec = { parentRefs: [{ name: 'gateway' }], hostnames: [host] };
    const backendRefs = [{ name: 'theirs', port: 80 }];
    await client.create(HTTPROUTES, {
      metadata,
      spec: { ...spec, rules: [{ matches: [{ method: 'GET' }], backendRefs }] },
    });
    await client.create(TLSROUTES, { metadata, spec: { ...spec, rules: [{ backendRefs }] } });

    await client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    await untilPassing(async () => assert.equal(await bench.podOf('/', 'alias.com'), 'b1'));
    await bench.settled();
  });

  after(() => bench?.stop());

  it('keep their requests, whatever canary, pattern or Gateway route a newer namespace adds', async () => {
    for (const path of ['/', '/cart', '/.well-known/acme-challenge/x']) {
      assert.equal(await bench.podOf(path, 'shop.example.com'), 'a1', path);
    }
    await reported(/^canary CanaryWithoutMain/m);
    await reported(/^everything RouteNotUsed: .* an older object in another namespace/m);
    await reported(/^gateway RouteNotUsed: shop.example.com\/: an older object/m);
  });

  it('keep their certificate, and their TLS is not passed to others', async () => {
    const { shown, headers } = await bench.ask('/', 'shop.example.com', { tls: true });
    assert.deepEqual([shown, headers['x-pod']], ['owner', 'a1']);
    await reported(/^ecdsa CertificateNotUsed: .* belongs to another namespace/m);
    await reported(/^passthrough RouteNotUsed: TLS is not passed through/m);
  });

  it("do not get another namespace's alias or default backend", async () => {
    assert.equal((await bench.ask('/', 'api.com')).status, 404);
  });

  it('go on sharing a host that they served together before there was a record, unless its owner says otherwise', async () => {
    assert.equal(await bench.podOf('/blog', 'shop.example.com'), 'b1');
    assert.equal(await bench.podOf('/forum/1', 'shop.example.com'), 'b1');
    assert.equal(await bench.podOf('/', 'a.private.com'), 'a1');
    await reported(/^intruder RouteNotUsed: .* does not share it/m);
  });

  it('may add a catch-all pattern that is tried after the older patterns', async () => {
    assert.equal(await bench.podOf('/index.html', 'split.com'), 'b1');
    assert.equal(await bench.podOf('/api/users', 'split.com'), 'a1');
    await reported(/^padded RouteNotUsed: .* an older object in another namespace/m);
  });

  it("cannot answer ACME challenges for another namespace's host through a shorter path", async () => {
    for (const host of ['split.com', 'api.com']) {
      assert.equal(await bench.podOf('/.well-known/security.txt', host), 'b1', host);
      assert.equal((await bench.ask('/.well-known/acme-challenge/x', host)).status, 404, host);
    }
    assert.equal(await bench.podOf('/.well-known/acme-challenge/x', 'alias.com'), 'b1');
  });

  it('cannot add lines to the configuration', async () => {
    assert.equal(await bench.podOf('/', 'cors.com'), 'b1');
    await reported(/^cors AnnotationNotUsed: enable-cors needs cors-allow-headers/m);
  });

  it('lose only the certificate if it is broken or HAProxy rejects it', async () => {
    for (const host of ['broken.com', 'weak.com']) assert.equal(await bench.podOf('/', host, { tls: true }), 'b1');
    await reported(/^broken CertificateNotUsed: Secret broken has an invalid certificate in the chain/m);
    await reported(/^weak CertificateNotUsed: Secret other\/weak: /m);
  });

  it('have their patterns stopped after a limited number of steps', async () => {
    assert.equal((await bench.ask('/aaa!', 'slow.com')).status, 200);
    // Matches the second alternative, after about a million steps in the first.
    assert.equal((await bench.ask(`/${'a'.repeat(28)}!`, 'slow.com')).status, 404);
  });

  it('cannot be tricked out of an access control by a path that exhausts those steps', async () => {
    const paths = ['/open', '/aaa!', `/${'a'.repeat(28)}!`];
    const statuses = await Promise.all(paths.map(async (path) => (await bench.ask(path, 'guarded.com')).status));
    assert.deepEqual(statuses, [200, 403, 400]);
  });

  it("keep an exact path that exhausts the steps of a newer namespace's protected pattern", async () => {
    assert.equal(await bench.podOf(`/${'a'.repeat(28)}`, 'exact.com'), 'a1');
    assert.equal((await bench.ask(`/${'a'.repeat(29)}`, 'exact.com')).status, 400);
  });

  it("cannot send auth-url to the machine's loopback address", async () => {
    assert.equal((await bench.ask('/', 'local.com')).status, 503);
    await reported(/^local AnnotationNotUsed: auth-url must not be a loopback/m);
  });

  it('serve a host only for its recorded owner, however old the others are', async () => {
    const owner = (namespace: string, ...sharedWith: string[]) => JSON.stringify({ namespace, sharedWith });
    const data = { 'shop.example.com': owner('ns'), 'split.com': owner('other'), 'down.private.com': owner('gone') };
    await bench.client.create(CONFIGMAPS, { metadata: { ...HOST_RECORD }, data });
    await untilPassing(async () => assert.equal(await bench.podOf('/blog', 'shop.example.com'), 'a1'));
    await reported(/^backend RouteNotUsed: .* does not share it/m);
    assert.equal(await bench.podOf('/api/users', 'split.com'), 'b1');
    // Its owner serves nothing, and the wildcard above it is another's.
    assert.equal((await bench.ask('/', 'down.private.com')).status, 404);
  });
});
