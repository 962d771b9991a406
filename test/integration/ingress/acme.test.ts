/** Certificates by a real ACME server (pebble), whose challenges HAProxy or a real name server (Knot) answers. */
import assert from 'node:assert/strict';
import { spawn, spawnSync, type ChildProcess } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { systemClock } from '../../../src/base/clock.js';
import type { Service as Running } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { CONFIGMAPS, EVENTS, INGRESSCLASSES, INGRESSES, NODES, SECRETS } from '../../../src/api/resource.js';
import { eventRecorders } from '../../../src/control/controllers/deps.js';
import { challengeProbe } from '../../../src/control/controllers/gateway/acme/challenge-probe.js';
import { acmeController } from '../../../src/control/controllers/gateway/acme/controller.js';
import { acmeIssuer } from '../../../src/control/controllers/gateway/acme/issuer.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';
import { freePort } from '../../support/ports.js';
import { untilPassing, makeCertificate, ProxyBench } from './harness.js';
import { dnsNetwork } from '../../../src/dns-providers/network.js';
import { ManualMajority } from '../../simulator/manual-majority.js';
import { providerSecret, startNameServer, type NameServer } from '../dns-providers/name-server.js';
import { certificateRule } from '../../../src/api/problems/certificates.js';
import { type World } from '../../../src/api/problems/problem.js';

const tlsAnswer = (port: number) =>
  new Promise<void>((resolve, reject) => {
    const socket = connect({ host: 'localhost', port, rejectUnauthorized: false }, () => {
      socket.destroy();
      resolve();
    });
    socket.on('error', reject);
  });

