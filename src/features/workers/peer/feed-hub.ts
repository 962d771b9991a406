/**
 * Sends each connected worker its view of the cluster. The store is followed once for all of them: a change of a shared
 * object is encoded once, and any other change costs work only for the workers that it concerns.
 *
 * A worker gets policies, Services and classes before its own objects, and what a pod refers to before the pod. So no
 * pod starts ahead of its NetworkPolicies or its Secrets.
 */
import { clientMemory, type Holder } from '../../../base/fair-pool.js';
import { shareOf } from '../../../base/memory-budget.js';
import type { KubeObject } from '../../../api/object.js';
import { CONFIGMAPS, NAMESPACES, NODES, PODS, SECRETS, SERVICES, type ResourceRef } from '../../../api/resource.js';
import { hasDockerSocket } from '../../../api/skein/compose-networks.js';
import { VOLUMESNAPSHOTCONTENTS, VOLUMESNAPSHOTS } from '../../../api/storage/snapshots.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { servesIngresses, workerIdOf, type WorkerName } from '../../../api/workers/nodes.js';
import { BEAT_MS, SLOWEST_BEAT_MS, type FeedInfo, type FeedMessage } from '../../../api/workers/protocol.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText } from '../../../base/log.js';
import { TenantWork, type TenantWorkDeps } from '../../../client/tenant-work.js';
import { ASSIGNED } from '../access/assignments.js';
import { WorkerScope, type ScopeSources } from '../access/scope.js';
import type { ObjectReader, StoreEvent } from '../../../store/object-store.js';
import { ResourceObserver, type ObservedResource } from '../../../store/resource-observer.js';
import { CatchUpQueue } from './catch-up-queue.js';
import { describedServices } from './described-services.js';
import { ingressObjects, ROUTING_RESOURCES } from './ingress-objects.js';
import { keyIn, lineOf, SharedObjects } from './shared-objects.js';

export interface FeedHubDeps extends TenantWorkDeps {
  readonly clock: Clock;
  readonly store: ObjectReader;
  readonly scopes: ScopeSources;
  readonly info: () => FeedInfo;
}

/** The way to one worker. */
export interface FeedSink {
  /** Returns the bytes that wait for the worker. The same array may be given to many sinks. */
  write(pieces: readonly Buffer[]): number;
  /** The bytes that wait for the worker now. */
  unreadBytes(): number;
  /** The hub has given the worker up. */
  close(): void;
}

/** Pieces that many workers get take their memory once. */
const counted = new WeakSet<Buffer>();

interface Session {
  readonly worker: WorkerName;
  readonly sink: FeedSink;
  /** What the worker reported when it connected. Until its catch-up starts, it gets no objects. */
  hello: { readonly digests: readonly unknown[]; readonly observed: string } | undefined;
  /** The version of each own object that was sent; undefined for an absent one. */
  sent: ReadonlyMap<string, string | undefined>;
  hasIngresses: boolean;
  hasSockets: boolean;
  waitingBytes: number;
  /** At most so many of them wait for this worker alone. */
  ownBytes: number;
  readonly memory: Holder;
  /** How often the worker must hear something, and for about how long it has not. */
  beatMs: number;
  quietMs: number;
}

/** How long changes are batched. */
const GATHER_MS = 10;
/**
 * These objects change constantly in a large cluster. They are batched for longer the more workers there are, which
 * bounds the writes.
 */
const FREQUENT = /^(?:endpointslices\.|nodes\/|pods\/)/;
const GATHER_MS_PER_WORKER = 2;
const MAX_GATHER_MS = 1_000;
/** Messages of the pod network are dropped while this much waits for a worker. */
const MAX_WAITING_FOR_MESSAGES = 2 ** 20;

const BEAT = [Buffer.from(lineOf({ type: 'beat' }))];

export class FeedHub implements Service {
  readonly name = 'worker-feeds';
  /** Sessions by node name. */
  private readonly sessions = new Map<string, Session>();
  private readonly wanted = new Map<string, Set<Session>>();
  private readonly dirty = new Set<Session>();
  private readonly tenants: TenantWork;
  private readonly shared: SharedObjects;
  private readonly observer: ResourceObserver;
  private readonly catchUps: CatchUpQueue<Session>;
  private isSharedDue = false;
  private sentInfo = '';
  private cancelFlush: Cancel | undefined;
  private cancelGather: Cancel | undefined;
  private cancelBeat: Cancel | undefined;

  constructor(private readonly deps: FeedHubDeps) {
    this.tenants = new TenantWork(deps, this.name);
    this.shared = new SharedObjects(deps.store, this.tenants, (key) => {
      const gatherMs = Math.min(MAX_GATHER_MS, this.sessions.size * GATHER_MS_PER_WORKER);
      if (gatherMs <= GATHER_MS || !FREQUENT.test(key)) this.shareSoon();
      else this.cancelGather ??= deps.clock.timer(gatherMs, () => this.shareSoon());
    });
    this.catchUps = new CatchUpQueue(deps.clock, ({ sink }) => sink.unreadBytes());
    const own = [NODES, PODS, SECRETS, CONFIGMAPS, VOLUMESNAPSHOTS, ...ASSIGNED.keys(), ...ROUTING_RESOURCES];
    const followed = [
      ...this.shared.followed,
      ...[...own, SERVICES, NAMESPACES].map((resource) => this.follow(resource)),
    ];
    this.observer = new ResourceObserver(this.name, deps.store, followed, deps.log);
  }

