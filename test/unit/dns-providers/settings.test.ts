import assert from 'node:assert/strict';
import { providerFor, readProviders, type Purpose } from '../../../src/dns-providers/settings.js';
import { providerSecret } from '../../integration/dns-providers/name-server.js';

const RFC2136 = {
  provider: 'rfc2136',
  zone: 'Example.com.',
  namespaces: 'shop',
  server: 'ns.example.com',
  tsigKeyName: 'k',
  tsigSecret: 'c2VjcmV0\n',
};

describe('the settings of DNS providers', () => {
  it('are read only from Secrets of their type in kube-system', () => {
    const secret = providerSecret(RFC2136);
    const others = [
      { ...secret, type: 'Opaque' },
      { ...secret, metadata: { ...secret.metadata, namespace: 'shop', name: 'zone' } },
    ];
    assert.deepEqual(readProviders(others), { valid: [], problems: [] });
    assert.equal(readProviders([secret]).valid[0]?.zone, 'example.com');
  });

  it('take servers by name or address, with or without a port', () => {
    const nameServers = 'a.example.com, 192.0.2.1:5353 2001:db8::1,[2001:db8::2]:54';
    assert.deepEqual(readProviders([providerSecret({ ...RFC2136, nameServers })]).valid[0]?.nameServers, [
      { host: 'a.example.com', port: 53 },
      { host: '192.0.2.1', port: 5353 },
      { host: '2001:db8::1', port: 53 },
      { host: '2001:db8::2', port: 54 },
    ]);
  });

  for (const [data, message] of [
    [{ namespaces: '' }, /namespaces is missing/],
    [{ domain: 'shop.example.com' }, /a key must be one of .*, not "domain"/],
    [{ domains: 'badexample.com' }, /not in the zone/],
    [{ zone: 'a..b' }, /not a DNS name/],
    [{ ttl: '0' }, /ttl must be/],
    [{ use: 'all' }, /use must be one of certificates, records/],
    [{ addresses: 'example.com' }, /not an IP address/],
    [{ server: 'ns:70000' }, /not HOST or HOST:PORT/],
    [{ tsigAlgorithm: 'hmac-md5' }, /tsigAlgorithm must be/],
    [{ tsigSecret: 'my password' }, /tsigSecret must be base64, as in the key file$/],
  ] as const) {
    it(`are refused with ${JSON.stringify(data)}`, () => {
      const { valid, problems } = readProviders([providerSecret({ ...RFC2136, ...data })]);
      assert.deepEqual(valid, []);
      assert.match(problems[0]?.message ?? '', message);
    });
  }

  it('give a namespace only the domains and uses that they name, from the longest zone', () => {
    const { valid } = readProviders([
      providerSecret({ ...RFC2136, domains: 'shop.example.com' }, 'outer'),
      providerSecret({ ...RFC2136, zone: 'eu.shop.example.com', namespaces: '*', use: 'records' }, 'inner'),
    ]);
    const chosen = (purpose: Purpose, namespace: string, host: string) =>
      providerFor(valid, purpose, namespace, host)?.secret.metadata.name;
    assert.equal(chosen('certificates', 'shop', '*.shop.example.com'), 'outer');
    assert.equal(chosen('certificates', 'shop', 'a.eu.shop.example.com'), 'outer');
    assert.equal(chosen('records', 'shop', 'a.eu.shop.example.com'), 'inner');
    assert.equal(chosen('records', 'blog', 'a.eu.shop.example.com'), 'inner');
    assert.equal(chosen('certificates', 'blog', 'shop.example.com'), undefined);
    for (const host of ['*.example.com', 'mail.example.com', 'myshop.example.com'])
      assert.equal(chosen('certificates', 'shop', host), undefined);
  });
});
