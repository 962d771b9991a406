/**
 * A local, always current view of one resource: list, then watch, for ever. Level-triggered: handlers get the newest
 * object and may miss intermediate states. Objects handed out are frozen and shared: copy before changing.
 *
 * Guarantees: after `synced`, the cache holds everything the first list returned; handlers run in revision order on the
 * event loop's turn in which the change arrived; a lost watch is resumed, or replaced by a new list whose differences
 * are delivered as events. Memory is bounded by the number of objects that match. A handler that throws affects neither
 * the other handlers nor the watch. An object that is quarantined for this informer is in the cache, but handlers do
 * not hear of it.
 */
import { backoffMs } from '../base/backoff.js';
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import { WorkSlices } from '../base/work-slices.js';
import type { KubeObject, Stored } from '../api/object.js';
import { keyOf } from '../api/object.js';
import { isExpired, isNotFound } from '../api/errors.js';
import { groupResourceOf, type ResourceRef } from '../api/resource.js';
import type { Client } from './client.js';
import { ObjectIndex } from './object-index.js';
import { QUARANTINE_RECHECK_MS, unsupervised, type Subject, type Supervisor, type WorkItem } from './supervisor.js';

export interface InformerHandler<T extends KubeObject> {
  /** `previous` is absent for an object that is new to this cache. */
  onUpsert?(object: Stored<T>, previous: Stored<T> | undefined): void;
  onDelete?(object: Stored<T>): void;
}

export interface Lister<T> {
  get(namespace: string, name: string): T | undefined;
  /** Lists the objects in no particular order, only those of `namespace` if it is given. */
  list(namespace?: string): T[];
  /** Objects for which the index function of that name returned `value`. */
  byIndex(index: string, value: string): T[];
}

export interface InformerDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly supervisor?: Supervisor;
}

export interface InformerOptions<T extends KubeObject> {
  readonly namespace?: string;
  readonly labelSelector?: string;
  readonly fieldSelector?: string;
  /**
   * Delivers a long first list in slices, because a peer whose event loop stands for seconds is taken for dead. The
   * cache is incomplete meanwhile, so all its users must wait for {@link Informer.synced}.
   */
  readonly slicesFirstList?: boolean;
  /** Named index functions: each returns the values under which an object is found. */
  readonly indexes?: Readonly<Record<string, (object: Stored<T>) => readonly string[]>>;
}

/** A watch that ended sooner without an event counts as a failure, in milliseconds. */
const SHORT_WATCH_MS = 1_000;
/** A shorter list is never sliced. */
const LONG_LIST = 2_000;
const RETRY = { baseMs: 50, maxMs: 5_000, jitter: 0.2 } as const;

export class Informer<T extends KubeObject> implements Service, Lister<Stored<T>> {
  readonly name: string;
  private readonly objects = new Map<string, Stored<T>>();
  private readonly indexes: ReadonlyMap<string, ObjectIndex<Stored<T>>>;
  private readonly handlers: InformerHandler<T>[] = [];
  private readonly firstSync = Promise.withResolvers<void>();
  private readonly abort = new AbortController();
  private running: Promise<void> | undefined;
  private isSynced = false;
  private readonly supervisor: Supervisor;
  private readonly component: string;
  /** Keys of quarantined objects, with the last version that the handlers heard of. */
  private readonly withheld = new Map<string, Stored<T> | undefined>();
  private cancelRecheck: Cancel | undefined;

  constructor(
    private readonly deps: InformerDeps,
    readonly resource: ResourceRef<T>,
    private readonly options: InformerOptions<T> = {},
  ) {
    this.name = `informer/${groupResourceOf(resource)}`;
    this.supervisor = deps.supervisor ?? unsupervised;
    this.component = `${this.supervisor.scope}/${this.name}`;
    const functions = Object.entries(options.indexes ?? {});
    this.indexes = new Map(functions.map(([name, valuesOf]) => [name, new ObjectIndex(valuesOf, this.objects)]));
  }

  /** Resolves after the first complete list. */
  get synced(): Promise<void> {
    return this.firstSync.promise;
  }

  get hasSynced(): boolean {
    return this.isSynced;
  }

  get size(): number {
    return this.objects.size;
  }

  /** Adds a handler; one added after the start gets the present objects at once. */
  addHandler(handler: InformerHandler<T>): void {
    this.handlers.push(handler);
    for (const [key, object] of this.objects) {
      const item = this.itemOf(key, object);
      if (!this.withheld.has(key) && this.supervisor.isQuarantined(item)) this.withhold(key, object);
      if (!this.withheld.has(key)) this.tell(item, [handler], () => handler.onUpsert?.(object, undefined));
    }
  }

  /** Begins in the background; wait for {@link synced}. */
  async start(): Promise<void> {
    this.running ??= this.run(this.abort.signal);
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.abort.abort(new Error('informer stopped'));
    this.cancelRecheck?.();
    await this.running;
  }

  get(namespace: string, name: string): Stored<T> | undefined {
    return this.objects.get(namespace ? `${namespace}/${name}` : name);
  }

  /** The object with this key (`namespace/name`, or `name`), as what some work is about. */
  subject(key: string): Subject | undefined {
    const object = this.objects.get(key);
    return object && { resource: this.resource, object };
  }

  list(namespace?: string): Stored<T>[] {
    const all = [...this.objects.values()];
    return namespace === undefined ? all : all.filter((object) => object.metadata.namespace === namespace);
  }

  byIndex(index: string, value: string): Stored<T>[] {
    return this.indexes.get(index)?.find(value) ?? [];
  }

  countByIndex(index: string, value: string): number {
    return this.indexes.get(index)?.count(value) ?? 0;
  }

