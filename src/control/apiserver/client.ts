/**
 * The `Client` of components in this process: the API server's own reads and writes without HTTP and without copies.
 * Returned objects are frozen and shared with the store.
 */
import { noMetrics, type Counter, type Metrics } from '../../base/metrics.js';
import { uuid, type Random } from '../../base/random.js';
import { ApiError, badRequest, isConflict, isNotFound, notFoundPath, type Status } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { SERVICEACCOUNTS, type ResourceRef } from '../../api/resource.js';
import type { TokenRequest } from '../../api/types/authentication-v1.js';
import type {
  Client,
  DeleteOptions,
  ListOptions,
  ObjectList,
  PatchType,
  WatchEvent,
  WatchOptions,
  WriteOptions,
} from '../../client/client.js';
import { WatchQueue } from '../../client/watch-queue.js';
import type { UserInfo } from '../../security/authn/user.js';
import type { ServiceAccounts } from '../../security/serviceaccounts/service-accounts.js';
import type { ObjectStore } from '../../store/object-store.js';
import { storeFailure, type ObjectReads } from './reads/object-reads.js';
import { watchObjects } from './reads/object-watch.js';
import { parseSelection } from './reads/selection.js';
import { SYSTEM_USER } from './writes/executor.js';
import type { WriteRequest, WriteVerb } from './writes/write-request.js';
import type { Identity } from '../../client/identity.js';

export interface InProcessClientDeps {
  readonly store: ObjectStore;
  readonly reads: ObjectReads;
  readonly random: Random;
  /** Issues service account tokens. */
  readonly serviceAccounts?: ServiceAccounts;
  /** Where writes are counted, as client-go counts requests. */
  readonly metrics?: Metrics;
}

const METHODS: Readonly<Record<WriteVerb, string>> = {
  create: 'POST',
  update: 'PUT',
  patch: 'PATCH',
  delete: 'DELETE',
  deletecollection: 'DELETE',
};

const DENIAL_CODES: ReadonlySet<number> = new Set([400, 401, 403, 413, 422, 500]);
const ADMISSION_RESOURCES = [
  'validatingadmissionpolicybindings',
  'mutatingadmissionpolicybindings',
  'validatingwebhookconfigurations',
  'mutatingwebhookconfigurations',
];

export interface InProcessClientOptions {
  /** The user who makes the writes; skein itself by default. */
  readonly user?: UserInfo;
  readonly identity?: Identity;
  /** Events that may wait for the reader of a watch before it ends with a 410; 10,000 by default. */
  readonly watchBuffer?: number;
}

type Target = Pick<WriteRequest, 'verb' | 'namespace' | 'name'> & Partial<WriteRequest>;

export class InProcessClient implements Client {
  private readonly requests: Counter;

  constructor(
    private readonly deps: InProcessClientDeps,
    private readonly options: InProcessClientOptions = {},
  ) {
    const help = 'Writes of components of this process, by method and code';
    this.requests = (deps.metrics ?? noMetrics).counter('rest_client_requests_total', help, ['code', 'method', 'host']);
  }

  actingAs(identity: Identity): InProcessClient {
    return new InProcessClient(this.deps, { ...this.options, identity });
  }

  async get<T extends KubeObject>(resource: ResourceRef<T>, namespace: string, name: string): Promise<Stored<T>> {
    return (await this.deps.reads.get(resource, namespace, name)) as Stored<T>;
  }

  async list<T extends KubeObject>(
    resource: ResourceRef<T>,
    options: ListOptions = {},
  ): Promise<ObjectList<Stored<T>>> {
    const selection = parseSelection(resource, options);
    await this.deps.reads.fresh(options.resourceVersion);
    const resourceVersion = String(this.deps.store.revision);
    return { items: (await this.deps.reads.selectAll(resource, selection)) as readonly Stored<T>[], resourceVersion };
  }

  async *watch<T extends KubeObject>(
    resource: ResourceRef<T>,
    options: WatchOptions,
  ): AsyncIterable<WatchEvent<Stored<T>>> {
    const { signal, resourceVersion } = options;
    if (signal.aborted) return;
    const queue = new WatchQueue<Stored<T>>(this.options.watchBuffer ?? 10_000);
    const from = resourceVersion === undefined || resourceVersion === '0' ? undefined : Number(resourceVersion);
    if (from !== undefined && from > this.deps.store.revision) await this.deps.reads.beforeResuming(from);
    const { store, reads } = this.deps;
    const start = { from, convert: reads.converted.bind(reads) };
    const stop = watchObjects(store, resource, parseSelection(resource, options), start, queue);
    try {
      yield* queue.read(signal);
    } finally {
      stop();
    }
  }

