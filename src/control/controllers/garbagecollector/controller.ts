/**
 * Deletes what has no owner left, and carries out foreground and orphan deletion. Deletes likewise what is in no
 * namespace: when parts of the cluster merge, one may have deleted a namespace in which the other created objects, and
 * deletion wins.
 *
 * Safety: an object is deleted only after its owners were found absent by live reads (by uid: an owner of the same name
 * but another uid is another object) and the object itself was read again; the delete carries uid and resourceVersion.
 * Owners of kinds that are not collected count as present. A namespaced owner is looked for in the dependent's
 * namespace only; a cluster-scoped object with a namespaced owner is never deleted.
 *
 * An absent owner is not always a deleted one. A merge restores the Pods and Nodes that a minority could not reach, so
 * their dependents wait for a majority. And of an owner that was created on both sides a merge keeps one uid, so
 * dependents with volume data, and Secrets, which may hold its password, pass to the surviving owner.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Service } from '../../../base/lifecycle.js';
import { DEFINITIONS } from '../../../api/customresources/status.js';
import { isNotFound } from '../../../api/errors.js';
import type { KubeObject, OwnerReference, Stored } from '../../../api/object.js';
import {
  apiVersionOf,
  EVENTS,
  groupResourceOf,
  NAMESPACES,
  NODES,
  PODS,
  REPLICASETS,
  SECRETS,
  type ResourceRef,
} from '../../../api/resource.js';
import type { ReplicaSet } from '../../../api/types/apps-v1.js';
import type { Node, Pod } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { Informer } from '../../../client/informer.js';
import type { DeleteOptions } from '../../../client/client.js';
import { NoMajorityError } from '../../../client/no-majority.js';
import type { SharedDeps } from '../deps.js';
import { holdsData, requireMajority } from '../guarded-client.js';
import { BY_NAMESPACE, BY_OWNER } from '../informer-set.js';
import { isOutOfReach } from '../presumed-lost.js';
import { OwnerGraph, type GraphMember, type GraphNode } from './graph.js';

export const FOREGROUND = 'foregroundDeletion';
export const ORPHAN = 'orphan';
/** How often an orphan deletion checks whether all custom resources are listed. */
const LISTED_RECHECK_MS = 500;

export interface GarbageCollectorOptions {
  /** What takes part, as owner or dependent: every resource that can be listed, watched and deleted. Events do not. */
  readonly resources: readonly ResourceRef[];
  /**
   * Returns the resources that exist only with their definitions. It is called again whenever a
   * CustomResourceDefinition changes.
   */
  customResources?(): readonly ResourceRef[];
  /** The number of objects processed concurrently; 10 by default. */
  readonly workers?: number;
  /** Owners remembered as deleted; 500 by default. */
  readonly absentLimit?: number;
}

/** `successor` is the uid of the object that took the owner's place in a merge. */
type OwnerState = 'solid' | 'dangling' | 'waiting' | { readonly successor: string };

export function garbageCollector(deps: SharedDeps, options: GarbageCollectorOptions): Service {
  const collector = new GarbageCollector(deps, options);
  const { controller } = collector;
  return {
    name: controller.name,
    start: () => controller.start(),
    stop: async () => {
      await collector.leaveCustomResources();
      await controller.stop();
    },
  };
}

class GarbageCollector {
  readonly controller: Controller;
  private readonly graph: OwnerGraph;
  /** Uids of owners whose deletion was seen, and that no merge is expected to restore. */
  private readonly absent = new Set<string>();
  private readonly custom = new Map<string, GraphMember>();
  private stopped = false;

  constructor(
    private readonly deps: SharedDeps,
    private readonly options: GarbageCollectorOptions,
  ) {
    const members = options.resources
      .filter((resource) => groupResourceOf(resource) !== groupResourceOf(EVENTS))
      .map((resource) => ({ resource, informer: deps.informers.of<KubeObject>(resource) }));
    this.graph = new OwnerGraph(members);
    this.controller = new Controller(deps, {
      name: 'garbagecollector',
      workers: options.workers ?? 10,
      waitFor: members.map(({ informer }) => informer),
      subject: (key) => this.graph.get(key),
      reconcile: (key) => this.reconcile(key),
    });
    for (const member of members) this.listen(member);
    if (options.customResources) {
      const follow = () => void this.followCustomResources();
      deps.informers.of<KubeObject>(DEFINITIONS).addHandler({ onUpsert: follow, onDelete: follow });
    }
  }

  private listen({ resource, informer }: GraphMember): void {
    informer.addHandler({
      onUpsert: (object, previous) => this.onUpsert({ resource, object }, previous),
      onDelete: (object) => {
        this.noteDeletion({ resource, object });
        this.onDelete({ resource, object });
      },
    });
  }

