/** A worker's copy of the objects that its feed has sent. It has no history: a watch begins at the present. */
import type { KubeObject } from '../../../api/object.js';
import { isOfProject } from '../../../api/skein/compose-replicas.js';
import type { Endpoint, EndpointSlice } from '../../../api/types/discovery-v1.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { changedEndpoints } from '../../../api/workers/endpoint-changes.js';
import {
  BUCKETS,
  bucketOf,
  combine,
  feedKey,
  without,
  type FeedMessage,
  type Layer,
} from '../../../api/workers/protocol.js';
import type { Cancel } from '../../../base/clock.js';

export type Put = Extract<FeedMessage, { type: 'put' }>;
/** `object` is undefined after a deletion, `previous` for a new one. */
export type MirrorListener = (object: KubeObject | undefined, previous: KubeObject | undefined) => void;

interface Table {
  readonly objects: Map<string, KubeObject>;
  readonly listeners: Set<MirrorListener>;
  /** Counts the changes. */
  version: number;
}

const resourceIn = (key: string) => key.slice(0, key.indexOf('/'));

export class Mirror {
  private readonly tables = new Map<string, Table>();
  private readonly own = new Map<string, KubeObject>();
  private readonly shared = new Map<string, { readonly hash: number; readonly object: KubeObject }>();
  private readonly local = new Map<string, KubeObject>();
  /** Endpoints have few different conditions, and share them. */
  private readonly conditions = new Map<string, Endpoint['conditions']>();
  private readonly sums = Array.from({ length: BUCKETS }, () => 0);
  /** During a catch-up: what has not been sent again yet. */
  private unconfirmed: Record<Layer, Set<string>> | undefined;
  /** Told of each change, for saving. */
  onChange: (layer: Layer, resource: string) => void = () => undefined;

  constructor(private readonly nodeName: string) {}

  get digests(): readonly number[] {
    return this.sums;
  }

  /** A catch-up has begun and not ended: objects may be missing or left over. */
  get isCatchingUp(): boolean {
    return this.unconfirmed !== undefined;
  }

  apply(message: FeedMessage): void {
    if (message.type === 'put') this.put(message);
    else if (message.type === 'endpoints') this.changeEndpoints(message);
    else if (message.type === 'delete') this.delete(message.key, message.layer);
    else if (message.type === 'begin') {
      const buckets = new Set(message.buckets);
      const shared = [...this.shared.keys()].filter((key) => buckets.has(bucketOf(key)));
      this.unconfirmed = { own: new Set([...this.own.keys()].toReversed()), shared: new Set(shared) };
    } else if (message.type === 'synced') {
      const left = this.unconfirmed;
      this.unconfirmed = undefined;
      for (const layer of ['own', 'shared'] as const) for (const key of left?.[layer] ?? []) this.delete(key, layer);
      this.onChange('own', '');
    }
  }

  /** What {@link apply} takes to restore a layer. */
  *puts(layer: Layer): Generator<Put> {
    if (layer === 'own') for (const [key, object] of this.own) yield { type: 'put', key, object };
    else for (const [key, entry] of this.shared) yield { type: 'put', key, ...entry };
  }

  get(resource: string, namespace: string, name: string): KubeObject | undefined {
    return this.table(resource).objects.get(feedKey(resource, namespace, name));
  }

  list(resource: string): { readonly objects: Iterable<KubeObject>; readonly version: number } {
    const { objects, version } = this.table(resource);
    return { objects: objects.values(), version };
  }

  size(resource: string): number {
    return this.table(resource).objects.size;
  }

  /** Whether any object of that resource is meant for this worker alone. */
  hasOwn(resource: string): boolean {
    return [...this.table(resource).objects.keys()].some((key) => this.own.has(key));
  }

  listen(resource: string, listener: MirrorListener): Cancel {
    const { listeners } = this.table(resource);
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }

  /** Stores an object that exists only on this machine. */
  putLocal(resource: string, object: KubeObject): void {
    const metadata = { ...object.metadata, resourceVersion: String(this.table(resource).version) };
    const key = feedKey(resource, metadata.namespace, metadata.name);
    this.local.set(key, { ...object, metadata });
    this.show(key, this.local.get(key));
  }

