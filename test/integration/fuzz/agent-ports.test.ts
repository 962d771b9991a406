/**
 * Fuzzes every port of a real agent process. Each request must end, none may be an internal error, and the agent must live on. The paths
 * leave out whatever would make the agent connect elsewhere or read files of the machine.
 */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls';
import * as fc from 'fast-check';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { eventually } from '../../support/eventually.js';
import { freePort } from '../../support/ports.js';
import { skein } from '../../unit/cli/terminal.js';
import { mutated } from '../../unit/fuzz/fuzz.js';
import { fuzz, FUZZ_TIMEOUT_MS, noise, sendAndClose } from './fuzzing.js';
import { hasBody, http1Bytes, requests, upgrades, type FuzzedRequest } from './http-requests.js';

const HOST = '127.0.0.1';

const MAPS = '/api/v1/namespaces/default/configmaps';
const POD = '/api/v1/namespaces/kube-public/pods/p';
const API_STREAMS = [`${POD}/log`, `${POD}/exec?command=cat&stdin=1&stdout=1`, `${POD}/attach`, `${POD}/portforward`];
const API_PATHS = [
  ...'/ /version /readyz /apis/apps/v1 /ui/ /ui/peers /openid/v1/jwks'.split(' '),
  ...'ca join witness status tokens tokens/x peers/x sessions chaos conflicts logs'
    .split(' ')
    .map((path) => `/skein/v1/${path}`),
  `/skein/v1/history${MAPS}/m`,
  '/skein/v1/deleted-namespaces/default',
  `/skein/v1/conflicts${MAPS}`,
  ...Array.from({ length: 4 }, () => [MAPS, `${MAPS}/m`]).flat(),
  '/api/v1/namespaces/default/serviceaccounts/default/token',
  '/apis/authentication.k8s.io/v1/tokenreviews',
  '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews',
  '/apis/metrics.k8s.io/v1beta1/nodes',
  `${POD}/log`,
];
const KUBELET_STREAMS = [
  '/exec/kube-public/p/c?command=cat&input=1&output=1',
  '/attach/kube-public/p/c',
  '/portForward/kube-public/p',
];
const KUBELET_PATHS = [
  ...'/healthz /pods /stats/summary /spec /configz /runningpods /metrics/resource /metrics/probes /podLogs'.split(' '),
  ...'images images/blob archives/x policy/pods v1/volumes/x v1/volume-archives/x'
    .split(' ')
    .map((path) => `/skein/${path}`),
  '/containerLogs/kube-public/p/c',
  ...KUBELET_STREAMS,
];
/** Upstream too answers 500 for a container or volume that does not exist, and for impersonation without a user. */
const mayFail = ({ target, headers }: FuzzedRequest) =>
  /\/(exec|attach|volumes|volume-archives)\//.test(target) || headers.some(([name]) => name.startsWith('impersonate-'));

/** The status code of the response, or 0 when the connection is closed without one. After a 101 the body is sent once more. */
function exchange(socket: Socket, request: FuzzedRequest): Promise<number> {
  return new Promise((resolve) => {
    let status = 0;
    socket.on('error', () => undefined).on('close', () => resolve(status));
    socket.once('data', (head: Buffer) => {
      status = Number(head.toString('latin1', 9, 12));
      if (status === 101) socket.write(request.body, () => socket.destroy());
      else socket.destroy();
    });
    socket.write(http1Bytes(request));
  });
}

function exchangeHttp2(session: ClientHttp2Session, request: FuzzedRequest): Promise<number> {
  const { method, target, headers, body } = request;
  const pseudo = method === 'CONNECT' ? { ':authority': 'a:1' } : { ':path': target };
  return new Promise((resolve) => {
    let status = 0;
    const stream = session.request(
      { ':method': method, ...pseudo, ...Object.fromEntries(headers) },
      { endStream: !hasBody(request) },
    );
    stream.on('error', () => undefined).on('close', () => resolve(status));
    stream.on('response', (head) => {
      status = head[':status'] ?? 0;
      stream.destroy();
    });
    if (hasBody(request)) stream.end(body);
  });
}