  /** Watches custom resources that are new and forgets those that are gone. */
  private async followCustomResources(): Promise<void> {
    if (this.stopped) return;
    const wanted = new Map((this.options.customResources?.() ?? []).map((resource) => [shapeOf(resource), resource]));
    const gone = [...this.custom].filter(([shape]) => !wanted.has(shape));
    for (const [shape, member] of gone) {
      this.custom.delete(shape);
      this.graph.remove(member);
    }
    for (const [shape, resource] of wanted) {
      if (this.custom.has(shape)) continue;
      const informer = new Informer<KubeObject>(this.deps, resource, {
        indexes: { [BY_OWNER]: ownersOf, [BY_NAMESPACE]: namespaceOf },
      });
      const member = { resource, informer };
      this.custom.set(shape, member);
      this.graph.add(member);
      this.listen(member);
      await informer.start();
    }
    for (const [, { informer }] of gone) await informer.stop();
  }

  private hasListedCustomResources(): boolean {
    return [...this.custom.values()].every(({ informer }) => informer.hasSynced);
  }

  /** Ends the watches of custom resources. */
  async leaveCustomResources(): Promise<void> {
    this.stopped = true;
    await Promise.all([...this.custom.values()].map(({ informer }) => informer.stop()));
    this.custom.clear();
  }

  private onUpsert(node: GraphNode, previous: Stored | undefined): void {
    const { metadata } = node.object;
    this.absent.delete(metadata.uid);
    const ownersChanged = !isDeepStrictEqual(metadata.ownerReferences, previous?.metadata.ownerReferences);
    if (previous && previous.metadata.uid !== metadata.uid) this.onDelete({ ...node, object: previous });
    else if (previous && ownersChanged) this.wakeOwners({ ...node, object: previous });
    const isGoing = metadata.deletionTimestamp && metadata.finalizers?.length;
    // A merge can undo a deletion, or put another object under the name.
    const isNew =
      previous?.metadata.uid !== metadata.uid || (previous.metadata.deletionTimestamp && !metadata.deletionTimestamp);
    if (isGoing || ((isNew || ownersChanged) && !this.isOwned(node)) || (isNew && this.graph.isHomeless(node)))
      this.controller.queue.add(this.graph.keyOf(node));
  }

  /** Whether all its owners are there to stay, as far as is known: should one go, that wakes its dependents. */
  private isOwned({ object }: GraphNode): boolean {
    return (object.metadata.ownerReferences ?? []).every((owner) => {
      const ownerResource = this.graph.resourceOf(owner);
      const found = ownerResource && this.graph.find(ownerResource, object.metadata.namespace ?? '', owner.name);
      return found?.metadata.uid === owner.uid && !found.metadata.deletionTimestamp && !this.absent.has(owner.uid);
    });
  }

  private noteDeletion({ resource, object }: GraphNode): void {
    const { uid } = object.metadata;
    if (isSame(resource, NODES) || this.graph.dependentsOf(uid).length === 0) return;
    const nodes = { get: (_namespace: string, name: string) => this.graph.find(NODES, '', name) as Node | undefined };
    if (!isSame(resource, PODS) || !isOutOfReach(object as Pod, nodes, this.deps.majority)) this.rememberAbsent(uid);
  }

  private onDelete(node: GraphNode): void {
    this.wakeDependents(node.object);
    this.wakeOwners(node);
    if (groupResourceOf(node.resource) !== groupResourceOf(NAMESPACES)) return;
    for (const left of this.graph.contentOf(node.object.metadata.name)) {
      this.controller.queue.add(this.graph.keyOf(left));
    }
  }

  /**
   * Dependents that are already terminating are not requeued: in a cycle of owners they would requeue each other
   * forever.
   */
  private wakeDependents({ metadata }: Stored): void {
    for (const dependent of this.graph.dependentsOf(metadata.uid)) {
      if (!dependent.object.metadata.deletionTimestamp) this.controller.queue.add(this.graph.keyOf(dependent));
    }
  }

  /** Owners in foreground deletion wait for this. */
  private wakeOwners({ object }: GraphNode): void {
    for (const reference of object.metadata.ownerReferences ?? []) {
      const resource = this.graph.resourceOf(reference);
      const owner = resource && this.graph.find(resource, object.metadata.namespace ?? '', reference.name);
      if (resource && owner?.metadata.deletionTimestamp)
        this.controller.queue.add(this.graph.keyOf({ resource, object: owner }));
    }
  }

