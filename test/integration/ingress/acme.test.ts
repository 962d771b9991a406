/** Certificates by a real ACME server (pebble), whose questions HAProxy answers. */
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
import { CONFIGMAPS, INGRESSCLASSES, INGRESSES, NODES, SECRETS } from '../../../src/api/resource.js';
import type { ConfigMap, Event, Node, Secret } from '../../../src/api/types/core-v1.js';
import type { Ingress, IngressClass } from '../../../src/api/types/networking-v1.js';
import { eventRecorders } from '../../../src/control/controllers/deps.js';
import { challengeProbe } from '../../../src/control/controllers/gateway/acme/challenge-probe.js';
import { acmeController } from '../../../src/control/controllers/gateway/acme/controller.js';
import { acmeIssuer } from '../../../src/control/controllers/gateway/acme/issuer.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';
import { eventually, freePort, makeCertificate, ProxyBench } from './harness.js';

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
    const server = await startPebble(directory, httpPort);
    await client.create<IngressClass>(INGRESSCLASSES, {
      metadata: { name: 'skein' },
      spec: { controller: 'skein.dev/ingress' },
    });
    await client.create<ConfigMap>(CONFIGMAPS, {
      metadata: { namespace: 'kube-system', name: 'skein-acme' },
      data: { server: server.url, ca: server.certificate },
    });
    await client.create<Node>(NODES, { metadata: { name: 'n' } });
    await client.updateStatus<Node>(NODES, {
      ...(await client.get<Node>(NODES, '', 'n')),
      status: {
        addresses: [{ type: 'InternalIP', address: '127.0.0.1' }],
        conditions: [{ type: 'Ready', status: 'True' }],
      },
    });
    const environment = { client, clock: systemClock, random: seededRandom(1), log: silentLogger, metrics: noMetrics };
    const informers = new InformerSet(environment);
    const deps = { ...environment, informers, events: eventRecorders(environment) };
    running.push(acmeController(deps, { issuer: acmeIssuer, probe: challengeProbe(httpPort) }), informers);
    for (const service of running.toReversed()) await service.start();
  });

  after(async () => {
    for (const service of running) await service.stop();
    for (const { metadata } of bench?.client.all<Ingress>(INGRESSES) ?? []) {
      await bench.client.delete(INGRESSES, 'ns', metadata.name ?? '');
    }
    await bench?.stop();
    for (const program of programs) program.kill('SIGKILL');
  });

  async function startPebble(directory: string, httpPort: number): Promise<{ url: string; certificate: string }> {
    const [api, management, dns, control] = [await freePort(), await freePort(), await freePort(), await freePort()];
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
    const off = ['-http01', '', '-https01', '', '-tlsalpn01', '', '-management', `127.0.0.1:${control}`];
    programs.push(
      spawn('pebble-challtestsrv', [
        '-defaultIPv4',
        '127.0.0.1',
        '-defaultIPv6',
        '',
        '-dns01',
        `127.0.0.1:${dns}`,
        ...off,
      ]),
      spawn('pebble', ['-config', settings, '-dnsserver', `127.0.0.1:${dns}`], {
        env: { ...process.env, PEBBLE_VA_NOSLEEP: '1' },
      }),
    );
    await eventually(() => tlsAnswer(api));
    return { url: `https://localhost:${api}/dir`, certificate: crt };
  }

  const secret = (name: string) => bench.client.all<Secret>(SECRETS).find(({ metadata }) => metadata.name === name);
  const ingress = (name: string, host: string) =>
    bench.client.create<Ingress>(INGRESSES, {
      metadata: { namespace: 'ns', name, annotations: { 'kubernetes.io/tls-acme': 'true' } },
      spec: {
        ingressClassName: 'skein',
        tls: [{ hosts: [host], secretName: `${name}-tls` }],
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

  const certificateOf = (name: string) =>
    new X509Certificate(Buffer.from(secret(`${name}-tls`)?.data?.['tls.crt'] ?? '', 'base64'));

  it('are got, kept as Secrets, and shown to clients', async () => {
    await ingress('web', 'www.example.com');
    await eventually(async () => {
      const { headers } = await bench.ask('/', 'www.example.com', { tls: true });
      assert.equal(headers['x-pod'], 'a1');
      assert.equal(certificateOf('web').checkHost('www.example.com'), 'www.example.com');
      assert.match(certificateOf('web').issuer, /Pebble/);
    });
    const names = bench.client.all<Event>({
      group: '',
      version: 'v1',
      resource: 'events',
      kind: 'Event',
      namespaced: true,
    });
    assert.ok(names.some(({ reason }) => reason === 'CertificateIssued'));
  });

  it('are got again with the account of before, whose address may have changed', async () => {
    await ingress('second', 'second.example.com');
    await eventually(() => assert.ok(certificateOf('second').checkHost('second.example.com')));
    const data = { email: 'ann@example.com' };
    await bench.client.patch<ConfigMap>(CONFIGMAPS, 'kube-system', 'skein-acme', 'merge', { data });
    await ingress('third', 'third.example.com');
    await eventually(() => assert.ok(certificateOf('third').checkHost('third.example.com')));
  });
});
