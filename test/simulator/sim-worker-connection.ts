/**
 * Stands in for a worker's HTTPS connection to a peer. As with TCP, messages arrive in order and wait while the network
 * is cut, so a request may arrive after its sender has given up. The peer authorizes each request as the worker's user.
 */
import { PassThrough, Writable, type Readable } from 'node:stream';
import { serviceUnavailable, timeout, unauthorized } from '../../src/api/errors.js';
import type { KubeObject, Stored } from '../../src/api/object.js';
import type { ResourceRef } from '../../src/api/resource.js';
import { workerUser, type WorkerName } from '../../src/api/workers/nodes.js';
import type { Clock } from '../../src/base/clock.js';
import type { Client } from '../../src/client/client.js';
import { requirementsOf, requireAllowed } from '../../src/control/apiserver/http/access.js';
import type { RouteCall } from '../../src/control/apiserver/http/routes.js';
import type { WorkerApi } from './sim-worker-api.js';

const LATENCY_MS = 1;
const RETRANSMIT_MS = 200;
/** As `HttpConnection`. */
const REQUEST_TIMEOUT_MS = 60_000;

/** One life of a process. */
export interface Endpoint {
  readonly clock: Clock;
  readonly gone: Promise<void>;
}

export interface Route {
  readonly worker: Endpoint & WorkerName & { readonly issuer: string; readonly address: string };
  /** Undefined if nothing listens. */
  readonly peer: (Endpoint & { readonly api: WorkerApi }) | undefined;
  /** Both machines have power and reach each other. */
  readonly isOpen: () => boolean;
}

/** One direction of a connection. It delivers on the receiver's clock, so a frozen process reads when it thaws. */
class Direction {
  private waiting: (() => void)[] = [];

  constructor(
    private readonly clock: Clock | undefined,
    private readonly isOpen: () => boolean,
  ) {}

  send(deliver: () => void): void {
    if (this.waiting.push(deliver) === 1) this.clock?.timer(LATENCY_MS, () => this.deliver());
  }

  /** The sender's process has ended: what has not arrived is lost. */
  reset(deliver: () => void): void {
    if (this.waiting.length === 0) this.send(deliver);
    else this.waiting = [deliver];
  }

  private deliver(): void {
    if (!this.isOpen()) return void this.clock?.timer(RETRANSMIT_MS, () => this.deliver());
    for (const deliver of this.waiting.splice(0)) deliver();
  }
}

export class SimWorkerConnection implements Client {
  /** The part of `HttpConnection` that the feed uses. */
  readonly connection = { stream: ({ body }: { readonly body: Readable }) => this.feed(body) };
  private readonly up: Direction;
  private readonly down: Direction;
  private readonly onClose = new Set<() => void>();
  private isClosed = false;

  constructor(private readonly route: Route) {
    const { worker, peer, isOpen } = route;
    this.up = new Direction(peer?.clock, isOpen);
    this.down = new Direction(worker.clock, isOpen);
    void (peer?.gone ?? Promise.resolve()).then(() => this.isClosed || this.down.reset(() => this.close()));
  }

  close(): void {
    this.isClosed = true;
    for (const listener of this.onClose) listener();
    this.onClose.clear();
  }

  /** Returns the CA that signed the new certificates. */
  renewCertificates(): Promise<string> {
    return this.call(({ keys }) => Promise.resolve(keys.active));
  }

  get: Client['get'] = (resource, namespace, name) =>
    this.request('get', resource, { namespace, name }, (client) => client.get(resource, namespace, name));

  list: Client['list'] = (resource, options = {}) =>
    this.request('list', resource, options, (client) => client.list(resource, options));

  watch(): never {
    throw new Error('a worker watches only its mirror');
  }

  create: Client['create'] = (resource, object, options) =>
    this.request('create', resource, { ...object.metadata, name: '' }, (client) =>
      client.create(resource, structuredClone(object), options),
    );

  update: Client['update'] = (resource, object, options) =>
    this.request('update', resource, { ...object.metadata, ...options }, (client) =>
      client.update(resource, structuredClone(object), options),
    );