  private async reconcile(key: string): Promise<ReconcileResult | void> {
    const node = this.graph.get(key);
    if (!node) return;
    const { metadata } = node.object;
    // A dependent that is not listed yet would keep its reference, and be deleted once the owner is gone.
    if (metadata.deletionTimestamp && metadata.finalizers?.includes(ORPHAN) && !this.hasListedCustomResources())
      return { requeueAfterMs: LISTED_RECHECK_MS };
    if (metadata.deletionTimestamp) {
      if (metadata.finalizers?.includes(ORPHAN)) await this.orphanDependents(node);
      else if (metadata.finalizers?.includes(FOREGROUND)) await this.awaitDependents(node);
      return;
    }
    if (this.graph.isHomeless(node)) await this.collectHomeless(node);
    else if (metadata.ownerReferences?.length) await this.collect(node);
  }

  /**
   * The object comes from this peer's own state, where a namespace never appears later than the objects created in it.
   */
  private async collectHomeless(node: GraphNode): Promise<void> {
    const home = await this.read(NAMESPACES, { metadata: { name: node.object.metadata.namespace ?? '' } });
    if (home === undefined) await this.remove(node, 'Background');
  }

  private async awaitDependents(node: GraphNode): Promise<void> {
    const uid = node.object.metadata.uid;
    const blocking = this.graph
      .dependentsOf(uid)
      .filter(({ object }) => object.metadata.ownerReferences?.some((o) => o.uid === uid && o.blockOwnerDeletion));
    this.wakeDependents(node.object);
    if (blocking.length === 0) await this.removeFinalizer(node, FOREGROUND);
  }

  private async orphanDependents(node: GraphNode): Promise<void> {
    const uid = node.object.metadata.uid;
    for (const dependent of this.graph.dependentsOf(uid))
      await this.keepOwners(dependent, (owner) => owner.uid !== uid);
    await this.removeFinalizer(node, ORPHAN);
  }

  private async collect(cached: GraphNode): Promise<void> {
    const live = await this.read(cached.resource, cached.object);
    if (!live || live.metadata.uid !== cached.object.metadata.uid || live.metadata.deletionTimestamp) return;
    const node = { resource: cached.resource, object: live };
    const states = new Map<OwnerReference, OwnerState>();
    for (const owner of live.metadata.ownerReferences ?? []) states.set(owner, await this.stateOf(node, owner));
    const all = [...states.values()];
    if (all.length === 0) return;
    if (all.some((state) => typeof state === 'object')) return this.passToSuccessors(node, states);
    if (all.includes('solid')) {
      const solid = new Set([...states].flatMap(([owner, state]) => (state === 'solid' ? [owner.uid] : [])));
      if (solid.size < all.length) await this.keepOwners(node, ({ uid }) => solid.has(uid));
      return;
    }
    const dependents = this.graph.dependentsOf(live.metadata.uid);
    const foreground = all.includes('waiting') && dependents.length > 0;
    const current = foreground && dependents.some(({ object }) => isWaiting(object)) ? await this.unblock(node) : node;
    if (current) await this.remove(current, policyOf(live, foreground));
  }

  /**
   * An object between an owner and a dependent that both wait may close a ring in which all wait for each other: its
   * owners shall not wait for it. As in Kubernetes this also loosens chains that are no ring, which only costs the
   * order.
   */
  private async unblock({ resource, object }: GraphNode): Promise<GraphNode | undefined> {
    const ownerReferences = (object.metadata.ownerReferences ?? []).map((owner) =>
      owner.blockOwnerDeletion ? { ...owner, blockOwnerDeletion: false } : owner,
    );
    await this.patch({ resource, object }, { ownerReferences });
    const live = await this.read(resource, object);
    return live && live.metadata.uid === object.metadata.uid ? { resource, object: live } : undefined;
  }

  private async stateOf(node: GraphNode, owner: OwnerReference): Promise<OwnerState> {
    const { resource, object } = node;
    if (this.absent.has(owner.uid)) return 'dangling';
    const ownerResource = this.graph.resourceOf(owner);
    if (!ownerResource || (ownerResource.namespaced && !resource.namespaced)) return 'solid';
    const namespace = ownerResource.namespaced ? (object.metadata.namespace ?? '') : '';
    const cached = this.graph.find(ownerResource, namespace, owner.name);
    const hadMajority = this.deps.majority.held();
    const found =
      cached?.metadata.uid === owner.uid
        ? cached
        : await this.read(ownerResource, { metadata: { namespace, name: owner.name } });
    if (found?.metadata.uid === owner.uid) return isWaiting(found) ? 'waiting' : 'solid';
    // The read has caught up with the deletion, which the informer may have delivered meanwhile.
    if (this.absent.has(owner.uid)) return 'dangling';
    if (isSame(ownerResource, PODS) || isSame(ownerResource, NODES)) {
      const what = `collecting the dependents of ${owner.kind} "${owner.name}"`;
      if (!hadMajority) throw new NoMajorityError(what);
      await requireMajority(this.deps.majority, what);
    } else if (!found) this.rememberAbsent(owner.uid);
    const isPrecious = () => isSame(resource, SECRETS) || this.graph.reaches(node, holdsData);
    if (!found || isRecreatedPod(ownerResource, found, object)) return 'dangling';
    if (isSame(resource, PODS) && isSame(ownerResource, REPLICASETS) && hasAllReplicas(found)) return 'dangling';
    return isPrecious() ? { successor: found.metadata.uid } : 'dangling';
  }

