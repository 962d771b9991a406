/**
 * How a feature works on the objects of all namespaces: one namespace at a time, under the supervisor. Work that throws
 * or runs away costs only its namespace, which the watchdog suspends in that component.
 *
 * Such objects are {@link Sealed} where they are read, which `scripts/check/tenants.mjs` enforces, and only
 * {@link TenantWork} opens them. An owner reference to another namespace therefore finds nothing.
 */
import type { KubeObject, Stored } from '../api/object.js';
import { errorText, type Logger } from '../base/log.js';
import type { Informer } from './informer.js';
import { unsupervised, type Supervisor, type WorkItem } from './supervisor.js';

const BY_NAMESPACE = Symbol('objects by namespace');

export interface Sealed<T> {
  readonly [BY_NAMESPACE]: ReadonlyMap<string, readonly T[]>;
}

export const sealed = <T extends KubeObject>(objects: readonly T[]): Sealed<T> => ({
  [BY_NAMESPACE]: Map.groupBy(objects, ({ metadata }) => metadata.namespace ?? ''),
});

/** An informer's handlers are supervised already, and its lookups name what they want. */
export interface SealedInformer<T extends KubeObject> extends Pick<
  Informer<T>,
  'start' | 'stop' | 'synced' | 'hasSynced' | 'addHandler' | 'get' | 'byIndex'
> {
  list(namespace: string): Stored<T>[];
  all(): Sealed<Stored<T>>;
}

export const sealedInformer = <T extends KubeObject>(informer: Informer<T>): SealedInformer<T> => ({
  start: () => informer.start(),
  stop: () => informer.stop(),
  synced: informer.synced,
  get hasSynced() {
    return informer.hasSynced;
  },
  addHandler: (handler) => informer.addHandler(handler),
  get: (namespace, name) => informer.get(namespace, name),
  byIndex: (index, value) => informer.byIndex(index, value),
  list: (namespace) => informer.list(namespace),
  all: () => sealed(informer.list()),
});

type Lists = Readonly<Record<string, Sealed<unknown>>>;
type Opened<L extends Lists> = { readonly [Name in keyof L]: L[Name] extends Sealed<infer T> ? readonly T[] : never };

export interface Scan<R> {
  readonly results: R[];
  /** The namespaces that are missing from the results. Nothing irreversible may rest on their absence. */
  readonly skipped: readonly string[];
}

export interface TenantWorkDeps {
  readonly log: Logger;
  readonly supervisor?: Supervisor;
}

function* byNamespace<L extends Lists>(lists: L): Generator<readonly [string, Opened<L>]> {
  const all = Object.entries(lists).map(([name, list]) => [name, list[BY_NAMESPACE]] as const);
  for (const namespace of new Set(all.flatMap(([, groups]) => [...groups.keys()])))
    yield [
      namespace,
      Object.fromEntries(all.map(([name, groups]) => [name, groups.get(namespace) ?? []])) as Opened<L>,
    ];
}

export class TenantWork {
  private readonly supervisor: Supervisor;

  constructor(
    private readonly deps: TenantWorkDeps,
    private readonly component: string,
  ) {
    this.supervisor = deps.supervisor ?? unsupervised;
  }

  /** Returns undefined if the namespace is suspended, or the work throws. */
  run<R>(namespace: string, work: () => R): R | undefined {
    const item = this.itemOf(namespace);
    try {
      return this.supervisor.isQuarantined(item) ? undefined : this.supervisor.runSync(item, work);
    } catch (error) {
      this.logFailure(namespace, error);
      return undefined;
    }
  }

  /** Does nothing if the namespace is suspended. Rejects if the work does. */
  async runAsync(namespace: string, work: () => Promise<void>): Promise<void> {
    const item = this.itemOf(namespace);
    if (!this.supervisor.isQuarantined(item)) await this.supervisor.run(item, work);
  }

  scan<L extends Lists, R>(lists: L, work: (own: Opened<L>, namespace: string) => readonly R[]): Scan<R> {
    const skipped: string[] = [];
    const results = [...byNamespace(lists)].flatMap(([namespace, own]) => {
      const found = this.run(namespace, () => work(own, namespace));
      if (!found) skipped.push(namespace);
      return found ?? [];
    });
    return { results, skipped };
  }

  /** For work that pauses or writes. Rejects only when the signal aborts. */
  async forEach<L extends Lists>(
    lists: L,
    signal: AbortSignal,
    work: (own: Opened<L>, namespace: string) => Promise<void>,
  ): Promise<void> {
    for (const [namespace, own] of byNamespace(lists)) {
      await this.runAsync(namespace, () => work(own, namespace)).catch((error: unknown) => {
        signal.throwIfAborted();
        this.logFailure(namespace, error);
      });
    }
  }

  /** The key differs from those of the component's own queue, whatever a namespace is called. */
  private itemOf(namespace: string): WorkItem {
    return { component: this.component, key: `namespace ${namespace}`, subject: undefined, ignoresSuspicion: true };
  }

  private logFailure(namespace: string, error: unknown): void {
    this.deps.log.warn('work on a namespace failed', { component: this.component, namespace, error: errorText(error) });
  }
}
