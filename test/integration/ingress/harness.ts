/** HAProxy of one node, driven by objects: pods are small servers on loopback that tell what reached them. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { request as httpsRequest } from 'node:https';
import { createServer as createTcpServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { TLSSocket } from 'node:tls';
import { systemClock } from '../../../src/base/clock.js';
import type { Command } from '../../../src/host/command.js';
import { launchedCommand } from '../../../src/host/launcher.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { ENDPOINTSLICES, INGRESSES, SECRETS, SERVICES } from '../../../src/api/resource.js';
import type { Secret, Service } from '../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../src/api/types/discovery-v1.js';
import type { Ingress } from '../../../src/api/types/networking-v1.js';
import { hasIpv6, isFreePort } from '../../../src/node/ingress/free-port.js';
import { IngressProxy } from '../../../src/node/ingress/ingress-proxy.js';
import { MemoryClient } from '../../../src/testing/memory-client.js';

export interface Answer {
  readonly status: number;
  readonly headers: IncomingMessage['headers'];
  readonly body: string;
  /** Common name of the certificate that was shown. */
  readonly shown: string;
}

export interface Question {
  readonly tls?: boolean;
  readonly port?: number;
  /** Where the client is and asks: 127.0.0.1 unless told. */
  readonly at?: string;
  readonly method?: string;
  readonly body?: string;
  readonly headers?: Record<string, string>;
}

export interface Certificate {
  readonly crt: string;
  readonly key: string;
}

export class ProxyBench {
  readonly client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  readonly events: string[] = [];
  private readonly pods = new Map<string, Server>();
  private proxy: IngressProxy | undefined;

  private constructor(
    readonly directory: string,
    readonly httpPort: number,
    readonly httpsPort: number,
    readonly certificate: Certificate,
  ) {}

  /** With the pods a1, a2 and b1, the Service `a` of a1 and `b` of b1. Undefined where HAProxy is missing, which it says. */
  static async start(command: Command = launchedCommand): Promise<ProxyBench | undefined> {
    if (spawnSync('haproxy', ['-v']).status !== 0) {
      process.stdout.write('      !! SKIPPED: haproxy is not installed\n');
      return undefined;
    }
    const directory = await mkdtemp(join(tmpdir(), 'skein-ingress-'));
    const certificate = await makeCertificate(directory, 'secure.example.com');
    const bench = new ProxyBench(directory, await freePort(), await freePort(), certificate);
    for (const name of PODS) await bench.startPod(name);
    await bench.service('a', ['a1']);
    await bench.service('b', ['b1']);
    const { client, events, httpPort, httpsPort } = bench;
    bench.proxy = new IngressProxy(
      {
        client,
        clock: systemClock,
        log: silentLogger,
        metrics: noMetrics,
        command,
        event: ({ metadata }, reason, message) => events.push(`${metadata.name} ${reason}: ${message}`),
        tells: () => true,
        isFree: isFreePort,
      },
      {
        nodeName: 'n',
        directory,
        httpPort,
        httpsPort,
        ipv6: hasIpv6(),
        defaultCertificate: certificate.crt + certificate.key,
      },
    );
    await bench.proxy.start();
    return bench;
  }

  /** The objects that want something must be gone. */
  async stop(): Promise<void> {
    await eventually(async () => assert.equal(await this.ask('/').catch(() => 'closed'), 'closed'));
    await this.proxy?.stop();
    for (const pod of this.pods.values()) pod.close();
    await rm(this.directory, { recursive: true, force: true });
  }

  private async startPod(name: string): Promise<void> {
    const server = name === 'h2' ? createHttp2Server() : createServer();
    server.on('request', (incoming: IncomingMessage, outgoing: ServerResponse) => {
      let body = '';
      incoming.setEncoding('utf8').on('data', (text: string) => (body += text));
      incoming.on('end', () => {
        const { method, url, headers } = incoming;
        this.heard.push({ pod: name, method, url, headers, body });
        outgoing.setHeader('x-pod', name);
        outgoing.end(JSON.stringify({ pod: name, method, url, headers, body }));
      });
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    this.pods.set(name, server);
  }

  /** All requests that reached a pod. */
  readonly heard: {
    pod: string;
    method?: string | undefined;
    url?: string | undefined;
    headers: object;
    body: string;
  }[] = [];

  /** An Ingress with annotations of ingress-nginx, named without their prefix. */
  async ingress(
    name: string,
    { host, service, path = '/' }: { readonly host: string; readonly service: string; readonly path?: string },
    annotations: Readonly<Record<string, string>>,
  ): Promise<Ingress> {
    const named = Object.entries(annotations).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]);
    const backend = { service: { name: service, port: { number: 80 } } };
    return this.client.create<Ingress>(INGRESSES, {
      metadata: { namespace: 'ns', name, annotations: Object.fromEntries(named) },
      spec: {
        ingressClassName: 'skein',
        rules: [{ host, http: { paths: [{ path, pathType: 'Prefix', backend }] } }],
      },
    });
  }