  start(): Promise<void> {
    this.cancelBeat = this.deps.clock.interval(BEAT_MS, () => this.beat());
    return this.observer.start();
  }

  stop(): Promise<void> {
    this.cancelBeat?.();
    this.cancelFlush?.();
    this.cancelGather?.();
    for (const session of this.sessions.values()) this.end(session);
    return this.observer.stop();
  }

  /**
   * Sends the worker what it lacks, and then every change, until the result is called. Ends an earlier feed of that
   * node.
   */
  attach(worker: WorkerName, digests: readonly unknown[], observed: string, sink: FeedSink): Cancel {
    const earlier = this.sessions.get(worker.name);
    if (earlier) this.end(earlier);
    const session: Session = {
      worker,
      sink,
      hello: { digests, observed },
      sent: new Map(),
      hasIngresses: false,
      hasSockets: false,
      waitingBytes: 0,
      ownBytes: 0,
      memory: {
        caller: `worker ${worker.name}`,
        size: () => Math.min(session.ownBytes, sink.unreadBytes()),
        evict: () => this.end(session),
      },
      beatMs: BEAT_MS,
      quietMs: 0,
    };
    this.sessions.set(worker.name, session);
    this.catchUps.add(session);
    // The worker uses this peer from the first message on, so it renews its Leases while it waits.
    this.write(session, [Buffer.from(lineOf({ type: 'info', ...this.deps.info() }))]);
    this.flush();
    return () => this.end(session);
  }

  /** A worker in a large cluster asks for fewer heartbeats, which are most of what it costs at rest. */
  pace({ name, id }: WorkerName, everyMs: number): void {
    const session = this.sessions.get(name);
    if (session?.worker.id === id) session.beatMs = Math.min(everyMs, SLOWEST_BEAT_MS);
  }

  /** False when that worker is not connected here. The message may be dropped all the same. */
  send({ name, id }: WorkerName, message: FeedMessage): boolean {
    const session = this.sessions.get(name);
    if (session?.worker.id !== id) return false;
    if (session.waitingBytes < MAX_WAITING_FOR_MESSAGES) this.write(session, [Buffer.from(lineOf(message))]);
    return true;
  }

  private follow(of: ResourceRef): ObservedResource {
    const touchAll = (holds: (session: Session) => boolean) => {
      for (const session of this.sessions.values()) if (holds(session)) this.touch(session);
    };
    const nodesOf = (object: KubeObject) =>
      of === PODS ? [(object as Pod).spec?.nodeName] : (ASSIGNED.get(of)?.(object) ?? []);
    const changed = ({ object }: StoreEvent) => {
      if (ROUTING_RESOURCES.includes(of)) return touchAll(({ hasIngresses }) => hasIngresses);
      if (of === SERVICES || of === NAMESPACES) return touchAll(({ hasSockets }) => hasSockets);
      // A new snapshot names its volume and no node.
      if (of === VOLUMESNAPSHOTCONTENTS) return touchAll(({ sent }) => hasVolumes(sent));
      for (const session of this.wanted.get(keyIn(of, object)) ?? []) this.touch(session);
      for (const node of nodesOf(object)) this.touch(this.sessions.get(node ?? ''));
    };
    return { group: of.group, resource: of.resource, reset: () => touchAll(() => true), changed };
  }

  private touch(session: Session | undefined): void {
    if (!session) return;
    this.dirty.add(session);
    this.schedule();
  }

  private shareSoon(): void {
    this.isSharedDue = true;
    this.schedule();
  }

  private share(): void {
    this.cancelGather?.();
    this.cancelGather = undefined;
    this.isSharedDue = false;
    const text = this.shared.takeChanges();
    if (text === '') return;
    const pieces = [Buffer.from(text)];
    for (const session of this.sessions.values()) if (!session.hello) this.write(session, pieces);
  }

  private schedule(): void {
    this.cancelFlush ??= this.deps.clock.timer(GATHER_MS, () => this.flush());
  }

  private flush(): void {
    this.shared.settle();
    this.cancelFlush?.();
    this.cancelFlush = undefined;
    if (this.isSharedDue) this.share();
    for (const session of this.dirty) this.refreshOrEnd(session);
    this.dirty.clear();
    // Catch-ups wait for the batch that is being gathered: sending it early would cost a write to every worker.
    if (this.catchUps.isEmpty || this.shared.hasChanges) return;
    this.catchUps.serve((session) => this.catchUp(session));
    if (!this.catchUps.isEmpty) this.schedule();
  }