describe('certificates for Ingresses', function () {
  this.timeout(120_000);
  let bench: ProxyBench;
  let names: NameServer;
  const programs: ChildProcess[] = [];
  const running: Running[] = [];

  before(async function () {
    if (spawnSync('pebble', ['-version']).error) {
      process.stdout.write('      !! SKIPPED: pebble is not installed\n');
      return this.skip();
    }
    const started = await ProxyBench.start();
    if (!started) return this.skip();
    bench = started;
    const { client, directory, httpPort } = bench;
    names = await startNameServer({
      zone: 'example.com',
      records: ['www', 'second', 'third'].map((name) => `${name} A 127.0.0.1`),
    });
    const server = await startPebble(directory, httpPort);
    await client.create(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    await client.create(CONFIGMAPS, {
      metadata: { namespace: 'kube-system', name: 'skein-acme' },
      data: { server: server.url, ca: server.certificate },
    });
    await client.create(NODES, { metadata: { name: 'n' } });
    await client.updateStatus(NODES, {
      ...(await client.get(NODES, '', 'n')),
      status: {
        addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
        conditions: [{ type: 'Ready', status: 'True' }],
      },
    });
    const environment = { client, clock: systemClock, random: seededRandom(1), log: silentLogger, metrics: noMetrics };
    const informers = new InformerSet(environment);
    const deps = { ...environment, informers, events: eventRecorders(environment), majority: new ManualMajority() };
    const options = { issuer: acmeIssuer, probe: challengeProbe(httpPort), dns: dnsNetwork(environment) };
    running.push(acmeController(deps, options), informers);
    for (const service of running.toReversed()) await service.start();
  });

  after(async () => {
    for (const service of running) await service.stop();
    for (const { metadata } of bench?.client.all(INGRESSES) ?? []) {
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
    await names?.stop();
    for (const program of programs) program.kill('SIGKILL');
  });

  async function startPebble(directory: string, httpPort: number): Promise<{ url: string; certificate: string }> {
    const [api, management] = [await freePort(), await freePort()];
    const { crt, key } = await makeCertificate(directory, 'localhost', ['-addext', 'subjectAltName=DNS:localhost']);
    const [certificate, privateKey, settings] = ['pebble.crt', 'pebble.key', 'pebble.json'].map((name) =>
      join(directory, name),
    );
    assert.ok(certificate && privateKey && settings);
    await writeFile(certificate, crt);
    await writeFile(privateKey, key);
    const pebble = {
      listenAddress: `127.0.0.1:${api}`,
      managementListenAddress: `127.0.0.1:${management}`,
      certificate,
      privateKey,
      httpPort,
      tlsPort: 1,
    };
    await writeFile(settings, JSON.stringify({ pebble }));
    programs.push(
      spawn('pebble', ['-config', settings, '-dnsserver', names.server], {
        env: { ...process.env, PEBBLE_VA_NOSLEEP: '1' },
        stdio: 'ignore',
      }),
    );
    await untilPassing(() => tlsAnswer(api));
    return { url: `https://localhost:${api}/dir`, certificate: crt };
  }

  const secret = (name: string) => bench.client.all(SECRETS).find(({ metadata }) => metadata.name === name);
  const ingress = (name: string, host: string, ...more: string[]) =>
    bench.client.create(INGRESSES, {
      metadata: { namespace: 'ns', name, annotations: { 'kubernetes.io/tls-acme': 'true' } },
      spec: {
        ingressClassName: 'skein',
        tls: [{ hosts: [host, ...more], secretName: `${name}-tls` }],
        rules: [
          {
            host,
            http: {
              paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'a', port: { number: 80 } } } }],
            },
          },
        ],
      },
    });

  const events = () =>
    bench.client
      .all(EVENTS)
      .map(({ reason, message }) => `${reason}: ${message}`)
      .join('\n');

  const certificateOf = (name: string) =>
    new X509Certificate(Buffer.from(secret(`${name}-tls`)?.data?.['tls.crt'] ?? '', 'base64'));

  it('are got, kept as Secrets, and shown to clients', async () => {
    await ingress('web', 'www.example.com');
    await untilPassing(async () => {
      const { headers } = await bench.ask('/', 'www.example.com', { tls: true });
      assert.equal(headers['x-pod'], 'a1');
      assert.equal(certificateOf('web').checkHost('www.example.com'), 'www.example.com');
      assert.match(certificateOf('web').issuer, /Pebble/);
    });
    await untilPassing(() => assert.match(events(), /^CertificateIssued/m));
  });

  it('are got again with the account of before, whose address may have changed', async () => {
    await ingress('second', 'second.example.com');
    await untilPassing(() => assert.ok(certificateOf('second').checkHost('second.example.com')));
    const data = { email: 'ann@example.com' };
    await bench.client.patch(CONFIGMAPS, 'kube-system', 'skein-acme', 'merge', { data });
    await ingress('third', 'third.example.com');
    await untilPassing(() => assert.ok(certificateOf('third').checkHost('third.example.com')));
  });

  it('are issued for the good names although one has no address and the server refuses another', async () => {
    await ingress('mixed', 'second.example.com', 'missing.example.com', 'xn--a.example.com');
    await untilPassing(() => assert.equal(certificateOf('mixed').subjectAltName, 'DNS:second.example.com'));
    await untilPassing(() => {
      const list = bench.client.all.bind(bench.client) as World['list'];
      const problems = certificateRule()({ list, nowMs: Date.now(), missing: [], majority: undefined });
      const own = problems.filter(({ rule }) => rule === 'CertificateMissing');
      assert.deepEqual(
        own.map(({ title }) => title),
        [
          'Ingress ns/mixed has no certificate for missing.example.com',
          'Ingress ns/mixed has no certificate for xn--a.example.com',
        ],
      );
      assert.match(own[0]?.cause ?? '', /does not accept the name: .*(resolve|lookup|DNS)/i);
      assert.match(own[0]?.remedy ?? '', /^Give the name a DNS record/);
    });
  });

  it('are issued for a wildcard by DNS-01 once a provider allows it and its key is right', async () => {
    await ingress('all', '*.apps.example.com', 'apps.example.com');
    await untilPassing(() => assert.match(events(), /a wildcard certificate needs a DNS provider/));
    const data = { ...names.secretData('ns'), domains: 'apps.example.com' };
    await bench.client.create(SECRETS, providerSecret({ ...data, tsigSecret: 'd3Jvbmc=' }));
    await untilPassing(() => assert.match(events(), /^CertificateNotIssued: .*the TSIG secret is wrong/m));

    await bench.client.patch(SECRETS, 'kube-system', 'zone', 'merge', { data: providerSecret(data).data });
    await untilPassing(async () => {
      assert.deepEqual(certificateOf('all').subjectAltName?.split(', ').toSorted(), [
        'DNS:*.apps.example.com',
        'DNS:apps.example.com',
      ]);
      assert.deepEqual(await names.resolve('_acme-challenge.apps.example.com', 'TXT'), []);
      assert.equal((await bench.ask('/', 'shop.apps.example.com', { tls: true })).headers['x-pod'], 'a1');
    });
    // Otherwise it would be ordered again and again.
    assert.ok(certificateOf('all').checkHost('*.apps.example.com', { subject: 'never' }));
  });

  it('are issued for a host without an address by DNS-01, together with one by HTTP-01', async () => {
    await ingress('private', 'private.apps.example.com', 'third.example.com');
    await untilPassing(() => assert.ok(certificateOf('private').checkHost('private.apps.example.com')));
    assert.ok(certificateOf('private').checkHost('third.example.com'));
  });

  it('report a provider whose settings are wrong', async () => {
    await bench.client.create(SECRETS, providerSecret({ provider: 'route53' }, 'other'));
    await untilPassing(() =>
      assert.match(events(), /^InvalidDnsProvider: Secret kube-system\/other: provider must be one of/m),
    );
  });
});