  private async run(signal: AbortSignal): Promise<void> {
    let failures = 0;
    let revision: string | undefined;
    while (!signal.aborted) {
      let watchingSinceMs: number | undefined;
      // The attempt counts as a failure until an event, or time, proves otherwise: even a watch that ends cleanly at
      // once must not be retried in a tight loop.
      failures += 1;
      try {
        revision ??= await this.relist(signal);
        watchingSinceMs = this.deps.clock.monotonicMs();
        for await (const event of this.deps.client.watch(this.resource, {
          ...this.selection(),
          resourceVersion: revision,
          signal,
        })) {
          failures = 0;
          if (event.type === 'BOOKMARK') {
            revision = event.resourceVersion;
            continue;
          }
          revision = event.object.metadata.resourceVersion;
          if (event.type === 'DELETED') this.remove(keyOf(event.object), event.object);
          else this.upsert(event.object);
        }
      } catch (error) {
        if (signal.aborted) return;
        if (isExpired(error)) {
          revision = undefined;
        } else {
          // What is not defined yet is no fault: definitions come and go.
          this.deps.log[isNotFound(error) ? 'debug' : 'warn']('list or watch failed, trying again', {
            resource: groupResourceOf(this.resource),
            error: errorText(error),
          });
        }
      }
      const lasted = watchingSinceMs !== undefined && this.deps.clock.monotonicMs() - watchingSinceMs >= SHORT_WATCH_MS;
      if (lasted) failures = 0;
      if (!(await this.pause(failures, signal))) return;
    }
  }

  /** Waits out the back-off; false once the informer is stopped. */
  private async pause(failures: number, signal: AbortSignal): Promise<boolean> {
    if (failures === 0) return !signal.aborted;
    try {
      await this.deps.clock.sleep(backoffMs(failures, RETRY), signal);
      return true;
    } catch {
      return false;
    }
  }

  private async relist(signal: AbortSignal): Promise<string> {
    const { items, resourceVersion } = await this.deps.client.list(this.resource, {
      ...this.selection(),
      resourceVersion: '0',
    });
    const present = new Set<string>();
    const isSliced = this.options.slicesFirstList && !this.isSynced && items.length > LONG_LIST;
    const slices = isSliced ? new WorkSlices(this.deps.clock, Infinity) : undefined;
    for (const object of items) {
      present.add(keyOf(object));
      this.upsert(object);
      if (!slices?.isOver()) continue;
      await slices.pause();
      signal.throwIfAborted();
    }
    for (const [key, object] of this.objects) if (!present.has(key)) this.remove(key, object);
    if (!this.isSynced) {
      this.isSynced = true;
      this.firstSync.resolve();
    }
    return resourceVersion;
  }

  private selection() {
    const { namespace, labelSelector, fieldSelector } = this.options;
    return {
      ...(namespace === undefined ? {} : { namespace }),
      ...(labelSelector === undefined ? {} : { labelSelector }),
      ...(fieldSelector === undefined ? {} : { fieldSelector }),
    };
  }

  private upsert(object: Stored<T>): void {
    const key = keyOf(object);
    const previous = this.objects.get(key);
    if (previous && previous.metadata.resourceVersion === object.metadata.resourceVersion) return;
    this.objects.set(key, object);
    this.reindex(key, previous, object);
    this.deliver(key, object, this.withheld.has(key) ? this.withheld.get(key) : previous);
  }

  private remove(key: string, last: Stored<T>): void {
    const previous = this.objects.get(key);
    if (!previous) return;
    this.objects.delete(key);
    this.reindex(key, previous, undefined);
    const known = this.withheld.has(key) ? this.withheld.get(key) : last;
    this.withheld.delete(key);
    if (known) this.tell(this.itemOf(key, known), this.handlers, (handler) => handler.onDelete?.(known));
  }

  private reindex(key: string, previous: Stored<T> | undefined, object: Stored<T> | undefined): void {
    for (const index of this.indexes.values()) {
      try {
        index.replace(key, previous, object);
      } catch (error) {
        this.logFailure('informer index failed', key, error);
      }
    }
  }

  private deliver(key: string, object: Stored<T>, previous: Stored<T> | undefined): void {
    if (this.handlers.length === 0) return;
    const item = this.itemOf(key, object);
    if (this.supervisor.isQuarantined(item)) {
      this.withhold(key, previous);
      return;
    }
    this.withheld.delete(key);
    this.tell(item, this.handlers, (handler) => handler.onUpsert?.(object, previous));
  }

  private withhold(key: string, known: Stored<T> | undefined): void {
    this.withheld.set(key, known);
    this.cancelRecheck ??= this.deps.clock.timer(QUARANTINE_RECHECK_MS, () => {
      this.cancelRecheck = undefined;
      for (const [withheldKey, previous] of this.withheld) {
        const object = this.objects.get(withheldKey);
        if (object) this.deliver(withheldKey, object, previous);
      }
    });
  }

  private tell(
    item: WorkItem,
    handlers: readonly InformerHandler<T>[],
    event: (handler: InformerHandler<T>) => void,
  ): void {
    this.supervisor.runSync(item, () => {
      for (const handler of handlers) {
        try {
          event(handler);
        } catch (error) {
          this.logFailure('informer handler failed', item.key, error);
        }
      }
    });
  }

  private itemOf(key: string, object: Stored<T>): WorkItem {
    return { component: this.component, key, subject: { resource: this.resource, object } };
  }

  private logFailure(message: string, key: string, error: unknown): void {
    this.deps.log.error(message, { resource: groupResourceOf(this.resource), key, error: errorText(error) });
  }
}
