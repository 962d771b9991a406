/** Two clusters that are the home of one namespace in turn, and a real name server. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { requireAddress } from '../../../src/base/ip-address.js';
import type { Service } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { PROTECTIONS, type Protection } from '../../../src/api/federation/protection.js';
import { GATEWAYS, HTTPROUTES } from '../../../src/api/gateway/resources.js';
import type { KubeObject } from '../../../src/api/object.js';
import { EVENTS, INGRESSES, NODES, SECRETS, SERVICES } from '../../../src/api/resource.js';
import { dnsNetwork } from '../../../src/dns-providers/network.js';
import { readProviders } from '../../../src/dns-providers/settings.js';
import { dnsRecords } from '../../../src/features/federation/records/controller.js';
import { pointHost } from '../../../src/features/federation/records/point-host.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { untilPassing } from '../ingress/harness.js';
import { providerSecret, startNameServer, type NameServer } from './name-server.js';

describe('the DNS records of a protected namespace', function () {
  this.timeout(120_000);
  const base = { clock: systemClock, random: seededRandom(1), log: silentLogger, metrics: noMetrics };
  const running: Service[] = [];
  let names: NameServer;

  beforeEach(async () => {
    const records = ['www A 192.0.2.99', 'www AAAA 2001:db8::99', 'blog A 192.0.2.98', 'alias CNAME www'];
    names = await startNameServer({ zone: 'example.com', records });
  });
  afterEach(async () => {
    for (const service of running.splice(0)) await service.stop();
    await names?.stop();
  });

  const serving = (epoch: number, status: 'True' | 'False' = 'True') => ({
    epoch,
    conditions: [{ type: 'Serving', status, reason: '', message: '' }],
  });
  const ingress = (namespace: string, ip: string, ...hosts: string[]) => ({
    metadata: { namespace, name: 'web' },
    spec: { rules: hosts.map((host) => ({ host: `${host}.example.com` })) },
    status: { loadBalancer: { ingress: [{ ip }] } },
  });
  const pointsTo = (host: string, ...addresses: string[]) =>
    untilPassing(async () => assert.deepEqual(await names.resolve(`${host}.example.com`, 'A'), addresses));

  async function cluster(status: Protection['status'], fill: (client: MemoryClient) => void, settings = {}) {
    const client = new MemoryClient(base);
    const spec = { peer: 'other', mode: 'Available', copyOf: { uid: 'one' } };
    client.seed(PROTECTIONS, { metadata: { name: 'shop' }, spec, status } as Protection);
    client.seed(SECRETS, providerSecret({ ...names.secretData('*'), ...settings }));
    fill(client);
    const service = dnsRecords({ ...base, client }, dnsNetwork(base));
    running.push(service);
    await service.start();
    return client;
  }

  it('follow the home, and are not taken back by a former one', async () => {
    const standby = await cluster(serving(1, 'False'), (client) =>
      client.seed(INGRESSES, ingress('shop', '192.0.2.2', 'www')),
    );
    await cluster(serving(1), (client) => client.seed(INGRESSES, ingress('shop', '192.0.2.1', 'www')));
    await pointsTo('www', '192.0.2.1');
    assert.deepEqual(await names.resolve('www.example.com', 'AAAA'), []);

    await standby.updateStatus(PROTECTIONS, {
      ...(await standby.get(PROTECTIONS, '', 'shop')),
      status: serving(2),
    });
    await pointsTo('www', '192.0.2.2');

    // Hosts are written in the order of their names.
    const former = await cluster(serving(1), (client) =>
      client.seed(INGRESSES, ingress('shop', '192.0.2.1', 'www', 'zzz')),
    );
    await pointsTo('zzz', '192.0.2.1');
    assert.deepEqual(await names.resolve('www.example.com', 'A'), ['192.0.2.2']);
    await untilPassing(() =>
      assert.match(
        former
          .all(EVENTS)
          .map(({ message }) => message)
          .join(),
        /a later home has written it/,
      ),
    );
  });

  it('are those of Ingresses, Gateways, routes and Services, at external addresses, and of no other namespace', async () => {
    const client = await cluster(serving(1), (made) => {
      const metadata = { namespace: 'shop', name: 'web' };
      const addresses = [
        { type: 'InternalIP', address: '10.0.0.1' },
        { type: 'ExternalIP', address: '192.0.2.1' },
      ];
      const annotations = { 'external-dns.alpha.kubernetes.io/hostname': 'DB.example.com., not a name' };
      const objects = [
        [NODES, { metadata: { name: 'n' }, status: { addresses } }],
        [INGRESSES, ingress('blog', '10.0.0.1', 'blog')],
        [INGRESSES, ingress('shop', '10.0.0.1', '*.apps', 'alias', 'blog', 'www')],
        [
          GATEWAYS,
          {
            metadata,
            spec: { listeners: [{ hostname: 'gate.example.com' }] },
            status: { addresses: [{ value: '192.0.2.3' }] },
          },
        ],
        [HTTPROUTES, { metadata, spec: { hostnames: ['route.example.com'], parentRefs: [{ name: 'web' }] } }],
        [
          SERVICES,
          { metadata: { ...metadata, annotations }, status: { loadBalancer: { ingress: [{ ip: '192.0.2.4' }] } } },
        ],
      ] as const;
      for (const [resource, object] of objects) made.seed<KubeObject>(resource, object);
    });
    for (const [host, address] of [
      ['www', 1],
      ['any.apps', 1],
      ['gate', 3],
      ['route', 3],
      ['db', 4],
    ] as const)
      await pointsTo(host, `192.0.2.${address}`);
    assert.deepEqual(await names.resolve('blog.example.com', 'A'), ['192.0.2.98']);
    await untilPassing(() => {
      const warnings = client.all(EVENTS).filter(({ reason }) => reason === 'DnsNotUpdated');
      assert.match(warnings.map(({ message }) => message).join(), /alias.example.com has a CNAME record/);
    });
  });

  it("point to the provider's addresses if it names any", async () => {
    await cluster(serving(1), (client) => client.seed(INGRESSES, ingress('shop', '10.0.0.1', 'www')), {
      addresses: '192.0.2.7,2001:db8::7',
    });
    await pointsTo('www', '192.0.2.7');
    assert.deepEqual(await names.resolve('www.example.com', 'AAAA'), ['2001:db8::7']);
  });

  it('are written only when they differ, and by the newest protection whatever the epochs', async () => {
    const [provider] = readProviders([providerSecret(names.secretData('*'))]).valid;
    assert.ok(provider);
    const zone = await dnsNetwork(base).zone(provider);
    const created = { a: '2026-01-01T00:00:00Z', b: '2026-01-02T00:00:00Z' };
    const point = (protection: 'a' | 'b', epoch: number) =>
      pointHost(zone, 'www.example.com', [requireAddress('192.0.2.1')], {
        protection,
        epoch,
        created: created[protection],
      });
    assert.deepEqual(
      [await point('a', 10), await point('a', 10), await point('a', 9), await point('b', 1), await point('a', 11)],
      ['changed', 'unchanged', 'superseded', 'changed', 'superseded'],
    );
  });
});
