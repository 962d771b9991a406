/**
 * The `Client` of a worker's components. What a peer's components read from the local replica (watches, and lists at
 * revision 0) is read from the mirror, also with no peer in reach. Everything else is a request to the peer in use, and
 * fails at once without one.
 */
import { expired, isForbidden, notFound } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { ENDPOINTSLICES, groupResourceOf, PERSISTENTVOLUMES, PODS, type ResourceRef } from '../../../api/resource.js';
import { parseFieldSelector } from '../../../api/selectors/field.js';
import { parseLabelSelector } from '../../../api/selectors/label.js';
import type {
  Client,
  DeleteOptions,
  ListOptions,
  ObjectList,
  PatchType,
  WatchEvent,
  WatchOptions,
  WriteOptions,
} from '../../../client/client.js';
import { withTypeMeta } from '../../../client/http-client.js';
import { WatchQueue } from '../../../client/watch-queue.js';
import type { Mirror } from './mirror.js';
import type { SavedTokens } from './saved-tokens.js';

export interface WorkerClientDeps {
  /** Complete before the first call. */
  readonly mirror: Mirror;
  /** Throws while no peer is connected. */
  readonly remote: (resource: ResourceRef) => Client;
  readonly tokens?: Pick<SavedTokens, 'request'>;
}

/** Read from the mirror even by `get`: a worker has them all, and a pod must start without a peer. */
const CLASSES = new Set(['runtimeclasses', 'storageclasses']);
/** A watch whose reader is further behind has to list again. */
const MAX_WAITING_EVENTS = 10_000;

function selectionOf(resource: ResourceRef, { namespace, labelSelector = '', fieldSelector = '' }: ListOptions) {
  const [labels, fields] = [parseLabelSelector(labelSelector), parseFieldSelector(resource, fieldSelector)];
  return (object: KubeObject | undefined): object is KubeObject =>
    object !== undefined &&
    (!namespace || object.metadata.namespace === namespace) &&
    labels.matches(object.metadata.labels) &&
    fields.matches(object);
}

export class WorkerClient implements Client {
  constructor(private readonly deps: WorkerClientDeps) {}

  async get<T extends KubeObject>(resource: ResourceRef<T>, namespace: string, name: string): Promise<Stored<T>> {
    if (CLASSES.has(resource.resource)) {
      const object = this.deps.mirror.get(groupResourceOf(resource), namespace, name);
      if (!object) throw notFound(resource, name);
      return object as Stored<T>;
    }
    try {
      return await this.deps.remote(resource).get<T>(resource, namespace, name);
    } catch (error) {
      // A pod or volume that is gone is refused like one of another node.
      throw (resource === PERSISTENTVOLUMES || resource === PODS) && isForbidden(error)
        ? notFound(resource, name)
        : error;
    }
  }

  async list<T extends KubeObject>(
    resource: ResourceRef<T>,
    options: ListOptions = {},
  ): Promise<ObjectList<Stored<T>>> {
    if (options.resourceVersion !== '0') return this.deps.remote(resource).list<T>(resource, options);
    const { objects, version } = this.deps.mirror.list(groupResourceOf(resource));
    return {
      items: [...objects].filter(selectionOf(resource, options)) as Stored<T>[],
      resourceVersion: `mirror-${version}`,
    };
  }

  /** A watch can start only from the revision of a list that has not changed since. */
  async *watch<T extends KubeObject>(
    resource: ResourceRef<T>,
    options: WatchOptions,
  ): AsyncIterable<WatchEvent<Stored<T>>> {
    const { mirror } = this.deps;
    const { signal } = options;
    const name = groupResourceOf(resource);
    if (options.resourceVersion !== `mirror-${mirror.list(name).version}`) throw expired('the mirror has no history');
    const selects = selectionOf(resource, options);
    const queue = new WatchQueue<Stored<T>>(MAX_WAITING_EVENTS);
    const ignore = mirror.listen(name, (object, previous) => {
      const wasSelected = selects(previous);
      if (selects(object)) queue.event(wasSelected ? 'MODIFIED' : 'ADDED', object);
      else if (wasSelected) queue.event('DELETED', previous);
    });
    try {
      yield* queue.read(signal);
    } finally {
      ignore();
    }
  }

  async create<T extends KubeObject>(resource: ResourceRef<T>, object: T, options?: WriteOptions): Promise<Stored<T>> {
    if ((resource as ResourceRef) !== ENDPOINTSLICES)
      return this.deps.remote(resource).create(resource, withTypeMeta(resource, object), options);
    // The slice of this node's DNS server. Other nodes fall back on such slices, and must not ask a worker.
    this.deps.mirror.putLocal(groupResourceOf(resource), object);
    // It has no uid, because the cluster never sees it.
    return object as Stored<T>;
  }

  async update<T extends KubeObject>(resource: ResourceRef<T>, object: T, options?: WriteOptions): Promise<Stored<T>> {
    return this.deps.remote(resource).update(resource, withTypeMeta(resource, object), options);
  }

  updateStatus<T extends KubeObject>(resource: ResourceRef<T>, object: T): Promise<Stored<T>> {
    return this.update(resource, object, { subresource: 'status' });
  }

  async patch<T extends KubeObject>(
    resource: ResourceRef<T>,
    namespace: string,
    name: string,
    type: PatchType,
    patch: unknown,
    options?: WriteOptions,
  ): Promise<Stored<T>> {
    return this.deps.remote(resource).patch<T>(resource, namespace, name, type, patch, options);
  }

  async delete(resource: ResourceRef, namespace: string, name: string, options?: DeleteOptions): Promise<void> {
    return this.deps.remote(resource).delete(resource, namespace, name, options);
  }

  createSubresource(
    resource: ResourceRef,
    namespace: string,
    name: string,
    subresource: string,
    body: unknown,
  ): Promise<unknown> {
    const { remote, tokens } = this.deps;
    const ask = async () => remote(resource).createSubresource(resource, namespace, name, subresource, body);
    return subresource === 'token' && tokens ? tokens.request(body, ask) : ask();
  }
}
