/** A device plugin and a DRA driver that speak the kubelet's interfaces over real sockets, and write down what they are asked. */
import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Server, ServerCredentials, type handleServerStreamingCall, type handleUnaryCall } from '@grpc/grpc-js';
import { systemClock } from '../../../../src/base/clock.js';
import { draMethods, messages, METHODS, type Method } from '../../../../src/node/devices/protocol.js';
import { call } from '../../../../src/node/devices/rpc.js';

export const ask = <T>(socket: string, method: Method, content: object = {}) =>
  call<T>(socket, method, content, { clock: systemClock, timeoutMs: 20_000, signal: new AbortController().signal });

class Plugin {
  readonly calls: string[] = [];
  /** What the kubelet said of its registration. */
  status: { registered: boolean; error: string } | undefined;
  private readonly server = new Server();
  private readonly watchers = new Set<{ write(message: object): void }>();
  private state: object = {};

  constructor(readonly socket: string) {}

  async start(): Promise<this> {
    await mkdir(dirname(this.socket), { recursive: true });
    await new Promise((resolve, reject) =>
      this.server.bindAsync(`unix:${this.socket}`, ServerCredentials.createInsecure(), (error) =>
        error ? reject(error) : resolve(undefined),
      ),
    );
    return this;
  }

  async stop(): Promise<void> {
    this.server.forceShutdown();
    await rm(this.socket, { force: true });
  }

  protected announces(type: string, name: string, versions: string[]): void {
    this.answers(METHODS.getInfo, () => ({ type, name, versions }));
    this.answers<this['status']>(METHODS.notify, (status) => ((this.status = status), {}));
  }

  protected answers<T>(method: Method, answer: (request: T) => object): void {
    const handler: handleUnaryCall<T, object> = ({ request }, done) => {
      try {
        done(null, answer(request));
      } catch (error) {
        done({ code: 2, details: (error as Error).message });
      }
    };
    this.register(method, handler, 'unary');
  }

  protected streams(method: Method): void {
    const handler: handleServerStreamingCall<object, object> = (watcher) => {
      this.watchers.add(watcher);
      watcher.on('cancelled', () => this.watchers.delete(watcher));
      watcher.write(this.state);
    };
    this.register(method, handler, 'serverStream');
  }

  protected tell(state: object): void {
    this.state = state;
    for (const watcher of this.watchers) watcher.write(state);
  }

  private register({ path, request, response }: Method, handler: unknown, type: string): void {
    const encode = (body: object) => messages.encode(response, body);
    const decode = (bytes: Buffer) => messages.decode<object>(request, bytes);
    this.server.register(path, handler as handleUnaryCall<object, object>, encode, decode, type);
  }
}

/** Each device is `/dev/null` under its id. It prefers the last ones. */
export class TestDevicePlugin extends Plugin {
  failure: string | undefined;

  constructor(
    private readonly kubeletDir: string,
    readonly resource: string,
    ids: readonly string[],
    directory: 'device-plugins' | 'plugins_registry' = 'device-plugins',
  ) {
    super(join(kubeletDir, directory, 'test.sock'));
    this.list(Object.fromEntries(ids.map((id) => [id, 'Healthy'])));
    this.announces('DevicePlugin', resource, ['v1beta1']);
    this.streams(METHODS.listAndWatch);
    this.answers(METHODS.options, () => ({ preStartRequired: true, prefers: true }));
    this.answers<{ ids: string[] }>(
      METHODS.preStart,
      ({ ids: own }) => (this.calls.push(`prestart ${own.join()}`), {}),
    );
    this.answers<{ containers: { available: string[]; size: number }[] }>(METHODS.prefer, ({ containers }) => ({
      containers: containers.map(({ available, size }) => ({ ids: ['no-such-device', ...available.slice(-size)] })),
    }));
    this.answers<{ containers: { ids: string[] }[] }>(METHODS.allocate, ({ containers }) => {
      if (this.failure) throw new Error(this.failure);
      this.calls.push(`allocate ${containers[0]?.ids.join()}`);
      return {
        containers: containers.map(({ ids: own }) => ({
          env: { WIDGETS: own.join() },
          devices: own.map((id) => ({ hostPath: '/dev/null', containerPath: `/dev/${id}`, permissions: 'rw' })),
        })),
      };
    });
  }

  list(health: Readonly<Record<string, string>>): void {
    this.tell({ devices: Object.entries(health).map(([id, one]) => ({ id, health: one })) });
  }

  registerAtKubelet(change: object = {}): Promise<unknown> {
    const request = { version: 'v1beta1', endpoint: 'test.sock', resource: this.resource, ...change };
    return ask(join(this.kubeletDir, 'device-plugins', 'kubelet.sock'), METHODS.register, request);
  }
}

type Claims = { claims: { uid: string; name: string }[] };

/** Prepares every claim as the CDI device that it is told, for the request `main`. */
export class TestDraDriver extends Plugin {
  failure = '';

  constructor(kubeletDir: string, name: string, cdi: string, version: 'v1' | 'v1beta1' = 'v1') {
    super(join(kubeletDir, 'plugins_registry', `${name}-reg.sock`));
    const each = (what: string, answer: object) => (request: Claims) => {
      for (const claim of request.claims) this.calls.push(`${what} ${claim.name}`);
      return { claims: Object.fromEntries(request.claims.map(({ uid }) => [uid, { ...answer, error: this.failure }])) };
    };
    const devices = [{ requests: ['main'], pool: 'pool', device: 'first', cdi: [cdi] }];
    this.announces('DRAPlugin', name, [`${version}.DRAPlugin`]);
    this.streams(METHODS.watchHealth);
    this.answers(draMethods(version).prepare, each('prepare', { devices }));
    this.answers(draMethods(version).unprepare, each('unprepare', {}));
  }

  report(device: string, health: 1 | 2, message = ''): void {
    this.tell({ devices: [{ device: { pool: 'pool', device }, health, message, timeoutSeconds: 3_600 }] });
  }
}