  /** Returns the size of the shared objects that it has sent. */
  private catchUp(session: Session): number {
    const { digests = [], observed = '' } = session.hello ?? {};
    session.hello = undefined;
    if (!this.nodeOf(session.worker)) {
      this.end(session);
      return 0;
    }
    const buckets = this.shared.differing(digests);
    const pieces = buckets.map((bucket) => this.shared.bytesOf(bucket)).filter(({ length }) => length > 0);
    this.write(session, [Buffer.from(lineOf({ type: 'begin', buckets, observed }))]);
    // The pieces of one write would be joined into a copy.
    for (const piece of pieces) this.write(session, [piece]);
    this.refreshOrEnd(session);
    this.write(session, [Buffer.from(lineOf({ type: 'synced' }))]);
    return pieces.reduce((sum, { length }) => sum + length, 0);
  }

  private refreshOrEnd(session: Session): void {
    try {
      this.refresh(session);
    } catch (error) {
      this.deps.log.error("cannot send a worker's objects", { node: session.worker.name, error: errorText(error) });
      this.end(session);
    }
  }

  private beat(): void {
    if (this.sessions.size === 0) return;
    const info = lineOf({ type: 'info', ...this.deps.info() });
    if (info !== this.sentInfo) {
      this.sentInfo = info;
      return this.broadcast([Buffer.from(info)]);
    }
    for (const session of this.sessions.values()) {
      session.quietMs += BEAT_MS;
      if (session.quietMs + BEAT_MS > session.beatMs) this.write(session, BEAT);
    }
  }

  private broadcast(pieces: readonly Buffer[]): void {
    for (const session of this.sessions.values()) this.write(session, pieces);
  }

  private refresh(session: Session): void {
    const { store, scopes } = this.deps;
    const { name } = session.worker;
    if (this.sessions.get(name) !== session || session.hello) return;
    const node = this.nodeOf(session.worker);
    if (!node) return this.end(session);
    session.hasIngresses = servesIngresses(node);
    const viewers = [...scopes.pods.podsOn(name)].filter(hasDockerSocket);
    session.hasSockets = viewers.length > 0;
    const objects = new Map([
      ...(session.hasSockets ? describedServices(store, viewers, this.tenants) : []),
      ...(session.hasIngresses ? ingressObjects(store, this.tenants) : []),
      ...new WorkerScope(scopes, name).objects,
    ]);
    const sent = new Map<string, string | undefined>();
    let text = '';
    for (const [key, object] of objects) {
      const version = object && `${object.metadata.uid} ${object.metadata.resourceVersion}`;
      sent.set(key, version);
      if (!object || version === session.sent.get(key)) continue;
      const { managedFields: _, ...metadata } = object.metadata;
      text += lineOf({ type: 'put', key, object: { ...object, metadata } });
    }
    // Pods come last, so they go first.
    for (const [key, version] of [...session.sent].toReversed()) {
      if (version !== undefined && sent.get(key) === undefined) text += lineOf({ type: 'delete', key, layer: 'own' });
    }
    this.want(session, sent);
    if (text !== '') this.write(session, [Buffer.from(text)]);
  }

  /** Undefined once the worker has been removed. */
  private nodeOf({ name, id }: WorkerName): KubeObject | undefined {
    const node = this.deps.store.get({ group: NODES.group, resource: NODES.resource, namespace: '', name });
    return workerIdOf(node) === id && !node?.metadata.deletionTimestamp ? node : undefined;
  }

  private want(session: Session, sent: Session['sent']): void {
    for (const key of session.sent.keys()) {
      const sessions = sent.has(key) ? undefined : this.wanted.get(key);
      if (sessions?.delete(session) && sessions.size === 0) this.wanted.delete(key);
    }
    for (const key of sent.keys()) this.wanted.set(key, (this.wanted.get(key) ?? new Set<Session>()).add(session));
    session.sent = sent;
  }

  private write(session: Session, pieces: readonly Buffer[]): void {
    if (this.sessions.get(session.worker.name) !== session) return;
    session.quietMs = 0;
    session.waitingBytes = session.sink.write(pieces);
    // The worker catches up when it connects again.
    if (session.waitingBytes > shareOf('each_worker_feed')) return this.end(session);
    const added = pieces.reduce((sum, piece) => sum + (counted.has(piece) ? 0 : piece.length), 0);
    session.ownBytes = Math.min(session.ownBytes + added, session.waitingBytes);
    if (added === 0) return;
    for (const piece of pieces) counted.add(piece);
    clientMemory.charge(session.memory);
  }

  private end(session: Session): void {
    if (this.sessions.get(session.worker.name) !== session) return;
    this.sessions.delete(session.worker.name);
    this.catchUps.remove(session);
    clientMemory.release(session.memory);
    this.want(session, new Map());
    session.sink.close();
  }
}

const hasVolumes = (sent: Session['sent']) => [...sent.keys()].some((key) => key.startsWith('persistentvolume'));
