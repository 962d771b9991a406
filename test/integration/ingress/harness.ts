/** HAProxy of one node, driven by objects: pods are small servers on loopback that tell what reached them. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { chmod, mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { request as httpsRequest } from 'node:https';
import { type AddressInfo, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { systemClock } from '../../../src/base/clock.js';
import type { Command } from '../../../src/platform/host/command.js';
import { launchedCommand } from '../../../src/platform/host/launcher.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { ENDPOINTSLICES, INGRESSES, SECRETS, SERVICES } from '../../../src/api/resource.js';
import type { EndpointSlice } from '../../../src/api/types/discovery-v1.js';
import type { Ingress } from '../../../src/api/types/networking-v1.js';
import { conf, type Fragment } from '../../../src/node/ingress/emitter.js';
import { socketSender } from '../../../src/node/ingress/runtime-api.js';
import { hasIpv6, isFreePort } from '../../../src/node/ingress/free-port.js';
import { removeHaproxy } from '../../../src/node/ingress/haproxy-process.js';
import { IngressProxy, type IngressProxyOptions } from '../../../src/node/ingress/ingress-proxy.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { freePort } from '../../support/ports.js';
import { eventually } from '../../support/eventually.js';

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

export interface IngressRule {
  readonly host: string;
  readonly service: string;
  readonly path?: string | undefined;
  readonly pathType?: 'Exact' | 'Prefix';
  readonly namespace?: string;
  readonly tls?: { readonly secretName: string; readonly hosts?: string[] };
}

export type BenchOptions = Partial<IngressProxyOptions> & {
  readonly command?: Command;
  /** Runs before the proxy starts. */
  readonly prepare?: (bench: ProxyBench) => Promise<void>;
};

export class ProxyBench {
  readonly client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  readonly events: string[] = [];
  readonly warnings: string[] = [];
  private readonly pods = new Map<string, Server>();
  private proxy: IngressProxy | undefined;
  private markers = 0;

  private constructor(
    readonly directory: string,
    readonly httpPort: number,
    readonly httpsPort: number,
    readonly certificate: Certificate,
  ) {}

  /** With the pods a1, a2 and b1, the Service `a` of a1 and `b` of b1. Undefined where HAProxy is missing, which it says. */
  static async start({ command = launchedCommand, prepare, ...settings }: BenchOptions = {}): Promise<
    ProxyBench | undefined
  > {
    if (spawnSync('haproxy', ['-v']).status !== 0) {
      process.stdout.write('      !! SKIPPED: haproxy is not installed\n');
      return undefined;
    }
    const directory = await mkdtemp(join(tmpdir(), 'skein-ingress-'));
    await chmod(directory, 0o711);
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
        log: {
          ...silentLogger,
          warn: (message, fields) => void bench.warnings.push(`${message} ${JSON.stringify(fields)}`),
        },
        metrics: noMetrics,
        command,
        event: ({ metadata }, reason, message) => events.push(`${metadata.name} ${reason}: ${message}`),
        recordsEvents: () => true,
        isFree: isFreePort,
      },
      {
        nodeName: 'n',
        directory: join(directory, 'proxy'),
        httpPort,
        httpsPort,
        ipv6: hasIpv6(),
        defaultCertificate: certificate.crt + certificate.key,
        ...settings,
      },
    );
    await prepare?.(bench);
    await bench.proxy.start();
    return bench;
  }

  /** Sends a command to the runtime API of the current worker, or of the master. */
  runtime(command: Fragment, socket: 'admin' | 'master' = 'admin'): Promise<string> {
    return socketSender(systemClock, join(this.directory, `proxy/run/${socket}.sock`))(command);
  }

  /**
   * Returns when every change made so far is applied in full. A new worker answers requests before the proxy has finished its reload,
   * but the proxy applies one table at a time: a later change shows only after that.
   */
  async settled(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      const name = `marker-${++this.markers}`;
      await this.ingress(name, { host: `${name}.test`, service: 'a' });
      await untilPassing(async () => assert.equal((await this.ask('/', `${name}.test`)).status, 200));
    }
  }

  /** Changes with every reload. */
  async worker(): Promise<number> {
    return Number(/^Pid: (\d+)/m.exec(await this.runtime(conf`show info`))?.[1]);
  }

  /** As when the agent ends: HAProxy goes on, and nothing reloads or restarts it. */
  async stopProxy(): Promise<void> {
    await this.proxy?.stop();
    this.proxy = undefined;
  }

  async stop(): Promise<void> {
    await this.stopProxy();
    await removeHaproxy({ clock: systemClock, command: launchedCommand }, join(this.directory, 'proxy'));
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
    // Stands in for a WebSocket server: it accepts the upgrade and echoes.
    server.on('upgrade', (_: IncomingMessage, socket: Socket) => {
      socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n');
      socket.on('error', () => undefined).pipe(socket);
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
    { host, service, path = '/', pathType = 'Prefix', namespace = 'ns', tls }: IngressRule,
    annotations: Readonly<Record<string, string>> = {},
  ): Promise<Ingress> {
    const named = Object.entries(annotations).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]);
    const backend = { service: { name: service, port: { number: 80 } } };
    return this.client.create(INGRESSES, {
      metadata: { namespace, name, annotations: Object.fromEntries(named) },
      spec: {
        ingressClassName: 'skein',
        rules: [{ host, http: { paths: [{ path, pathType, backend }] } }],
        ...(tls ? { tls: [{ hosts: [host], ...tls }] } : {}),
      },
    });
  }

  /** Gives a Service these pods. */
  async service(name: string, names: readonly string[], namespace = 'ns'): Promise<void> {
    const { client } = this;
    const metadata = { namespace, name, labels: { 'kubernetes.io/service-name': name } };
    if (!client.all(SERVICES).some((one) => one.metadata.name === name)) {
      await client.create(SERVICES, { metadata, spec: { ports: [{ port: 80, name: 'http' }] } });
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
      const present = client.all(ENDPOINTSLICES).find((one) => one.metadata.name === `${name}-${i}`);
      if (present) await client.update(ENDPOINTSLICES, { ...present, endpoints: slice.endpoints ?? [] });
      else await client.create(ENDPOINTSLICES, slice);
    }
  }

  async secret(name: string, { crt, key }: Certificate, namespace = 'ns'): Promise<void> {
    const data = { 'tls.crt': base64(crt), 'tls.key': base64(key) };
    await this.client.create(SECRETS, { metadata: { namespace, name }, type: 'kubernetes.io/tls', data });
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

/** Runs assertions until they pass. They must not return `false`, so that a condition that is passed by mistake can fail. */
export const untilPassing = (assertions: () => unknown) =>
  eventually('the assertions pass', 45_000, async () => (await assertions()) !== false);

export async function makeCertificate(
  directory: string,
  name: string,
  more: string[] = [],
  rsaBits?: number,
): Promise<Certificate> {
  const [key, crt] = [join(directory, 'k.pem'), join(directory, 'c.pem')];
  const type = rsaBits ? ['-newkey', `rsa:${rsaBits}`] : ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'];
  execFileSync(
    'openssl',
    ['req', '-x509', ...type, '-nodes', '-keyout', key, '-out', crt, '-days', '2', '-subj', `/CN=${name}`, ...more],
    {
      stdio: 'ignore',
    },
  );
  return { crt: await readFile(crt, 'utf8'), key: await readFile(key, 'utf8') };
}