  private put({ key, object, hash }: Put): void {
    const layer = hash === undefined ? 'own' : 'shared';
    this.unconfirmed?.[layer].delete(key);
    if (hash === undefined) {
      const before = this.own.get(key)?.metadata;
      if (before && before.uid === object.metadata.uid && before.resourceVersion === object.metadata.resourceVersion)
        return;
      this.own.set(key, object);
    } else {
      const before = this.shared.get(key)?.hash;
      if (before === hash) return;
      this.count(key, before ?? 0, hash);
      object.metadata.resourceVersion ??= String(hash);
      if (key.startsWith('endpointslices.')) this.shrink(object as EndpointSlice);
      this.shared.set(key, { hash, object });
    }
    this.changed(key, layer);
  }

  /**
   * Throws when the slice is not the one that the peer has changed: the feed then ends, and the next one catches up.
   */
  private changeEndpoints({
    key,
    from,
    hash,
    annotations,
    changes,
  }: Extract<FeedMessage, { type: 'endpoints' }>): void {
    const before = this.shared.get(key);
    if (before?.hash !== from) throw new Error(`${key} is not as the peer has sent it`);
    const slice = before.object as EndpointSlice;
    const metadata = { ...slice.metadata, annotations, resourceVersion: String(hash) };
    const object: EndpointSlice = { ...slice, metadata, endpoints: changedEndpoints(slice.endpoints ?? [], changes) };
    this.put({ type: 'put', key, hash, object });
  }

  private delete(key: string, layer: Layer): void {
    if (layer === 'shared') this.count(key, this.shared.get(key)?.hash ?? 0, 0);
    if ((layer === 'own' ? this.own : this.shared).delete(key)) this.changed(key, layer);
  }

  private count(key: string, removed: number, added: number): void {
    const bucket = bucketOf(key);
    this.sums[bucket] = combine(without(this.sums[bucket] ?? 0, removed), added);
  }

  /** The target is half of an endpoint's memory, and only read for this node's pods and those of Compose projects. */
  private shrink(slice: EndpointSlice): void {
    if (!slice.endpoints || isOfProject(slice)) return;
    slice.endpoints = slice.endpoints.map((endpoint) => {
      if (endpoint.nodeName === this.nodeName) return endpoint;
      const { targetRef, ...rest } = endpoint;
      const kept = targetRef ? rest : endpoint;
      if (kept.conditions) {
        const { ready, serving, terminating } = kept.conditions;
        const key = `${ready} ${serving} ${terminating}`;
        this.conditions.set(key, (kept.conditions = this.conditions.get(key) ?? kept.conditions));
      }
      return kept;
    });
  }

  private changed(key: string, layer: Layer): void {
    const shared = this.shared.get(key)?.object;
    // The reduced forms of this node and its pods must never be taken for the real ones.
    const isReduced =
      key === feedKey('nodes', '', this.nodeName) ||
      (key.startsWith('pods/') && (shared as Pod | undefined)?.spec?.nodeName === this.nodeName);
    this.show(key, this.local.get(key) ?? this.own.get(key) ?? (isReduced ? undefined : shared));
    this.onChange(layer, resourceIn(key));
  }

  private show(key: string, object: KubeObject | undefined): void {
    const table = this.table(resourceIn(key));
    const previous = table.objects.get(key);
    if (previous === object) return;
    // An object that was replaced while this worker was away.
    if (previous && object && previous.metadata.uid !== object.metadata.uid) {
      this.show(key, undefined);
      return this.show(key, object);
    }
    if (object) table.objects.set(key, object);
    else table.objects.delete(key);
    table.version++;
    for (const listener of table.listeners) listener(object, previous);
  }

  private table(resource: string): Table {
    let table = this.tables.get(resource);
    if (!table) this.tables.set(resource, (table = { objects: new Map(), listeners: new Set(), version: 1 }));
    return table;
  }
}
