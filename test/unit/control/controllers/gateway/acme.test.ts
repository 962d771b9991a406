import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { GATEWAYCLASSES, GATEWAYS } from '../../../../../src/api/gateway/resources.js';
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES, NODES, SECRETS } from '../../../../../src/api/resource.js';
import { acmeController } from '../../../../../src/control/controllers/gateway/acme/controller.js';
import {
  RateLimitedError,
  type AcmeIssuer,
  type RenewalWindow,
} from '../../../../../src/control/controllers/gateway/acme/issuer.js';
import { harness, type Harness } from '../harness.js';
import { wantedCertificates } from '../../../../../src/control/controllers/gateway/acme/wanted.js';
import type { DnsProvider } from '../../../../../src/dns-providers/settings.js';
import { dnsNetwork } from '../../../../../src/dns-providers/network.js';

const DAY_MS = 86_400_000;

/** A certificate in PEM for these names, from now on for so many days. */
function certificate(hosts: readonly string[], days = 90): string {
  const names = hosts.map((host) => `DNS:${host}`).join(',');
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', '/dev/null'];
  const rest = ['-subj', '/CN=x', '-addext', `subjectAltName=${names}`, '-days', String(days)];
  return execFileSync('openssl', ['req', '-x509', ...key, ...rest], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
}

describe('certificates of an ACME issuer', () => {
  let h: Harness;
  let asked: string[][];
  let answers: string[];
  let fails: Error | undefined;
  let window: RenewalWindow | undefined;
  let replaced: string | undefined;

  const issuer: AcmeIssuer = {
    newAccountKey: async () => 'account',
    renewalWindow: async () => window,
    issue: async ({ accountKey }, hosts, publish, replaces) => {
      replaced = replaces;
      assert.equal(accountKey, 'account');
      asked.push([...hosts]);
      await publish(new Map([['token', 'answer']]), new Map());
      if (fails !== undefined) throw fails;
      return { certificate: certificate(hosts), key: 'key' };
    },
  };

  beforeEach(async () => {
    h = harness();
    // The issuer's certificates are made by the machine's clock.
    await h.clock.advance(Math.max(0, Date.now() - h.clock.nowMs()));
    [asked, answers, fails, window] = [[], [], undefined, undefined];
    await h.client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    await h.client.create(NODES, { metadata: { name: 'n' } });
    const node = await h.client.get(NODES, '', 'n');
    const status = {
      addresses: [{ type: 'InternalIP', address: '10.0.0.1' }],
      conditions: [{ type: 'Ready', status: 'True' }],
    };
    await h.client.updateStatus(NODES, { ...node, status });
    const probe = async (address: string, token: string) => {
      answers.push(`${address} ${token}`);
      return map('skein-acme-challenges')?.data?.[token];
    };
    await h.run(acmeController(h, { issuer, probe, dns: dnsNetwork(h) }));
  });
  afterEach(() => h.stop());

  const map = (name: string) => h.client.all(CONFIGMAPS).find(({ metadata }) => metadata.name === name);
  const secret = (name: string) => h.client.all(SECRETS).find(({ metadata }) => metadata.name === name);
  const ingress = (
    name: string,
    hosts: string[],
    annotations: Record<string, string> = { 'kubernetes.io/tls-acme': 'true' },
  ) =>
    h.client.create(INGRESSES, {
      metadata: { namespace: 'ns', name, annotations },
      spec: { ingressClassName: 'skein', tls: [{ hosts, secretName: `${name}-tls` }] },
    });

  it('are asked for where the annotation says so, once, and put into the Secret', async () => {
    await ingress('web', ['www.example.com', 'example.com']);
    await ingress('plain', ['plain.example.com'], {});
    await ingress('theirs', ['b.example.com'], { 'kubernetes.io/tls-acme': 'true', 'cert-manager.io/issuer': 'x' });
    await h.clock.advance(2_000);
    assert.deepEqual(asked, [['example.com', 'www.example.com']]);
    assert.deepEqual(answers, ['10.0.0.1 token']);
    assert.equal(secret('web-tls')?.type, 'kubernetes.io/tls');
    assert.equal(Buffer.from(secret('web-tls')?.data?.['tls.key'] ?? '', 'base64').toString(), 'key');
    assert.deepEqual(map('skein-acme-challenges')?.data ?? {}, {});
    await h.clock.advance(DAY_MS);
    assert.equal(asked.length, 1);
  });

  it('leave out the hosts that a wildcard of the same Secret covers', () => {
    const object = { metadata: { namespace: 'ns', annotations: { 'kubernetes.io/tls-acme': 'true' } } };
    const users = [['*.example.com'], ['www.example.com', 'example.com', 'a.b.example.com', '*.c.example.com']];
    const provider = {
      purposes: ['certificates'],
      namespaces: ['*'],
      domains: ['example.com'],
    } as unknown as DnsProvider;
    const { certificates } = wantedCertificates(
      users.map((hosts) => ({ object, secretName: 'tls', hosts })),
      () => true,
      [provider],
    );
    const { hosts, byDns } = certificates.get('ns/tls') ?? assert.fail('no certificate');
    assert.deepEqual(hosts, ['*.c.example.com', '*.example.com', 'a.b.example.com', 'example.com']);
    assert.deepEqual([...byDns.keys()].toSorted(), hosts);
  });

  it('are asked for listeners of Gateways, too', async () => {
    const listener = (name: string, hostname: string, tls: object) => ({
      name,
      hostname,
      port: 443,
      protocol: 'HTTPS',
      tls,
    });
    const annotations = { 'kubernetes.io/tls-acme': 'true' };
    const own = { certificateRefs: [{ name: 'site-tls' }] };
    const listeners = [
      listener('a', 'a.example.com', own),
      listener('b', 'b.example.com', own),
      listener('lent', 'c.example.com', { certificateRefs: [{ name: 'theirs', namespace: 'other' }] }),
    ];
    for (const [name, controllerName] of [
      ['skein', 'skein.dev/gateway'],
      ['other', 'example.com/other'],
    ] as const) {
      await h.client.create(GATEWAYCLASSES, { metadata: { name }, spec: { controllerName } });
      await h.client.create(GATEWAYS, {
        metadata: { namespace: name, name, annotations },
        spec: { gatewayClassName: name, listeners },
      });
    }
    await h.clock.advance(2_000);
    assert.deepEqual(asked, [['a.example.com', 'b.example.com']]);
    assert.equal(secret('site-tls')?.metadata.namespace, 'skein');
  });

  it('are renewed after two thirds of their life, and not all the time when a clock is wrong', async () => {
    await ingress('web', ['example.com']);
    await h.clock.advance(59 * DAY_MS);
    assert.equal(asked.length, 1);
    await h.clock.advance(1.2 * DAY_MS);
    assert.equal(asked.length, 2);
    // These are made by the machine's clock, so each of them looks old at once.
    await h.clock.advance(DAY_MS);
    assert.equal(asked.length, 4);
  });

  it('are renewed early when the server suggests it', async () => {
    await ingress('web', ['example.com']);
    await h.clock.advance(5 * DAY_MS);
    const first = Buffer.from(secret('web-tls')?.data?.['tls.crt'] ?? '', 'base64').toString();
    window = { startMs: h.clock.nowMs() - 2 * DAY_MS, endMs: h.clock.nowMs() - DAY_MS };
    await h.clock.advance(DAY_MS / 4 + 60_000);
    assert.deepEqual([asked.length, replaced], [2, first]);
  });

  it('are tried again when a rate limit ends, and not before', async () => {
    fails = new RateLimitedError('too many certificates', String(34 * 3600));
    await ingress('web', ['example.com']);
    await h.clock.advance(33.9 * 3_600_000);
    assert.equal(asked.length, 1);
    await h.clock.advance(0.2 * 3_600_000);
    assert.equal(asked.length, 2);
  });

  it("are not ordered for another namespace's host", async () => {
    await h.client.create(INGRESSES, {
      metadata: { namespace: 'older', name: 'shop' },
      spec: { ingressClassName: 'skein', rules: [{ host: 'shop.example.com' }, { host: '*.shop.example.com' }] },
    });
    await h.clock.advance(2_000);
    await ingress('web', ['shop.example.com', 'a.shop.example.com', 'own.example.com']);
    await h.clock.advance(2_000);
    assert.deepEqual(asked, [['own.example.com']]);
  });

  it('are not written over what somebody else put there', async () => {
    await h.client.create(SECRETS, {
      metadata: { namespace: 'ns', name: 'web-tls' },
      data: { 'tls.crt': 'eA==' },
    });
    await ingress('web', ['example.com']);
    await h.clock.advance(60_000);
    assert.deepEqual(asked, []);
  });

  it('are tried again after 2, 12 and 32 minutes when the issuer refuses, and at once for other hosts', async () => {
    fails = new Error('no such host');
    await ingress('web', ['example.com']);
    const counts: number[] = [];
    for (const minutes of [1, 2, 10, 20, 27]) {
      await h.clock.advance(minutes * 60_000);
      counts.push(asked.length);
    }
    assert.deepEqual(counts, [1, 2, 3, 4, 4]);
    fails = undefined;
    const [present] = h.client.all(INGRESSES);
    assert.ok(present);
    await h.client.update(INGRESSES, {
      ...present,
      spec: { ...present.spec, tls: [{ hosts: ['other.example.com'], secretName: 'web-tls' }] },
    });
    await h.clock.advance(2_000);
    assert.deepEqual(asked.at(-1), ['other.example.com']);
    assert.ok(secret('web-tls'));
  });
});
