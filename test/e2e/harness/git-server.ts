/** Repositories behind real OpenSSH and `git http-backend`, to which a test pushes with real `git`. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer as createHttpsServer } from 'node:https';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { buffer, json } from 'node:stream/consumers';
import { must } from './command.js';

export const TOKEN = 'token-only-for-tests';
const ENV = { GIT_CONFIG_GLOBAL: '/dev/null', GIT_CONFIG_NOSYSTEM: '1' };
const AUTHOR = ['-c', 'user.name=test', '-c', 'user.email=test@example.com'];

/** Null deletes a file. */
export type Changes = Readonly<Record<string, string | Uint8Array | { readonly link: string } | null>>;

export class Clone {
  readonly env: Record<string, string> = { ...ENV };

  private constructor(readonly directory: string) {}

  static async of(origin: string, directory: string): Promise<Clone> {
    await must('git', ['init', '-b', 'main', directory], { env: ENV });
    const clone = new Clone(directory);
    await clone.git(['remote', 'add', 'origin', origin]);
    return clone;
  }

  async git(args: readonly string[], input = ''): Promise<string> {
    return (await must('git', ['-C', this.directory, ...AUTHOR, ...args], { env: this.env, input })).trim();
  }

  /** Resolves with the commit. */
  async push(changes: Changes, branch = 'main'): Promise<string> {
    for (const [name, content] of Object.entries(changes)) {
      const path = join(this.directory, name);
      await rm(path, { recursive: true, force: true });
      await mkdir(dirname(path), { recursive: true });
      if (typeof content === 'string' || content instanceof Uint8Array) await writeFile(path, content);
      else if (content) await symlink(content.link, path);
    }
    await this.git(['add', '-A']);
    await this.git(['commit', '--allow-empty', '-m', `Change ${Object.keys(changes).join(', ')}`]);
    await this.git(['push', '-f', 'origin', `HEAD:refs/heads/${branch}`]);
    return this.git(['rev-parse', 'HEAD']);
  }
}

export class GitServer {
  /** While this is set, both servers close every connection. */
  isDown = false;
  /** The number of SSH connections so far. */
  connections = 0;
  /** The commit statuses that were posted. */
  readonly statuses: Record<string, string>[] = [];
  /** HTTPS waits for this before it lists the branches. */
  beforeListing: (() => Promise<void>) | undefined;
  folder = '';
  private address = '';
  private servers: Server[] = [];

  file(name: string): string {
    return join(this.folder, name);
  }

  async start(address = '127.0.0.1'): Promise<void> {
    [this.address, this.folder] = [address, await mkdtemp(join(tmpdir(), 'skein-git-server-'))];
    await writeFile(this.file('token'), `${TOKEN}\n`);
    await this.replaceHostKey();
    await must('ssh-keygen', ['-q', '-t', 'rsa', '-b', '2048', '-N', '', '-f', this.file('rsa')]);
    const [key, cert] = [this.file('key.pem'), this.file('cert.pem')];
    const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=git -addext subjectAltName=IP:${address}`;
    await must('openssl', [...request.split(' '), '-keyout', key, '-out', cert]);
    // Its service would have made it.
    await mkdir('/run/sshd', { recursive: true });
    this.servers = [
      createServer({ pauseOnConnect: true }, (socket) => this.serveSsh(socket)),
      createHttpsServer({ key: await readFile(key), cert: await readFile(cert) }, (incoming, response) => {
        this.serveHttps(incoming, response).catch(() => response.destroy());
      }),
    ];
    for (const server of this.servers) await once(server.listen(0, address), 'listening');
  }

  async stop(): Promise<void> {
    for (const server of this.servers) server.close();
    if (this.folder) await rm(this.folder, { recursive: true, force: true });
  }

  async create(name: string): Promise<Clone> {
    await must('git', ['init', '--bare', '-b', 'main', this.file(`team/${name}.git`)], { env: ENV });
    return Clone.of(this.file(`team/${name}.git`), this.file(`clones/${name}`));
  }

  url(protocol: 'ssh' | 'https', name: string): string {
    const [ssh, https] = this.servers.map((server) => `${this.address}:${(server.address() as AddressInfo).port}`);
    return `${protocol}://${protocol === 'ssh' ? `${userInfo().username}@${ssh}${this.folder}` : https}/team/${name}.git`;
  }

  /** The arguments of `skein git add` for a repository over HTTPS. */
  flags(name: string): string[] {
    return [this.url('https', name), '--token-file', this.file('token'), '--ca-file', this.file('cert.pem')];
  }

  authorize(publicKey: string): Promise<void> {
    return appendFile(this.file('authorized'), `restrict ${publicKey}\n`);
  }

  async replaceHostKey(): Promise<void> {
    await rm(this.file('host'), { force: true });
    await must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', this.file('host')]);
  }

  async fingerprint(key: 'host' | 'rsa' = 'host'): Promise<string> {
    return (await must('ssh-keygen', ['-lf', this.file(`${key}.pub`)])).split(' ')[1] ?? '';
  }

  private serveSsh(socket: Socket): void {
    const options = [
      `AuthorizedKeysFile=${this.file('authorized')}`,
      'AuthenticationMethods=publickey',
      'StrictModes=no',
      'UsePAM=yes',
      'ForceCommand=git-shell -c "$SSH_ORIGINAL_COMMAND"',
    ].map((option) => `-o${option}`);
    const args = ['-i', '-f', '/dev/null', '-h', this.file('host'), '-h', this.file('rsa'), ...options];
    this.connections++;
    if (!this.isDown) spawn('/usr/sbin/sshd', args, { stdio: [socket, socket, 'ignore'] }).unref();
    socket.destroy();
  }

  private async serveHttps(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    if (this.isDown) return response.destroy();
    const [{ authorization, 'content-type': type }, [path = '', query]] = [
      request.headers,
      (request.url ?? '').split('?'),
    ];
    if (authorization === `Bearer ${TOKEN}` && path.startsWith('/api/')) {
      this.statuses.push({ path, ...((await json(request)) as object) });
      return response.writeHead(201).end();
    }
    if (authorization !== `Basic ${btoa(`git:${TOKEN}`)}`) return response.writeHead(401).end();
    if (path.endsWith('/info/refs')) await this.beforeListing?.();
    const cgi = { PATH_INFO: path, QUERY_STRING: query, REQUEST_METHOD: request.method, CONTENT_TYPE: type };
    const env = { ...process.env, ...ENV, ...cgi, GIT_PROJECT_ROOT: this.folder, GIT_HTTP_EXPORT_ALL: '1' };
    const backend = spawn('git', ['http-backend'], { env, stdio: ['pipe', 'pipe', 'ignore'] });
    const body = await buffer(request);
    backend.stdin.on('error', () => undefined).end(body);
    // As Azure DevOps does.
    if (/^\w{4}want (?!.* multi_ack)/.test(body.toString('latin1', 0, 500))) return response.writeHead(400).end();
    const output = await buffer(backend.stdout);
    const status = /^Status: (\d+)/.exec(output.toString('latin1', 0, 20))?.[1] ?? 200;
    return response.writeHead(Number(status)).end(output.subarray(output.indexOf('\r\n\r\n') + 4));
  }
}