  create<T extends KubeObject>(resource: ResourceRef<T>, object: T, options: WriteOptions = {}): Promise<Stored<T>> {
    if (options.subresource) throw badRequest('use createSubresource');
    const namespace = object.metadata.namespace ?? '';
    const dryRun = options.dryRun ?? false;
    return this.write(resource, { verb: 'create', namespace, name: '', object, dryRun, ...managerOf(options) });
  }

  update<T extends KubeObject>(resource: ResourceRef<T>, object: T, options: WriteOptions = {}): Promise<Stored<T>> {
    const { namespace = '', name = '' } = object.metadata;
    return this.write(resource, {
      verb: 'update',
      namespace,
      name,
      object,
      subresource: options.subresource ?? '',
      ...(options.reallocate ? { reallocate: true } : {}),
      ...managerOf(options),
    });
  }

  updateStatus<T extends KubeObject>(resource: ResourceRef<T>, object: T): Promise<Stored<T>> {
    return this.update(resource, object, { subresource: 'status' });
  }

  patch<T extends KubeObject>(
    resource: ResourceRef<T>,
    namespace: string,
    name: string,
    type: PatchType,
    patch: unknown,
    options: WriteOptions = {},
  ): Promise<Stored<T>> {
    return this.write(resource, {
      verb: 'patch',
      namespace,
      name,
      object: patch,
      patch: type,
      subresource: options.subresource ?? '',
      ...managerOf(options),
    });
  }

  async delete(resource: ResourceRef, namespace: string, name: string, options: DeleteOptions = {}): Promise<void> {
    const { gracePeriodSeconds, propagationPolicy, preconditions } = options;
    await this.write(resource, {
      verb: 'delete',
      namespace,
      name,
      deletion: {
        ...(gracePeriodSeconds === undefined ? {} : { gracePeriodSeconds }),
        ...(propagationPolicy === undefined ? {} : { propagationPolicy }),
        ...preconditions,
      },
    });
  }

  async createSubresource(
    resource: ResourceRef,
    namespace: string,
    name: string,
    subresource: string,
    body: unknown,
  ): Promise<unknown> {
    if (subresource === 'token' && resource.resource === SERVICEACCOUNTS.resource) {
      return this.token(namespace, name, body as TokenRequest);
    }
    return this.write(resource, { verb: 'create', namespace, name, subresource, object: body });
  }

  /**
   * Issues the token from this peer's memory, so that pods start when no other peer is reachable. The peer catches up
   * if its state is not enough.
   */
  private async token(namespace: string, name: string, request: TokenRequest): Promise<TokenRequest> {
    const { serviceAccounts } = this.deps;
    if (!serviceAccounts) throw notFoundPath();
    const { requests, lookups } = serviceAccounts;
    try {
      return (await requests.create(namespace, name, request)).object;
    } catch (error) {
      if (!isNotFound(error) && !isConflict(error)) throw error;
      await lookups.fresh();
      return (await requests.create(namespace, name, request)).object;
    }
  }

  private async write<T extends KubeObject>(
    resource: ResourceRef<T>,
    target: Target,
    { identity } = this.options,
  ): Promise<Stored<T>> {
    const request: Omit<WriteRequest, 'actor'> & { actor?: string } = {
      id: uuid(this.deps.random),
      group: resource.group,
      version: resource.version,
      resource: resource.resource,
      subresource: '',
      user: this.options.user ?? SYSTEM_USER,
      dryRun: false,
      fieldManager: 'skein',
      unowned: true,
      fieldValidation: 'Ignore',
      force: false,
      contentType: '',
      ...target,
    };
    if (identity) request.actor = identity.user;
    const count = (code: string) => this.requests.inc({ code, method: METHODS[request.verb], host: 'in-process' });
    let reply;
    try {
      reply = await this.deps.reads.write(request, (ready) => this.deps.store.write(ready.id, ready));
    } catch (error) {
      // This is how client-go counts requests that got no response.
      count('<error>');
      throw storeFailure(error, true);
    }
    count(String(reply.code));
    if (reply.code < 400) return reply.body as Stored<T>;
    const isUpkeep = identity && (identity.isUpkeep || request.subresource === 'status');
    if (isUpkeep && this.mayBeDenial(reply.code)) return this.write(resource, target, {});
    throw ApiError.fromStatus(reply.body as Partial<Status>);
  }

  /** Whether a policy or webhook may have caused this refusal. Replies do not say who refused. */
  private mayBeDenial(code: number): boolean {
    const exists = (resource: string) =>
      this.deps.store.list({ group: 'admissionregistration.k8s.io', resource }).length > 0;
    return DENIAL_CODES.has(code) && ADMISSION_RESOURCES.some(exists);
  }
}

const managerOf = ({ fieldManager }: WriteOptions) => (fieldManager === undefined ? {} : { fieldManager });
