/** HAProxy as a process: its user, its reloads, its old workers, its upgrade and its removal. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { INGRESSCLASSES, INGRESSES, SECRETS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { runOrThrow } from '../../../src/platform/host/command.js';
import { launchedCommand } from '../../../src/platform/host/launcher.js';
import { conf } from '../../../src/node/ingress/emitter.js';
import { silentLogger } from '../../../src/base/log.js';
import { machine as endRootHaproxy } from '../../../src/migrations/0004-root-haproxy.js';
import { removeHaproxy } from '../../../src/node/ingress/haproxy-process.js';
import { base64, untilPassing, makeCertificate, ProxyBench, type BenchOptions } from './harness.js';

const start = ({ prepare, ...options }: BenchOptions) =>
  ProxyBench.start({
    ...options,
    prepare: async (bench) => {
      const skein = { metadata: { name: 'skein' }, spec: { controller: 'skein.dev/ingress' } };
      await bench.client.create(INGRESSCLASSES, skein);
      await prepare?.(bench);
    },
  });

/** Rejects if the connection closes instead. */
async function exchange(socket: Socket, text: string): Promise<string> {
  if (!socket.writable) throw new Error('closed');
  socket.write(text);
  const [data] = await Promise.race([
    once(socket, 'data'),
    once(socket, 'close').then(() => Promise.reject(new Error('closed'))),
  ]);
  return String(data);
}

/** HAProxy runs as root in the data directory until the migration, and there is an Ingress. */
async function earlierRelease(bench: ProxyBench): Promise<void> {
  const legacy = join(bench.directory, 'ingress');
  await mkdir(legacy, { mode: 0o700 });
  const text = `global\n  maxconn 100\n  stats socket ${legacy}/admin.sock level admin\nfrontend web\n  mode http\n  timeout client 5s\n  bind :${bench.httpPort}\n  http-request return status 202\n`;
  for (const name of ['haproxy.cfg', 'serving.cfg']) await writeFile(join(legacy, name), text);
  await runOrThrow(launchedCommand, 'haproxy', [
    '-W',
    '-D',
    '-f',
    join(legacy, 'haproxy.cfg'),
    '-p',
    join(legacy, 'pid'),
  ]);
  await untilPassing(async () =>
    assert.ok((await bench.ask('/')).status === 202 && (await readFile(join(legacy, 'pid'), 'utf8'))),
  );
  const machine = { role: 'peer', dataDir: bench.directory, command: launchedCommand, log: silentLogger } as const;
  for (let times = 0; times < 2; times++) await endRootHaproxy(machine);
  await bench.ingress('ws', { host: 'ws.com', service: 'a' }, { 'proxy-body-size': '4' });
}

describe('the HAProxy process', function () {
  this.timeout(90_000);
  let bench: ProxyBench;
  const sockets: Socket[] = [];
  const served = (host: string, path = '/') =>
    untilPassing(async () => assert.equal(await bench.podOf(path, host), 'a1'));

  async function webSocket(): Promise<Socket> {
    const socket = connect(bench.httpPort, '127.0.0.1').on('error', () => undefined);
    sockets.push(socket);
    const response = await exchange(
      socket,
      'GET / HTTP/1.1\r\nHost: ws.com\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n',
    );
    assert.match(response, /^HTTP\/1.1 101/);
    return socket;
  }

  before(async function () {
    const started = await start({ maxOldWorkers: 2, prepare: earlierRelease });
    if (!started) return this.skip();
    bench = started;
  });

  after(async () => {
    for (const socket of sockets) socket.destroy();
    await bench?.stop();
  });

  it('replaces the root process of an earlier release with one that is not root', async () => {
    await served('ws.com');
    const master = Number.parseInt(await readFile(join(bench.directory, 'proxy/run/pid'), 'utf8'), 10);
    for (const pid of [master, await bench.worker()]) {
      const status = await readFile(`/proc/${pid}/status`, 'utf8');
      assert.match(status, /^Uid:(\t[1-9]\d*){4}$/m);
      assert.match(status, /^CapPrm:\t0+(400)?$/m);
    }
    const kilobytes = Number(
      /^VmRSS:\s+(\d+)/m.exec(await readFile(`/proc/${await bench.worker()}/status`, 'utf8'))?.[1],
    );
    assert.ok(kilobytes < 25_000, `${kilobytes} kB`);
  });

  it('applies changes of hosts, paths and certificates without a reload', async () => {
    await bench.ingress('first', { host: 'first.com', service: 'a' });
    await bench.ingress('unused', { host: 'unused.com', service: 'b' });
    await untilPassing(async () => assert.equal(await bench.podOf('/', 'unused.com'), 'b1'));
    await bench.settled();
    const worker = await bench.worker();

    await bench.client.delete(INGRESSES, 'ns', 'unused');
    await bench.ingress('exact', { host: '*.wild.com', service: 'a', path: '/a;b<<', pathType: 'Exact' });
    await bench.ingress('regex', { host: 'regex.com', service: 'a', path: '/[0-9]+' }, { 'use-regex': 'true' });
    await bench.secret('cert', await makeCertificate(bench.directory, 'one'));
    await bench.ingress('tls', { host: 'a.tls.com', service: 'a', tls: { secretName: 'cert', hosts: ['*.tls.com'] } });
    const shows = (name: string) =>
      untilPassing(async () => assert.equal((await bench.ask('/', 'a.tls.com', { tls: true })).shown, name));
    await shows('one');
    await served('x.wild.com', '/a;b<<');
    await served('regex.com', '/12');
    await untilPassing(async () => assert.equal((await bench.ask('/', 'a.tls.com')).status, 308));
    await untilPassing(async () => assert.equal((await bench.ask('/', 'unused.com')).status, 404));

    const { crt, key } = await makeCertificate(bench.directory, 'two');
    await bench.client.patch(SECRETS, 'ns', 'cert', 'merge', {
      data: { 'tls.crt': base64(crt), 'tls.key': base64(key) },
    });
    await shows('two');
    await bench.client.delete(SECRETS, 'ns', 'cert');
    await shows('secure.example.com');
    assert.deepEqual(bench.warnings, []);
    assert.equal(await bench.worker(), worker);
  });

  it('keeps a WebSocket through reloads, and limits the number of old workers', async () => {
    const oldest = await webSocket();
    for (let i = 0; i < 4; i++) {
      await bench.ingress(`reload-${i}`, { host: `reload-${i}.com`, service: 'a' }, { 'upstream-vhost': `v${i}` });
      await served(`reload-${i}.com`);
      await webSocket();
    }
    await untilPassing(async () => {
      const old = (await bench.runtime(conf`show proc`, 'master')).split('# old workers')[1];
      assert.equal(old?.match(/^\d+ +worker/gm)?.length, 2);
    });
    assert.equal(await exchange(oldest, 'still open'), 'still open');
    assert.doesNotMatch(await readFile(join(bench.directory, 'proxy/haproxy.cfg'), 'utf8'), /hard-stop-after/);
  });

  it('is removed with all its workers and connections', async () => {
    await bench.stopProxy();
    await removeHaproxy({ clock: systemClock, command: launchedCommand }, join(bench.directory, 'proxy'));
    await assert.rejects(bench.ask('/'), /ECONNREFUSED/);
    for (const socket of sockets) await assert.rejects(exchange(socket, 'gone'));
  });
});