  private async passToSuccessors(node: GraphNode, states: ReadonlyMap<OwnerReference, OwnerState>): Promise<void> {
    const owners = new Map<string, OwnerReference>();
    for (const [owner, state] of states) {
      const uid = typeof state === 'object' ? state.successor : owner.uid;
      if (!owners.has(uid) || owner.controller) owners.set(uid, { ...owner, uid });
    }
    await this.patch(node, { ownerReferences: [...owners.values()] });
    const { resource, object } = node;
    const message = 'Its owner was replaced by another object of the same name, which now owns it; its data is kept';
    const subject = { apiVersion: apiVersionOf(resource), kind: resource.kind, ...object };
    this.deps.events('garbage-collector').event(subject, 'Warning', 'OwnerReplaced', message);
  }

  private rememberAbsent(uid: string): void {
    this.absent.add(uid);
    if (this.absent.size <= (this.options.absentLimit ?? 500)) return;
    const [oldest] = this.absent;
    if (oldest !== undefined) this.absent.delete(oldest);
  }

  private async read(resource: ResourceRef, { metadata }: KubeObject): Promise<Stored | undefined> {
    try {
      return await this.deps.client.get(resource, metadata.namespace ?? '', metadata.name ?? '');
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  }

  private async remove({ resource, object }: GraphNode, propagationPolicy: DeleteOptions['propagationPolicy']) {
    const { namespace = '', name, uid, resourceVersion } = object.metadata;
    try {
      await this.deps.client.delete(resource, namespace, name, {
        ...(propagationPolicy ? { propagationPolicy } : {}),
        preconditions: { uid, resourceVersion },
      });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  private async keepOwners(node: GraphNode, keep: (owner: OwnerReference) => boolean): Promise<void> {
    const ownerReferences = (node.object.metadata.ownerReferences ?? []).filter(keep);
    await this.patch(node, { ownerReferences: ownerReferences.length > 0 ? ownerReferences : null });
  }

  private async removeFinalizer(node: GraphNode, finalizer: string): Promise<void> {
    const finalizers = (node.object.metadata.finalizers ?? []).filter((present) => present !== finalizer);
    await this.patch(node, { finalizers: finalizers.length > 0 ? finalizers : null });
  }

  private async patch({ resource, object }: GraphNode, change: Record<string, unknown>): Promise<void> {
    const { namespace = '', name, uid, resourceVersion } = object.metadata;
    try {
      const metadata = { uid, resourceVersion, ...change };
      await this.deps.client.patch(resource, namespace, name, 'merge', { metadata });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }
}

const isSame = (one: ResourceRef, other: ResourceRef) => groupResourceOf(one) === groupResourceOf(other);

/** A StatefulSet reuses the names of its pods, and each new pod must get an empty ephemeral volume. */
const isRecreatedPod = (resource: ResourceRef, owner: KubeObject, dependent: KubeObject): boolean =>
  isSame(resource, PODS) && (owner.metadata.creationTimestamp ?? '') >= (dependent.metadata.creationTimestamp ?? '');

/** Such a ReplicaSet would make room for another pod by deleting one of its own, with its ephemeral volumes. */
function hasAllReplicas(owner: KubeObject): boolean {
  const { spec, status } = owner as ReplicaSet;
  return (status?.readyReplicas ?? 0) >= Math.max(1, spec?.replicas ?? 1);
}

/** Whether the object's deletion waits for its dependents to be deleted. */
const isWaiting = ({ metadata }: KubeObject): boolean =>
  metadata.deletionTimestamp !== undefined && (metadata.finalizers?.includes(FOREGROUND) ?? false);

/** Whatever differs here is another resource to watch. */
const shapeOf = ({ group, version, resource, kind, namespaced }: ResourceRef) =>
  `${group}/${version}/${resource}/${kind}/${namespaced}`;

const namespaceOf = ({ metadata }: KubeObject) => (metadata.namespace ? [metadata.namespace] : []);
const ownersOf = ({ metadata }: KubeObject) => (metadata.ownerReferences ?? []).map(({ uid }) => uid);

/**
 * The object's own finalizers take precedence; dependents of a foreground deletion are deleted in the foreground too.
 */
function policyOf({ metadata }: KubeObject, foreground: boolean): DeleteOptions['propagationPolicy'] {
  if (metadata.finalizers?.includes(ORPHAN)) return 'Orphan';
  return foreground || metadata.finalizers?.includes(FOREGROUND) ? 'Foreground' : 'Background';
}