  /** Gives a Service these pods. */
  async service(name: string, names: readonly string[]): Promise<void> {
    const { client } = this;
    const metadata = { namespace: 'ns', name, labels: { 'kubernetes.io/service-name': name } };
    if (!client.all<Service>(SERVICES).some((one) => one.metadata.name === name)) {
      await client.create<Service>(SERVICES, { metadata, spec: { ports: [{ port: 80, name: 'http' }] } });
    }
    for (const [i, pod] of PODS.entries()) {
      const server = this.pods.get(pod);
      assert.ok(server);
      const { port } = server.address() as AddressInfo;
      const slice: EndpointSlice = {
        metadata: { ...metadata, name: `${name}-${i}` },
        addressType: 'IPv4',
        ports: [{ name: 'http', port }],
        endpoints: names.includes(pod) ? [{ addresses: ['127.0.0.1'], conditions: { ready: true } }] : [],
      };
      const present = client.all<EndpointSlice>(ENDPOINTSLICES).find((one) => one.metadata.name === `${name}-${i}`);
      if (present) await client.update<EndpointSlice>(ENDPOINTSLICES, { ...present, endpoints: slice.endpoints });
      else await client.create<EndpointSlice>(ENDPOINTSLICES, slice);
    }
  }

  async secret(name: string, { crt, key }: Certificate): Promise<void> {
    const data = { 'tls.crt': base64(crt), 'tls.key': base64(key) };
    await this.client.create<Secret>(SECRETS, { metadata: { namespace: 'ns', name }, type: 'kubernetes.io/tls', data });
  }

  ask(
    path: string,
    host = 'example.com',
    { tls, port, at = '127.0.0.1', method, body, headers }: Question = {},
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      const common = { host: at, path, headers: { host, ...headers }, agent: false, method: method ?? 'GET' };
      const done = (response: IncomingMessage) => {
        const shown = tls ? (response.socket as TLSSocket).getPeerCertificate().subject.CN : '';
        let text = '';
        response.setEncoding('utf8').on('data', (part: string) => (text += part));
        response.on('end', () =>
          resolve({ status: response.statusCode ?? 0, headers: response.headers, body: text, shown: String(shown) }),
        );
      };
      const sent = tls
        ? httpsRequest({ ...common, port: port ?? this.httpsPort, servername: host, rejectUnauthorized: false }, done)
        : request({ ...common, port: port ?? this.httpPort }, done);
      sent.on('error', reject);
      sent.end(body);
    });
  }

  async podOf(path: string, host?: string, question?: Question): Promise<unknown> {
    return (await this.ask(path, host, question)).headers['x-pod'];
  }
}

/** The last one speaks nothing but HTTP/2, without TLS. */
const PODS = ['a1', 'a2', 'b1', 'h2'] as const;

export const base64 = (text: string) => Buffer.from(text).toString('base64');

export async function eventually(check: () => unknown): Promise<void> {
  const until = Date.now() + 45_000;
  for (;;) {
    try {
      await check();
      return;
    } catch (error) {
      if (Date.now() > until) throw error;
      await pause(50);
    }
  }
}

export async function freePort(): Promise<number> {
  const server = createTcpServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  await new Promise((resolve) => server.close(resolve));
  return port;
}

export async function makeCertificate(directory: string, name: string, more: string[] = []): Promise<Certificate> {
  const [key, crt] = [join(directory, 'k.pem'), join(directory, 'c.pem')];
  const curve = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'];
  execFileSync(
    'openssl',
    ['req', '-x509', ...curve, '-nodes', '-keyout', key, '-out', crt, '-days', '2', '-subj', `/CN=${name}`, ...more],
    {
      stdio: 'ignore',
    },
  );
  return { crt: await readFile(crt, 'utf8'), key: await readFile(key, 'utf8') };
}
