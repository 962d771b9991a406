/**
 * A small CSI driver for tests: a volume is a directory of `storage`, shown by bind mounts, as a driver for a network file system does it. It
 * registers as node-driver-registrar has it, and remembers what it was asked. `fail` makes it fail as real ones do. A block volume is
 * a link in `storage` to a device.
 */
import { existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import {
  Server,
  ServerCredentials,
  status,
  type handleUnaryCall,
  type sendUnaryData,
  type ServiceDefinition,
} from '@grpc/grpc-js';
import { METHODS } from '../../../src/volumes/csi/csi-client.js';
import { decode, encode } from '../../../src/volumes/csi/messages.js';

const run = promisify(execFile);

export interface DriverOptions {
  readonly name: string;
  readonly kubeletDir: string;
  /** What all nodes see. */
  readonly storage: string;
  readonly nodeId: string;
  readonly maxVolumes?: number;
  readonly topology?: Readonly<Record<string, string>>;
}

type Method = keyof typeof METHODS;
type Request = Readonly<Record<string, unknown>>;
type Answer = (request: Request) => object | Promise<object>;

const isBlock = (capability: unknown) => Boolean((capability as { block?: object }).block);

export class TestDriver {
  readonly calls: { readonly method: Method; readonly request: Request }[] = [];
  /** Called before anything is done; what it throws is the answer. */
  fail: ((method: Method) => void) | undefined;
  maxVolumes: number;
  private readonly servers: Server[] = [];
  private readonly registration: string;
  private readonly endpoint: string;

  constructor(private readonly options: DriverOptions) {
    this.maxVolumes = options.maxVolumes ?? 0;
    this.registration = join(options.kubeletDir, 'plugins_registry', `${options.name}-reg.sock`);
    this.endpoint = join(options.kubeletDir, 'plugins', options.name, 'csi.sock');
  }

  async start(): Promise<void> {
    const { name, nodeId, topology } = this.options;
    await this.listen(this.endpoint, {
      nodeInfo: () => ({
        nodeId,
        maxVolumesPerNode: this.maxVolumes,
        ...(topology ? { accessibleTopology: { segments: topology } } : {}),
      }),
      capabilities: () => ({ capabilities: [1, 2, 3].map((mode) => ({ rpc: { mode } })) }),
      stage: ({ volumeId, stagingTargetPath, volumeCapability }) =>
        isBlock(volumeCapability) ? {} : this.bind(this.place(volumeId), String(stagingTargetPath)),
      unstage: ({ stagingTargetPath }) => this.unbind(String(stagingTargetPath)),
      publish: ({ volumeId, stagingTargetPath, targetPath, volumeCapability }) =>
        this.bind(
          (!isBlock(volumeCapability) && (stagingTargetPath as string)) || this.place(volumeId),
          String(targetPath),
        ),
      unpublish: async ({ targetPath }) => {
        await this.unbind(String(targetPath));
        await rm(String(targetPath), { recursive: true, force: true });
        return {};
      },
      expand: ({ capacityRange }) => ({ capacityBytes: (capacityRange as { requiredBytes: number }).requiredBytes }),
      stats: () => ({ usage: [{ unit: 1, total: 1000, used: 400, available: 600 }] }),
    });
    await this.listen(this.registration, {
      getInfo: () => ({ type: 'CSIPlugin', name, endpoint: this.endpoint, supportedVersions: ['1.0.0'] }),
      notify: () => ({}),
    });
  }

  async stop(): Promise<void> {
    for (const server of this.servers.splice(0)) server.forceShutdown();
    for (const path of [this.registration, this.endpoint]) await rm(path, { force: true });
  }

  count(method: Method): number {
    return this.calls.filter((call) => call.method === method).length;
  }

  private place(volumeId: unknown): string {
    const path = join(this.options.storage, String(volumeId));
    if (!existsSync(path)) mkdirSync(path, { recursive: true });
    return path;
  }

  private async bind(from: string, to: string): Promise<object> {
    if (statSync(from).isDirectory()) mkdirSync(to, { recursive: true });
    else if (!existsSync(to)) writeFileSync(to, '');
    const { stdout } = await run('cat', ['/proc/self/mounts']);
    if (!stdout.includes(` ${to} `)) await run('mount', ['--bind', from, to]);
    return {};
  }

  private async unbind(path: string): Promise<object> {
    const { stdout } = await run('cat', ['/proc/self/mounts']);
    if (stdout.includes(` ${path} `)) await run('umount', [path]);
    return {};
  }

  private async serve(method: Method, request: Request, answer: Answer, reply: sendUnaryData<object>): Promise<void> {
    this.calls.push({ method, request });
    try {
      this.fail?.(method);
      reply(null, await answer(request));
    } catch (error) {
      reply({ code: status.INTERNAL, details: (error as Error).message });
    }
  }

  private async listen(path: string, answers: Partial<Record<Method, Answer>>): Promise<void> {
    mkdirSync(join(path, '..'), { recursive: true });
    await rm(path, { force: true });
    const server = new Server();
    const definition: Record<string, ServiceDefinition[string]> = {};
    const handlers: Record<string, handleUnaryCall<Request, object>> = {};
    for (const [name, answer] of Object.entries(answers) as [Method, Answer][]) {
      const { path: method, request, response } = METHODS[name];
      definition[name] = {
        path: method,
        requestStream: false,
        responseStream: false,
        requestSerialize: (content: object) => encode(request, content),
        requestDeserialize: (bytes: Buffer) => decode(request, bytes),
        responseSerialize: (content: object) => encode(response, content),
        responseDeserialize: (bytes: Buffer) => decode(response, bytes),
      };
      handlers[name] = ({ request: asked }, callback) => void this.serve(name, asked, answer, callback);
    }
    server.addService(definition, handlers);
    await new Promise<void>((resolve, reject) =>
      server.bindAsync(`unix:${path}`, ServerCredentials.createInsecure(), (error) =>
        error ? reject(error) : resolve(),
      ),
    );
    this.servers.push(server);
  }
}