describe('Ingresses behind a proxy', function () {
  this.timeout(60_000);
  let bench: ProxyBench | undefined;
  const forwarded = (body: string) =>
    ['for', 'proto', 'port'].map((name) => JSON.parse(body).headers[`x-forwarded-${name}`]);

  afterEach(() => bench?.stop());

  it('trust the forwarded headers of trusted proxies only', async function () {
    const proxy = (bench = await start({ trustedProxies: ['127.0.0.1', '10.0.0.0/8'] }));
    if (!proxy) return this.skip();
    await proxy.ingress(
      'web',
      { host: 'web.com', service: 'a' },
      { 'force-ssl-redirect': 'true', 'denylist-source-range': '192.0.2.66' },
    );
    const ask = (chain: string, at = '127.0.0.1') =>
      proxy.ask('/', 'web.com', { at, headers: { 'x-forwarded-for': chain, 'x-forwarded-proto': 'https' } });
    await untilPassing(async () => assert.equal((await ask('192.0.2.1')).status, 200));
    assert.deepEqual(forwarded((await ask('192.0.2.66, 192.0.2.1, 10.1.1.1')).body), ['192.0.2.1', 'https', '443']);
    assert.equal((await ask('192.0.2.1, 192.0.2.66')).status, 403);
    assert.equal((await ask('192.0.2.1', '::1')).status, 308);
    return undefined;
  });

  it('take the client address from the PROXY protocol', async function () {
    const proxy = (bench = await start({ trustedProxies: ['127.0.0.1'], proxyProtocol: true }));
    if (!proxy) return this.skip();
    await proxy.ingress('web', { host: 'web.com', service: 'a' });
    await proxy.ingress(
      'guarded',
      { host: 'web.com', service: 'a', path: '/guarded' },
      { 'auth-url': 'http://$host/' },
    );
    await untilPassing(async () => assert.equal(await proxy.podOf('/guarded', 'web.com', { at: '::1' }), 'a1'));
    const socket = connect(proxy.httpPort, '127.0.0.1');
    socket.write(
      'PROXY TCP4 192.0.2.1 192.0.2.2 40000 8080\r\nGET / HTTP/1.0\r\nHost: web.com\r\nX-Forwarded-Proto: https\r\n\r\n',
    );
    const [, body = ''] = (await socket.toArray()).join('').split('\r\n\r\n');
    assert.deepEqual(forwarded(body), ['192.0.2.1', 'http', '8080']);
    return undefined;
  });
});

describe('an HAProxy that is too old', function () {
  this.timeout(60_000);

  it('is reported on the Ingress once, and is used as soon as it has been upgraded', async function () {
    let [isOld, asked] = [true, 0];
    const old = { code: 0, stdout: 'HAProxy version 2.4.24-0ubuntu0.22.04.1 2023/10/31\n', stderr: '' };
    const bench = await start({
      command: {
        run: (program, args, options) =>
          isOld && args.includes('-vv') && ++asked ? Promise.resolve(old) : launchedCommand.run(program, args, options),
      },
    });
    if (!bench) return this.skip();
    try {
      await bench.ingress('web', { host: 'web.com', service: 'a' });
      await untilPassing(() => assert.ok(asked >= 3));
      assert.deepEqual(bench.events, [
        'web ProxyUnavailable: node n does not serve it: haproxy 2.4.24 is too old: Ingresses and Gateways need 2.6 or later',
      ]);
      isOld = false;
      await untilPassing(async () => assert.equal(await bench.podOf('/', 'web.com'), 'a1'));
    } finally {
      await bench.stop();
    }
    return undefined;
  });
});
