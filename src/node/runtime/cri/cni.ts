/**
 * The agent's side of the CNI plugin (native/src/cni.c): its files in the runtime's directories, and the socket at
 * which it asks for a sandbox's network. Only sandboxes that this agent is making get one: NetworkPolicies would know
 * nothing of any other.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, readlink, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { errorText } from '../../../base/log.js';
import { nativeProgram } from '../../../platform/host/native.js';
import { putProgram } from '../../../platform/host/put-program.js';
import { RuntimeError, type PodIdentity } from '../runtime.js';
import type { CniDirectories } from './profile.js';

const PLUGIN = 'skein';
const LOOPBACK = 'loopback';
/** Runtimes take the first file by name. */
const CONFIGURATION = '00-skein.conflist';
/** With later versions runtimes also send CHECK, STATUS and GC, for which the agent has no use. */
const CNI_VERSION = '0.3.1';
const TRY_AGAIN = 11;
const MAX_SOCKET_PATH_BYTES = 107;
const MAX_REQUEST_BYTES = 64 * 1024;

/** Connects the network namespace that process `pid` is in, and resolves with the addresses. */
type Attach = (sandboxId: string, pid: number) => Promise<readonly string[]>;

export class CniPlugin {
  private server: Server | undefined;
  private ensuring: Promise<void> | undefined;
  private isCurrent = false;
  private readonly expected = new Map<string, Attach>();

  constructor(
    private readonly directories: CniDirectories,
    private readonly socketPath: string,
  ) {}

  /** Puts back whatever is missing. */
  ensure(): Promise<void> {
    return (this.ensuring ??= this.listen()
      .then(() => this.install())
      .finally(() => (this.ensuring = undefined)));
  }

  /** While `run` lasts, the plugin's request for this pod is answered by `attach`. */
  async expect<T>({ uid }: PodIdentity, attach: Attach, run: () => Promise<T>): Promise<T> {
    await this.ensure();
    this.expected.set(uid, attach);
    try {
      return await run();
    } finally {
      this.expected.delete(uid);
    }
  }

  /** The files stay: the runtime needs them to stop sandboxes. */
  async close(): Promise<void> {
    await this.ensuring?.catch(() => undefined);
    this.server?.close();
    this.server = undefined;
  }

  async uninstall(): Promise<void> {
    const { bin, conf } = this.directories;
    await rm(join(conf, CONFIGURATION), { force: true });
    if ((await readlink(join(bin, LOOPBACK)).catch(() => '')) === PLUGIN) await rm(join(bin, LOOPBACK));
    await rm(join(bin, PLUGIN), { force: true });
  }

  private async listen(): Promise<void> {
    const path = this.socketPath;
    if (this.server && existsSync(path)) return;
    if (Buffer.byteLength(path) > MAX_SOCKET_PATH_BYTES || /["\\<>&\p{C}]/u.test(path)) {
      const text = `the CNI plugin cannot use the socket ${path}: choose a data directory with a short, plain path`;
      throw new RuntimeError('ERR_RUNTIME', text);
    }
    this.server?.close();
    this.server = undefined;
    await rm(path, { force: true });
    const server = createServer({ allowHalfOpen: true }, (socket) => void this.serve(socket));
    await once(server.listen(path), 'listening');
    // A failed accept fails one sandbox, and must not end the agent.
    this.server = server.on('error', () => undefined);
    await chmod(path, 0o600);
  }

  private async install(): Promise<void> {
    const { bin, conf } = this.directories;
    if (!this.isCurrent || !existsSync(join(bin, PLUGIN))) {
      const program = nativeProgram('cni', process.arch);
      if (!program) throw new RuntimeError('ERR_RUNTIME', `there is no CNI plugin for ${process.arch}`);
      await mkdir(bin, { recursive: true });
      await putProgram(join(bin, PLUGIN), program);
      this.isCurrent = true;
    }
    if (!existsSync(join(bin, LOOPBACK))) await symlink(PLUGIN, join(bin, LOOPBACK));
    const plugins = [{ type: PLUGIN, skeinSocket: this.socketPath }];
    const text = `${JSON.stringify({ cniVersion: CNI_VERSION, name: PLUGIN, plugins })}\n`;
    const path = join(conf, CONFIGURATION);
    if ((await readFile(path, 'utf8').catch(() => '')) === text) return;
    await mkdir(conf, { recursive: true });
    await writeFile(`${path}.new`, text);
    await rename(`${path}.new`, path);
  }

  private async serve(socket: Socket): Promise<void> {
    socket.on('error', () => undefined);
    const reply = (exitCode: number, body: object) =>
      socket.end(
        Buffer.concat([Buffer.of(exitCode), Buffer.from(JSON.stringify({ cniVersion: CNI_VERSION, ...body }))]),
      );
    try {
      reply(0, await this.add(await readRequest(socket)));
    } catch (error) {
      reply(1, { code: TRY_AGAIN, msg: errorText(error) });
    }
  }

  private async add(request: Buffer): Promise<object> {
    const variables = pairsIn(request.subarray(4).toString(), '\0');
    const attach = this.expected.get(pairsIn(variables.get('CNI_ARGS') ?? '', ';').get('K8S_POD_UID') ?? '');
    const sandboxId = variables.get('CNI_CONTAINERID');
    if (!attach || !sandboxId) throw new RuntimeError('ERR_SANDBOX', "the network skein is only for skein's own pods");
    const ips = await attach(sandboxId, request.readUInt32LE(0));
    return {
      interfaces: [{ name: 'eth0', sandbox: variables.get('CNI_NETNS') }],
      ips: ips.map((ip) => ({
        ...(ip.includes(':') ? { version: '6', address: `${ip}/128` } : { version: '4', address: `${ip}/32` }),
        interface: 0,
      })),
    };
  }
}

async function readRequest(socket: Socket): Promise<Buffer> {
  let request = Buffer.alloc(0);
  for await (const part of socket.iterator({ destroyOnReturn: false })) {
    request = Buffer.concat([request, part as Buffer]);
    if (request.length > MAX_REQUEST_BYTES) throw new RuntimeError('ERR_SANDBOX', 'the request is too long');
  }
  return request;
}

const pairsIn = (text: string, separator: string): Map<string, string> =>
  new Map(text.split(separator).map((pair) => [pair.slice(0, pair.indexOf('=')), pair.slice(pair.indexOf('=') + 1)]));