describe('the ports of an agent, given fuzzed input', function () {
  this.timeout(2 * FUZZ_TIMEOUT_MS);
  let dir: string;
  let agent: ChildProcess;
  let log = '';
  const ports = { api: 0, p2p: 0, kubelet: 0, 'read-only': 0 };
  let admin: SecureContext;
  let anonymous: SecureContext;

  const cli = (...args: string[]) => skein([...args, '--data-dir', dir]);
  const tls = (port: number, isAdmin: boolean, protocol = 'http/1.1') =>
    connectTls({ host: HOST, port, secureContext: isAdmin ? admin : anonymous, ALPNProtocols: [protocol] });
  const mostly = fc.constantFrom(true, true, true, false);

  function assertHealthy(): void {
    assert.deepEqual([agent.exitCode, agent.signalCode], [null, null], `the agent ended:\n${log.slice(-3000)}`);
    assert.doesNotMatch(log, /request failed|thread of the API server failed/);
  }

  /** Also requires that the cases reached the handlers: some succeed and some are refused. */
  async function fuzzHttp(
    runs: number,
    inputs: fc.Arbitrary<FuzzedRequest>,
    send: (request: FuzzedRequest, isAdmin: boolean) => Promise<number>,
  ) {
    const statuses: number[] = [];
    await fuzz(runs, fc.tuple(inputs, mostly), async ([request, isAdmin]) => {
      const status = await send(request, isAdmin);
      statuses.push(status);
      assertHealthy();
      if (!mayFail(request)) assert.notEqual(status, 500);
    });
    assert.ok(statuses.some((status) => status > 100 && status < 300) && statuses.some((status) => status >= 400));
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), 'skein-fuzz-'));
    const flags = ['--name', 'one', '--data-dir', dir, '--address', HOST, '--listen-address', HOST];
    for (const name of ['api', 'p2p', 'kubelet', 'read-only'] as const) {
      flags.push(`--${name}-port`, String((ports[name] = await freePort())));
    }
    const [program, ...args] = commandLine(MAIN, 'agent', ...flags, '--runtime', 'fake', '--proxy-mode', 'none');
    agent = spawn(program, args);
    for (const output of [agent.stdout, agent.stderr]) output?.on('data', (text: Buffer) => (log += text.toString()));
    const containers = [{ name: 'c', image: 'busybox', command: ['sleep', '100000'] }];
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p', namespace: 'kube-public' },
      spec: { containers },
    };
    const manifest = `${dir}.json`;
    await writeFile(manifest, JSON.stringify(pod));
    await eventually(
      'a running pod',
      230_000,
      async () => {
        const { code, err } = await cli('apply', '-f', manifest);
        assert.equal(code, 0, `${err}\n${log.slice(-3000)}`);
        assert.match((await cli('get', 'pods', '-n', 'kube-public')).out, /Running/);
        return true;
      },
      { mostPollMs: 500 },
    );
    const kubeconfig = await readFile(join(dir, 'admin.kubeconfig'), 'utf8');
    const pem = (field: string) =>
      Buffer.from(new RegExp(`${field}-data"?: "?([\\w+/=]+)`).exec(kubeconfig)?.[1] ?? '', 'base64');
    const ca = pem('certificate-authority');
    anonymous = createSecureContext({ ca });
    admin = createSecureContext({ ca, cert: pem('client-certificate'), key: pem('client-key') });
  });

  afterEach(async () => {
    assert.equal((await cli('get', 'namespaces')).code, 0, log.slice(-3000));
    assertHealthy();
  });

  after(async () => {
    if (agent.exitCode === null && agent.signalCode === null) {
      agent.kill('SIGKILL');
      await once(agent, 'exit');
    }
    for (const path of [dir, `${dir}.json`]) await rm(path, { recursive: true, force: true });
  });

  it('serve the API over HTTP/1.1', () =>
    fuzzHttp(250, requests(API_PATHS), (request, isAdmin) => exchange(tls(ports.api, isAdmin), request)));

  it('log no failure when a client leaves in the middle of an answer', async () => {
    const request = { method: 'GET', target: '/skein/v1/logs?follow=true', headers: [], body: Buffer.alloc(0) };
    for (let i = 0; i < 10; i++) assert.equal(await exchange(tls(ports.api, true), request), 200);
    assertHealthy();
  });

  it('serve upgrades and CONNECT on the API port', () =>
    fuzzHttp(150, upgrades([...API_STREAMS, `${MAPS}?watch=1`, '/', '/ui/', '/skein/v1/logs']), (request, isAdmin) =>
      exchange(tls(ports.api, isAdmin), request),
    ));

  it('serve the API over HTTP/2', async () => {
    const open = (isAdmin: boolean) =>
      connectHttp2(`https://${HOST}`, { createConnection: () => tls(ports.api, isAdmin, 'h2') }).on(
        'error',
        () => undefined,
      );
    const inputs = fc
      .tuple(requests(API_PATHS), fc.nat(20))
      .map(([one, n]) => (n === 20 ? { ...one, method: 'CONNECT' } : one));
    let shared = open(true);
    await fuzzHttp(400, inputs, async (request, isAdmin) => {
      if (shared.closed || shared.destroyed) shared = open(true);
      const session = isAdmin ? shared : open(false);
      return exchangeHttp2(session, request).finally(() => isAdmin || session.destroy());
    }).finally(() => shared.destroy());
  });

  it('serve the kubelet API', () =>
    fuzzHttp(200, requests(KUBELET_PATHS), (request, isAdmin) => exchange(tls(ports.kubelet, isAdmin), request)));

  it('answer a path that only begins like a route of the kubelet', async () => {
    for (const path of KUBELET_PATHS.filter((one) => one.startsWith('/skein/'))) {
      const socket = tls(ports.kubelet, true);
      socket.write(`GET ${path}/more HTTP/1.1\r\nHost: a\r\n\r\n`);
      const [head] = (await once(socket, 'data')) as [Buffer];
      socket.destroy();
      assert.match(head.toString(), /^HTTP\/1\.1 [45]/, path);
    }
  });

  it('serve upgrades and CONNECT on the kubelet port', () =>
    fuzzHttp(150, upgrades([...KUBELET_STREAMS, '/metrics']), (request, isAdmin) =>
      exchange(tls(ports.kubelet, isAdmin), request),
    ));

  it('serve the read-only port', () =>
    fuzzHttp(200, fc.oneof(requests(KUBELET_PATHS), upgrades(KUBELET_PATHS)), (request) =>
      exchange(connect(ports['read-only'], HOST), request),
    ));

  it('close connections that break HTTP, TLS or the peer handshake', async () => {
    const garbled = fc.oneof(
      noise,
      mutated([
        'POST /skein/v1/join HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n',
        'GET /healthz HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\nxGET // HTTP/1.0\r\n\r\n',
        Buffer.from(
          'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x06\x01\x05\0\0\0\x01\x82\x87\x84\x01\x01a',
          'latin1',
        ),
        '\x13/multistream/1.0.0\n\x07/noise\n\0\x20aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa',
      ]),
    );
    const connections = [
      ...Object.values(ports).map((port) => () => connect(port, HOST)),
      () => tls(ports.api, false),
      () => {
        // The server does not always notice that an HTTP/2 connection is half closed, and leaves it to the idle timeout.
        const socket = tls(ports.api, false, 'h2');
        return socket.once('finish', () => socket.destroy());
      },
      () => tls(ports.kubelet, false),
    ];
    await fuzz(
      40,
      fc.array(garbled, { minLength: connections.length, maxLength: connections.length }),
      async (inputs) => {
        await Promise.all(connections.map((open, i) => sendAndClose(open(), inputs[i] ?? Buffer.alloc(0))));
        assertHealthy();
      },
    );
  });
});
