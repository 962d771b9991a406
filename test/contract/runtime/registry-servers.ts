/** Debian's `docker-registry` and small HTTP servers around it, all on loopback. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer, request, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { connect, type AddressInfo, type LookupFunction } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { configOf, digestOf } from './fixtures.js';

export const LOGIN = { username: 'me', password: 'secret' };
/** bcrypt of the password. */
export const HTPASSWD = 'me:$2b$04$9Z59JNIfCd7y3Wc.vEW/i.sKL1IA3zavtAvgDBEJv5vqvymvzPJVa\n';

/** Names below `.test` are this machine, and no other name exists: a pull cannot reach a real registry. */
export const lookup: LookupFunction = (hostname, { all }, done) => {
  if (!hostname.endsWith('.test'))
    done(Object.assign(new Error(`no such host: ${hostname}`), { code: 'ENOTFOUND' }), []);
  else if (all) done(null, [{ address: '127.0.0.1', family: 4 }]);
  else done(null, '127.0.0.1', 4);
};

export class Servers {
  private readonly stops: (() => Promise<unknown>)[] = [];
  private registries = 0;

  constructor(readonly directory: string) {}

  /** Writes `ca.crt`, and `server` and `client` with `.crt` and `.key`. */
  async makeCertificates(): Promise<void> {
    const make = (name: string, ...more: string[]) => {
      const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', `${name}.key`];
      const args = ['req', '-x509', ...key, '-out', `${name}.crt`, '-subj', `/CN=${name}`, ...more];
      return promisify(execFile)('openssl', args, { cwd: this.directory });
    };
    const signed = ['-CA', 'ca.crt', '-CAkey', 'ca.key', '-addext', 'basicConstraints=CA:FALSE'];
    await make('ca');
    await make('server', ...signed, '-addext', 'subjectAltName=DNS:registry.test');
    await make('client', ...signed);
  }

  /** Resolves with its port. All registries serve the same images. */
  async registry({ tls = false, login = false, clientCertificate = false } = {}): Promise<number> {
    const file = (name: string) => join(this.directory, name);
    const clients = clientCertificate ? { clientcas: [file('ca.crt')] } : {};
    const config = {
      version: '0.1',
      storage: { filesystem: { rootdirectory: file('storage') } },
      http: {
        addr: '127.0.0.1:0',
        ...(tls ? { tls: { certificate: file('server.crt'), key: file('server.key'), ...clients } } : {}),
      },
      ...(login ? { auth: { htpasswd: { realm: 'test', path: file('htpasswd') } } } : {}),
    };
    const path = file(`registry-${this.registries++}.yml`);
    await writeFile(file('htpasswd'), HTPASSWD);
    await writeFile(path, JSON.stringify(config));
    const args = ['--pdeathsig', 'TERM', 'docker-registry', 'serve', path];
    const child = spawn('setpriv', args, { env: { PATH: process.env['PATH'] }, stdio: ['ignore', 'ignore', 'pipe'] });
    const exited = once(child, 'exit');
    this.stops.push(() => (child.kill(), exited));
    let log = '';
    return new Promise((resolve, reject) => {
      child.stderr.on('data', (data: Buffer) => {
        log = log.slice(-2000) + data.toString();
        const port = /listening on 127\.0\.0\.1:(\d+)\D/.exec(log)?.[1];
        if (port !== undefined) resolve(Number(port));
      });
      void exited.then(() => reject(new Error(`docker-registry ended: ${log}`)));
    });
  }

  async http(
    handle: (request: IncomingMessage, response: ServerResponse) => unknown,
    server: Server = createServer(),
  ): Promise<number> {
    server.on('request', handle).listen(0, '127.0.0.1');
    await once(server, 'listening');
    this.stops.push(() => new Promise((resolve) => server.close(resolve).closeAllConnections()));
    return (server.address() as AddressInfo).port;
  }

  /** An HTTP proxy for ports of this machine; `seen` gets each target and the login that came with it. */
  proxy(seen: string[]): Promise<number> {
    const note = (target: string, { headers }: IncomingMessage) =>
      seen.push(`${target} ${Buffer.from(headers['proxy-authorization']?.slice(6) ?? '', 'base64').toString()}`);
    const server = createServer().on('connect', (asked: IncomingMessage, socket) => {
      note(`CONNECT ${asked.url}`, asked);
      const upstream = connect(Number(asked.url?.split(':')[1]), '127.0.0.1');
      socket.write('HTTP/1.1 200 OK\r\n\r\n');
      socket.on('error', () => upstream.destroy()).pipe(upstream);
      upstream.on('error', () => socket.destroy()).pipe(socket);
    });
    return this.http((asked, response) => {
      const url = new URL(asked.url ?? '');
      note(url.origin, asked);
      forward(Number(url.port), asked, response, url.pathname);
    }, server);
  }

  async stop(): Promise<void> {
    await Promise.all(this.stops.map((stop) => stop()));
  }
}

export function forward(port: number, asked: IncomingMessage, response: ServerResponse, path = asked.url): void {
  const options = { host: '127.0.0.1', port, path, method: asked.method, headers: asked.headers, agent: false };
  request(options, (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)))
    .on('error', () => response.destroy())
    .end();
}

/** Pushes `REPOSITORY:1` to a registry without TLS or login, and resolves with the digests of its layers. */
export async function push(port: number, repository: string, layers: readonly Buffer[]): Promise<string[]> {
  const base = `http://127.0.0.1:${port}/v2/${repository}`;
  const upload = async (type: string, body: Buffer) => {
    const digest = digestOf(body);
    const { headers } = await fetch(`${base}/blobs/uploads/`, { method: 'POST' });
    assert.equal((await fetch(`${headers.get('location')}&digest=${digest}`, { method: 'PUT', body })).status, 201);
    return { mediaType: `application/vnd.docker.${type}`, size: body.length, digest };
  };
  const config = await upload('container.image.v1+json', configOf(layers, { Cmd: [repository] }));
  const blobs = [];
  for (const layer of layers) blobs.push(await upload('image.rootfs.diff.tar.gzip', gzipSync(layer)));
  const mediaType = 'application/vnd.docker.distribution.manifest.v2+json';
  const body = JSON.stringify({ schemaVersion: 2, mediaType, config, layers: blobs });
  const stored = await fetch(`${base}/manifests/1`, { method: 'PUT', headers: { 'content-type': mediaType }, body });
  assert.equal(stored.status, 201);
  return blobs.map(({ digest }) => digest);
}