  updateStatus<T extends KubeObject>(resource: ResourceRef<T>, object: T): Promise<Stored<T>> {
    return this.update(resource, object, { subresource: 'status' });
  }

  patch: Client['patch'] = (resource, namespace, name, type, patch, options) =>
    this.request('patch', resource, { namespace, name, ...options }, (client) =>
      client.patch(resource, namespace, name, type, JSON.parse(JSON.stringify(patch)), options),
    );

  delete: Client['delete'] = (resource, namespace, name, options) =>
    this.request('delete', resource, { namespace, name }, (client) =>
      client.delete(resource, namespace, name, options),
    );

  createSubresource: Client['createSubresource'] = (resource, namespace, name, subresource, body) =>
    this.request('create', resource, { namespace, name, subresource }, (client) =>
      client.createSubresource(resource, namespace, name, subresource, body),
    );

  private request<T>(
    verb: string,
    { group, version, resource }: ResourceRef,
    target: Partial<Readonly<Record<'namespace' | 'name' | 'subresource' | 'fieldSelector', string | undefined>>>,
    work: (client: Client) => Promise<T>,
  ): Promise<T> {
    const { namespace = '', name = '', subresource = '' } = target;
    const { name: userName, groups } = workerUser(this.route.worker);
    const user = { name: userName, groups: [...groups, 'system:authenticated'] };
    const fieldSelector = target.fieldSelector ? requirementsOf(target.fieldSelector) : undefined;
    const attributes = { user, verb, group, version, resource, subresource, namespace, name };
    return this.call(async ({ authorizer, clientOf }) => {
      requireAllowed(authorizer, { ...attributes, ...(fieldSelector && { fieldSelector }) });
      return structuredClone(await work(clientOf(user)));
    });
  }

  private async call<T>(serve: (api: WorkerApi) => Promise<T>): Promise<T> {
    const { worker, peer } = this.route;
    const answer = Promise.withResolvers<T>();
    const broken = () => answer.reject(serviceUnavailable('the connection broke'));
    if (this.isClosed) broken();
    else if (peer)
      this.up.send(() => {
        const served = peer.api.keys.trusted.includes(worker.issuer) ? serve(peer.api) : Promise.reject(unauthorized());
        served.then(
          (value) => this.down.send(() => answer.resolve(value)),
          (error: unknown) => this.down.send(() => answer.reject(error)),
        );
      });
    const cancel = worker.clock.timer(REQUEST_TIMEOUT_MS, () => answer.reject(timeout('the peer did not answer')));
    this.onClose.add(broken);
    try {
      return await answer.promise;
    } finally {
      cancel();
      this.onClose.delete(broken);
    }
  }

  /** Runs the peer's handler of the feed. Resolves when that has sent the head of its answer. */
  private async feed(body: Readable): Promise<Readable> {
    const { worker } = this.route;
    const { name, groups } = workerUser(worker);
    const [upload, download] = [new PassThrough(), new PassThrough()];
    const response = new Writable({
      write: (chunk: Buffer, _, done) => {
        this.down.send(() => download.destroyed || download.write(chunk));
        done();
      },
    });
    response.once('close', () => this.down.send(() => this.close()));
    this.onClose.add(() => {
      download.destroy();
      this.up.send(() => response.destroy());
    });
    void worker.gone.then(() => this.isClosed || this.up.reset(() => response.destroy()));
    const socket = {
      authorized: true,
      remoteAddress: worker.address,
      getPeerCertificate: () => ({ subject: { CN: name, O: groups } }),
    };
    const begun = this.call(({ handlers }) => {
      const head = Promise.withResolvers<void>();
      Object.assign(response, { writeHead: () => undefined, flushHeaders: () => head.resolve() });
      const served = handlers.feed({ request: { socket }, response, upload } as unknown as RouteCall);
      return Promise.race([head.promise, served]);
    });
    body.on('data', (chunk: Buffer) => this.up.send(() => upload.destroyed || upload.write(chunk)));
    await begun;
    return download;
  }
}
