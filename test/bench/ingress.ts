/** Requests a second through an Ingress beside HAProxy without skein and the same server behind all, and how soon one of 1,000 Ingresses changes. */
import { spawnSync } from 'node:child_process';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { systemClock } from '../../src/base/clock.js';
import { runOrThrow } from '../../src/platform/host/command.js';
import { launchedCommand } from '../../src/platform/host/launcher.js';
import { ownProgram } from '../../src/platform/host/programs.js';
import { silentLogger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import { ENDPOINTSLICES, INGRESSCLASSES, INGRESSES, SERVICES } from '../../src/api/resource.js';
import type { EndpointSlice } from '../../src/api/types/discovery-v1.js';
import type { Ingress, IngressClass } from '../../src/api/types/networking-v1.js';
import { isFreePort } from '../../src/node/ingress/free-port.js';
import { removeHaproxy } from '../../src/node/ingress/haproxy-process.js';
import { IngressProxy } from '../../src/node/ingress/ingress-proxy.js';
import { keepSessionPriority } from '../../src/node/ingress/session-priority.js';
import { MemoryClient } from '../simulator/memory-client.js';
import { makeCertificate } from '../integration/ingress/harness.js';
import { freePort } from '../support/ports.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';

const INGRESS_COUNT = 1000;
const CONNECTIONS = 32;
const CHANGES = 7;
const START_MS = 60_000;
const NUMBERS = Array.from({ length: INGRESS_COUNT }, (_, i) => i);

const LIMITS = `defaults
  mode http
  timeout client 60s
  timeout server 60s
  timeout connect 5s
`;

/** The server behind both, itself HAProxy: it must not be what is measured. */
const origin = (port: number) => `${LIMITS}frontend origin
  bind 127.0.0.1:${port}
  http-request return status 200 content-type text/plain string ok
`;

/** What passing on costs at least: no hosts, no headers, no second try. */
const bare = (port: number, to: number) => `${LIMITS}frontend bare
  bind 127.0.0.1:${port}
  default_backend origin
backend origin
  server one 127.0.0.1:${to}
`;

/** The same work as somebody would write it down for these sites: the host chooses, the server is told who asks, lost connections are tried again. */
const byHand = (port: number, to: number, map: string) => `${LIMITS}  option forwardfor
  option redispatch 1
  retries 3
  retry-on conn-failure empty-response
frontend web
  bind 127.0.0.1:${port}
  http-request set-header X-Real-IP %[src]
  http-request set-header X-Forwarded-Host %[req.hdr(host)]
  http-request set-header X-Forwarded-Port %[dst_port]
  http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
  use_backend %[req.hdr(host),field(1,:),lower,map_str(${map})]
${NUMBERS.map((i) => `backend s${i}\n  server one 127.0.0.1:${to}\n`).join('')}`;

function ingress(i: number, path: string): Ingress {
  const backend = { service: { name: `s${i}`, port: { number: 80 } } };
  return {
    metadata: { namespace: 'ns', name: `i${i}` },
    spec: {
      ingressClassName: 'skein',
      rules: [{ host: `h${i}.example.com`, http: { paths: [{ path, pathType: 'Prefix', backend }] } }],
    },
  };
}

const slice = (i: number, port: number): EndpointSlice => ({
  metadata: { namespace: 'ns', name: `s${i}`, labels: { 'kubernetes.io/service-name': `s${i}` } },
  addressType: 'IPv4',
  ports: [{ name: 'http', port }],
  endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
});

const statusOf = (port: number, path: string, host: string) =>
  new Promise<number>((resolve) => {
    const request = get({ host: '127.0.0.1', port, path, headers: { host }, agent: false }, (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
    request.on('error', () => resolve(0));
  });

async function until(port: number, path: string, host: string, status = 200): Promise<void> {
  const end = performance.now() + START_MS;
  while ((await statusOf(port, path, host)) !== status) {
    if (performance.now() > end) throw new Error(`${host}${path} does not answer ${status}`);
    await pause(2);
  }
}

async function run(context: Context): Promise<Figure[]> {
  if (spawnSync('wrk', ['-v']).error) throw new Error('wrk is not installed (Debian: apt install wrk)');
  const directory = await mkdtemp(join(tmpdir(), 'skein-bench-ingress-'));
  await chmod(directory, 0o711);
  context.defer(() => rm(directory, { recursive: true, force: true }));
  const [originPort, barePort, handPort, httpPort, httpsPort] = [
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
    await freePort(),
  ];
  const map = join(directory, 'hosts.map');
  await writeFile(map, NUMBERS.map((i) => `h${i}.example.com s${i}\n`).join(''));
  for (const [name, text] of [
    ['origin', origin(originPort)],
    ['bare', bare(barePort, originPort)],
    ['hand', byHand(handPort, originPort, map)],
  ] as const) {
    const file = join(directory, `${name}.cfg`);
    await writeFile(file, text);
    // As skein's: the kernel may share the processor among sessions, and a daemon has its own.
    await runOrThrow(launchedCommand, 'haproxy', ['-W', '-D', '-f', file, '-p', `${file}.pid`]);
    const pid = Number.parseInt(await readFile(`${file}.pid`, 'utf8'), 10);
    await keepSessionPriority(pid);
    context.defer(async () => void process.kill(pid, 'SIGTERM'));
  }

  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  const skein: IngressClass = { metadata: { name: 'skein' }, spec: { controller: 'skein.dev/ingress' } };
  client.seed(INGRESSCLASSES, skein);
  for (const i of NUMBERS) {
    const metadata = { namespace: 'ns', name: `s${i}` };
    client.seed(SERVICES, { metadata, spec: { ports: [{ port: 80, name: 'http' }] } });
    client.seed(ENDPOINTSLICES, slice(i, originPort));
    client.seed(INGRESSES, ingress(i, '/'));
  }
  const { crt, key } = await makeCertificate(directory, 'default');
  const proxy = new IngressProxy(
    {
      client,
      clock: systemClock,
      log: silentLogger,
      metrics: noMetrics,
      command: launchedCommand,
      event: () => undefined,
      recordsEvents: () => false,
      isFree: isFreePort,
    },
    { nodeName: 'n', directory: join(directory, 'proxy'), httpPort, httpsPort, defaultCertificate: crt + key },
  );
  context.defer(async () => {
    await proxy.stop();
    await removeHaproxy({ clock: systemClock, command: launchedCommand }, join(directory, 'proxy'));
  });
  await proxy.start();
  await until(httpPort, '/', 'h1.example.com');

  const rates = { skein: [] as number[], hand: [] as number[], bare: [] as number[] };
  const waits = { skein: [] as number[], hand: [] as number[], bare: [] as number[] };
  for (let i = 0; i < context.rounds; i++) {
    for (const [name, port] of [
      ['skein', httpPort],
      ['hand', handPort],
      ['bare', barePort],
    ] as const) {
      const { rate, p99 } = await load(port, context.seconds);
      rates[name].push(rate);
      waits[name].push(p99);
    }
  }

  const timed = async (change: (i: number) => Promise<unknown>, status: number) => {
    const samples: number[] = [];
    for (let i = 0; i < CHANGES; i++) {
      const beganMs = performance.now();
      await change(i);
      await until(httpPort, '/', `h${i}.example.com`, status);
      samples.push(round(performance.now() - beganMs));
    }
    return samples;
  };
  const paths = await timed(
    (i) => client.patch(INGRESSES, 'ns', `i${i}`, 'merge', { spec: ingress(i, `/only${i}`).spec }),
    404,
  );
  const restored = (i: number) => client.patch(INGRESSES, 'ns', `i${i}`, 'merge', { spec: ingress(i, '/').spec });
  for (let i = 0; i < CHANGES; i++) await restored(i);
  await until(httpPort, '/', `h${CHANGES - 1}.example.com`);
  const pods = await timed((i) => client.patch(ENDPOINTSLICES, 'ns', `s${i}`, 'merge', { endpoints: [] }), 503);

  const what = `${INGRESS_COUNT} Ingresses`;
  const goal = { text: '≤ 200 ms', atMost: 200, of: 'value' } as const;
  const peers = [
    ['hand', 'HAProxy by hand'],
    ['bare', 'HAProxy passing on'],
  ] as const;
  return [
    ...peers.flatMap(([peer, name]): Figure[] => [
      {
        what: `${what}, ${CONNECTIONS} connections: requests`,
        unit: '/s',
        better: 'higher',
        skein: median(rates.skein),
        samples: rates.skein,
        peer: { name, value: median(rates[peer]), samples: rates[peer] },
        ...(peer === 'hand' ? { goal: { text: `≥ 0.9 × ${name}`, atLeast: 0.9, of: 'ratio' } } : {}),
        note:
          peer === 'hand'
            ? 'configured for the same 1,000 hosts, with forwarded headers and second tries'
            : 'every request to one server, as it is',
      },
      {
        what: `${what}, ${CONNECTIONS} connections: p99`,
        unit: 'ms',
        better: 'lower',
        skein: median(waits.skein),
        samples: waits.skein,
        peer: { name, value: median(waits[peer]), samples: waits[peer] },
      },
    ]),
    {
      what: `${what}, one changes: until served`,
      unit: 'ms',
      better: 'lower',
      skein: median(paths),
      samples: paths,
      goal,
    },
    {
      what: `${what}, the pod of one goes: until told`,
      unit: 'ms',
      better: 'lower',
      skein: median(pods),
      samples: pods,
      goal,
    },
  ];
}

/** Longest wait of 99 of 100 requests, as wrk says it: `1.23ms`, `456.00us`. */
const UNITS: Readonly<Record<string, number>> = { us: 0.001, ms: 1, s: 1000 };

async function load(port: number, seconds: number): Promise<{ rate: number; p99: number }> {
  const args = ['-t1', `-c${CONNECTIONS}`, `-d${seconds}s`, '--latency', '-H', 'Host: h1.example.com'];
  const { stdout } = await launchedCommand.run(ownProgram('wrk'), [...args, `http://127.0.0.1:${port}/`]);
  const rate = /Requests\/sec:\s+([\d.]+)/.exec(stdout)?.[1];
  const p99 = /99%\s+([\d.]+)(us|ms|s)/.exec(stdout);
  if (rate === undefined || !p99 || stdout.includes('Non-2xx')) throw new Error(`wrk: ${stdout}`);
  return { rate: round(Number(rate)), p99: round(Number(p99[1]) * (UNITS[p99[2] ?? ''] ?? 1), 2) };
}

export const ingresses: Bench = {
  name: 'ingress',
  about: 'requests through an Ingress beside HAProxy without skein, and one change of 1,000',
  hosts: false,
  limitSeconds: 180,
  run,
};
