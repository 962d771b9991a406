import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { copyFile, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { ContainerdRuntime } from '../../../src/node/runtime/containerd/containerd-runtime.js';
import { startContainerd, type ContainerdHost } from '../../simulator/containerd-host.js';
import { archiveOf, configOf, digestOf, tarOf, type TarEntry } from './fixtures.js';
import { forward, LOGIN, lookup, push, Servers } from './registry-servers.js';

const layerOf = (bytes = 100) => tarOf([{ name: 'data', body: randomBytes(bytes) }]);

describe('registries on containerd', function () {
  this.timeout(60_000);
  let host: ContainerdHost | undefined;
  let servers: Servers;
  let runtime: ContainerdRuntime;
  let [directory, plain, secure] = ['', 0, 0];
  /** All that pulls see of an environment: this process' NODE_EXTRA_CA_CERTS and proxies do not apply. */
  const environment: Record<string, string | undefined> = {};
  const file = (name: string) => join(directory, name);

  before(async function () {
    const missing = spawnSync('docker-registry', ['--version']).error;
    const started = missing ? { unavailable: 'docker-registry is not installed' } : await startContainerd();
    if ('unavailable' in started) {
      process.stderr.write(`SKIPPED registries on containerd: ${started.unavailable}\n`);
      this.skip();
    }
    host = started;
    directory = await mkdtemp(join(tmpdir(), 'skein-registries-'));
    servers = new Servers(directory);
    const registries = { directories: [file('certs.d')], environment, lookup };
    const options = { address: host.address, stateDirectory: file('state'), scope: 'registries', registries };
    runtime = new ContainerdRuntime({ clock: systemClock, log: silentLogger }, options);
    await servers.makeCertificates();
    [plain, secure] = await Promise.all([servers.registry(), servers.registry({ tls: true, login: true })]);
    await push(plain, 'app', [await layerOf()]);
  });

  afterEach(async () => {
    for (const name of Object.keys(environment)) environment[name] = undefined;
    await rm(file('certs.d'), { recursive: true, force: true });
  });

  after(async () => {
    if (!host) return;
    await Promise.all([runtime.stop(), servers.stop()]);
    await host.stop();
    await rm(directory, { recursive: true, force: true });
  });

  async function configure(registry: string, toml?: string): Promise<string> {
    const folder = join(file('certs.d'), registry);
    await mkdir(folder, { recursive: true });
    if (toml !== undefined) await writeFile(join(folder, 'hosts.toml'), toml);
    return folder;
  }

  async function pulls(name: string, login?: typeof LOGIN): Promise<void> {
    assert.ok((await runtime.pullImage(name, login)).tags.includes(name));
  }

  /** Makes `server` the only host of the registry `front.test`. */
  const behind = (port: number) => configure('front.test', `server = "http://front.test:${port}"`);

  it("trusts the machine's CAs, and no unknown one", async () => {
    const name = `registry.test:${secure}/app:1`;
    await assert.rejects(runtime.pullImage(name, LOGIN), /unable to get local issuer certificate/);
    environment['SSL_CERT_FILE'] = file('ca.crt');
    await pulls(name, LOGIN);
    await assert.rejects(runtime.pullImage(`other.test:${secure}/app:1`, LOGIN), /does not match certificate/);
    // Also now that the image is here.
    await assert.rejects(runtime.pullImage(name), /pull access denied/);
    await assert.rejects(runtime.pullImage(name, { ...LOGIN, password: 'wrong' }), /pull access denied/);
    await assert.rejects(runtime.pullImage(`registry.test:${secure}/app:2`, LOGIN), /not found: manifest unknown/);
  });

  it("takes a private CA and a client certificate in Docker's layout and from hosts.toml", async () => {
    const registry = `registry.test:${await servers.registry({ tls: true, clientCertificate: true })}`;
    const folder = await configure(registry);
    await copyFile(file('ca.crt'), join(folder, 'ca.crt'));
    await assert.rejects(runtime.pullImage(`${registry}/app:1`), { code: 'ERR_IMAGE_PULL' });
    await copyFile(file('client.crt'), join(folder, 'me.cert'));
    await copyFile(file('client.key'), join(folder, 'me.key'));
    await pulls(`${registry}/app:1`);
    await configure(registry, 'ca = "ca.crt"\nclient = [["me.cert", "me.key"]]');
    await pulls(`${registry}/app:1`);
    await configure(registry, 'ca = 7');
    await assert.rejects(runtime.pullImage(`${registry}/app:1`), /invalid .*hosts\.toml: .* at ca/);
  });

  it('uses plain HTTP or an unverified certificate only when told to, or on loopback', async () => {
    await assert.rejects(runtime.pullImage(`registry.test:${plain}/app:1`), /wrong version number|packet length/);
    await configure(`registry.test:${plain}`, `server = "http://registry.test:${plain}"`);
    await pulls(`registry.test:${plain}/app:1`);
    await configure(`other.test_${secure}_`, 'skip_verify = true');
    await pulls(`other.test:${secure}/app:1`, LOGIN);
    await pulls(`127.0.0.1:${plain}/app:1`);
    await pulls(`127.0.0.1:${secure}/app:1`, LOGIN);
  });

  it('asks mirrors in their order, then the registry', async () => {
    const seen: string[] = [];
    const empty = await servers.http((_, response) => (seen.push('empty'), response.writeHead(404).end()));
    const mirror = await servers.http((request, response) => {
      seen.push(`${request.method} ${request.url} ${String(request.headers['x-site'])}`);
      forward(plain, request, response, request.url?.replace('/cache/', '/v2/'));
    });
    await push(plain, 'library/hub', [await layerOf()]);
    const hosts = `server = "http://hub.test:${empty}"
      [host."http://empty.test:${empty}"]
      [host."http://mirror.test:${mirror}/cache"]
      override_path = true
      header = { x-site = "north" }`;
    await configure('docker.io', hosts);
    await pulls('hub:1');
    assert.deepEqual(seen.slice(0, 3), ['empty', 'empty', 'HEAD /cache/library/hub/manifests/1?ns=docker.io north']);

    seen.length = 0;
    await push(plain, 'pinned', [await layerOf()]);
    const pullOnly = `[host."http://mirror.test:${mirror}"]\ncapabilities = ["pull"]`;
    await configure('_default', `server = "http://registry.test:${plain}"\n${pullOnly}`);
    await pulls('any.test/pinned:1');
    assert.deepEqual(
      seen.map((line) => line.split('/')[3]),
      ['blobs', 'blobs'],
    );
  });

  it('goes through HTTPS_PROXY and HTTP_PROXY, but for NO_PROXY', async () => {
    const seen: string[] = [];
    const proxy = `http://me:p%40ss@proxy.test:${await servers.proxy(seen)}`;
    Object.assign(environment, { HTTPS_PROXY: proxy, http_proxy: proxy });
    await assert.rejects(runtime.pullImage(`registry.test:${secure}/app:1`, LOGIN), /unable to get local issuer/);
    environment['SSL_CERT_FILE'] = file('ca.crt');
    await pulls(`registry.test:${secure}/app:1`, LOGIN);
    await behind(plain);
    await pulls('front.test/app:1');
    assert.deepEqual(
      [...new Set(seen)],
      [`CONNECT registry.test:${secure} me:p@ss`, `http://front.test:${plain} me:p@ss`],
    );
    seen.length = 0;
    environment['NO_PROXY'] = 'other.test, .test';
    await pulls(`registry.test:${secure}/app:1`, LOGIN);
    assert.deepEqual(seen, []);
  });

  it('fetches a layer once for all images that share it, and only asks with HEAD for an image that is here', async () => {
    const seen: string[] = [];
    await behind(
      await servers.http(
        (request, response) => (seen.push(`${request.method} ${request.url}`), forward(plain, request, response)),
      ),
    );
    const base = await layerOf(3 << 20);
    const [shared = ''] = await push(plain, 'one', [base, await layerOf(), base]);
    await push(plain, 'two', [base, await layerOf()]);
    await Promise.all([pulls('front.test/one:1'), pulls('front.test/two:1')]);
    assert.equal(seen.filter((line) => line.includes(shared)).length, 1);
    seen.length = 0;
    await pulls('front.test/one:1');
    assert.deepEqual(seen, ['HEAD /v2/one/manifests/1?ns=front.test']);
  });

  it('tries again after a server error, and resumes a download that was cut', async () => {
    const [layer = ''] = await push(plain, 'cut', [await layerOf(200_000)]);
    const start = (await (await fetch(`http://127.0.0.1:${plain}/v2/cut/blobs/${layer}`)).arrayBuffer()).slice(
      0,
      50_000,
    );
    const ranges: unknown[] = [];
    const port = await servers.http((request, response) => {
      const turn = request.url?.includes(layer) ? ranges.push(request.headers.range) : 0;
      if (turn === 1) response.writeHead(503).end();
      // The third answer ignores the range.
      else if (turn === 2 || turn === 3) response.write(Buffer.from(start), () => response.socket?.end());
      else forward(plain, request, response);
    });
    await behind(port);
    await pulls('front.test/cut:1');
    assert.deepEqual(ranges, [undefined, undefined, 'bytes=50000-', 'bytes=50000-']);
  });

  it('gives credentials to no server that a registry redirects to, nor over plain HTTP', async () => {
    await push(plain, 'moved', [await layerOf()]);
    const given: unknown[] = [];
    let asksForLogin = true;
    const storage: number = await servers.http((request, response) => {
      given.push(request.headers.authorization);
      const challenge = { 'www-authenticate': `Bearer realm="http://storage.test:${storage}/token"` };
      if (asksForLogin) response.writeHead(401, challenge).end();
      else forward(plain, request, response);
    });
    const tls = { cert: await readFile(file('server.crt')), key: await readFile(file('server.key')) };
    const port = await servers.http((request, response) => {
      const { url = '', headers } = request;
      const challenge = url.includes('/token/') ? `Bearer realm="http://storage.test:${storage}/"` : 'Basic realm="a"';
      const elsewhere = url.includes('/blobs/') || url.includes('/downgrade/');
      if (headers.authorization === undefined) response.writeHead(401, { 'www-authenticate': challenge }).end();
      else if (url.includes('/loop/')) response.writeHead(307, { location: url }).end();
      else if (elsewhere) response.writeHead(307, { location: `http://storage.test:${storage}${url}` }).end();
      else forward(plain, request, response);
    }, createServer(tls));
    environment['SSL_CERT_FILE'] = file('ca.crt');
    const name = (repository: string) => `registry.test:${port}/${repository}:1`;
    await assert.rejects(runtime.pullImage(name('moved'), LOGIN), /pull access denied/);
    asksForLogin = false;
    await pulls(name('moved'), LOGIN);
    await assert.rejects(runtime.pullImage(name('token'), LOGIN), /refused to send credentials/);
    await assert.rejects(runtime.pullImage(name('downgrade'), LOGIN), /not HTTPS/);
    await assert.rejects(runtime.pullImage(name('loop'), LOGIN), /more than 10 redirects/);
    assert.deepEqual([...new Set(given)], [undefined]);
  });

  it('refuses malformed images with a reason, and goes on listing the others', async () => {
    const blobs = new Map<string, Buffer>();
    const add = (body: Buffer) => {
      blobs.set(digestOf(body), body);
      return { mediaType: 'application/vnd.oci.image.layer.v1.tar', digest: digestOf(body), size: body.length };
    };
    const json = (value: unknown) => Buffer.from(JSON.stringify(value));
    const [layer, large] = [await layerOf(), await layerOf(9 << 20)];
    await runtime.loadImage(await archiveOf('large:1', [large], {}));
    const config = add(configOf([layer]));
    const forged = { ...add(await layerOf()) };
    blobs.set(forged.digest, await layerOf());
    const cases: readonly (readonly [Buffer, RegExp])[] = [
      [Buffer.from('<html>'), /manifest is not a JSON object/],
      [Buffer.alloc(9 << 20, ' '), /larger than 8388608 bytes/],
      [json({ schemaVersion: 1 }), /schema 1/],
      [json({ config, layers: [], manifests: [] }), /both an index and a manifest/],
      [json({ config, layers: [{ ...add(layer), digest: '../../token' }] }), /no SHA-256 digest/],
      [json({ config, layers: Array.from({ length: 500 }, () => add(layer)) }), /more than 499 layers/],
      [json({ config, layers: [{ ...add(layer), size: 10 }] }), /larger than its declared 10 bytes/],
      [json({ config, layers: [forged] }), /unexpected commit digest/],
      [json({ config, layers: [add(await layerOf())] }), /unpacks to/],
      [json({ config: { ...config, digest: digestOf(large) }, layers: [] }), /larger than 8 MiB/],
      [json({ config: add(json(null)), layers: [] }), /configuration is not a JSON object/],
      [json({ config: add(json({ config: { Env: [1] } })), layers: [] }), /Env is not a string/],
    ];
    const port = await servers.http(({ url = '' }, response) => {
      const last = url.split('/').at(-1)?.split('?')[0] ?? '';
      response.end(url.includes('/blobs/') ? blobs.get(last) : (cases[Number(last)]?.[0] ?? '{}'));
    });
    await behind(port);
    const before = await runtime.listImages();
    for (const [index, [, reason]] of cases.entries())
      await assert.rejects(runtime.pullImage(`front.test/bad:${index}`), reason);
    // A blob of the cases above may still be in the content store, and would not be fetched.
    const unknown = digestOf(Buffer.from('another manifest'));
    await assert.rejects(runtime.pullImage(`front.test/bad@${unknown}`), /does not match its digest/);
    for (const name of ['../app:1', 'front.test/../app:1', 'front.test/app:1?x']) {
      await assert.rejects(runtime.pullImage(name), /invalid reference format/);
    }
    assert.deepEqual(await runtime.listImages(), before);
  });

  it('loads compressed archives and zstd layers, and refuses malformed ones', async () => {
    const zstd = (input: Buffer) => execFileSync('zstd', ['-c'], { input });
    assert.deepEqual(await runtime.loadImage(await archiveOf('zstd:1', [await layerOf()], {}, zstd)), ['zstd:1']);
    const compressed = gzipSync(await buffer(await archiveOf('gzip:1', [await layerOf()], {})));
    assert.deepEqual(await runtime.loadImage(Readable.from([compressed])), ['gzip:1']);
    await assert.rejects(runtime.loadImage(Readable.from([compressed.subarray(0, 99)])), /unexpected end/i);
    const load = async (listing: unknown, ...more: TarEntry[]) =>
      runtime.loadImage(
        Readable.from([await tarOf([...more, { name: 'manifest.json', body: JSON.stringify(listing) }])]),
      );
    const config = { name: 'c', body: configOf([]) };
    await writeFile(file('outside.json'), config.body);
    const link = { name: 'c', type: 'symlink', linkname: `../../..${file('outside.json')}` } as const;
    await assert.rejects(load([{ Config: 'c' }], link), /it lacks c/);
    await assert.rejects(load([{ Config: link.linkname }]), /it lacks/);
    await assert.rejects(load({}), /not a list/);
    await assert.rejects(load([null]), /malformed/);
    await assert.rejects(load([{ Config: 'c', RepoTags: ['a b'] }], config), /invalid name/);
    await assert.rejects(
      load(
        Array.from({ length: 1001 }, () => ({ Config: 'c' })),
        config,
      ),
      /more than 1000 images/,
    );
  });
});
