/**
 * What a data history has allowed skein to destroy: what users deleted, and which pods a fault gave a majority the right to evict.
 * The ledger learns this from the commands and from the simulated network, never from what a controller decided.
 */
import type { KubeObject } from '../../../src/api/object.js';
import {
  DEPLOYMENTS,
  JOBS,
  NAMESPACES,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  REPLICASETS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../src/api/resource.js';
import type { WholeCluster } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';

/** A majority may still act on a machine's absence this long after it ended. */
const AFTERMATH_MS = 10_000;
/** A worker renews its Lease every 10 s and is lost 50 s after the last renewal, so a shorter absence evicts nothing. */
const WORKER_GRACE_MS = 35_000;

/** Claims, and whatever can own one. */
export const TRACKED = [PERSISTENTVOLUMECLAIMS, PODS, JOBS, REPLICASETS, DEPLOYMENTS, STATEFULSETS];

/** One object, from its creation to its deletion. Objects that reuse a name are different incarnations. */
export interface Incarnation {
  readonly uid: string;
  /** `resource/namespace/name`. */
  readonly key: string;
  /** The namespace in which it was created. */
  readonly namespaceUid: string;
  readonly ownerUid: string | undefined;
  /** Incarnations of the same name that its creator's peer had seen come and go. */
  readonly predecessors: ReadonlySet<Incarnation>;
  readonly seenBy: Set<string>;
}

export interface Deletion {
  /** The peers that the news can have reached. */
  readonly reached: Set<string>;
  /** It can have reached a majority. */
  isRecorded: boolean;
}

export const listAt = <T extends KubeObject = KubeObject>(
  { replica }: SimPeer,
  { group, resource }: ResourceRef<T>,
): readonly T[] => replica.list({ group, resource }) as unknown as readonly T[];

export const findAt = <T extends KubeObject = KubeObject>(
  peer: SimPeer,
  { group, resource }: ResourceRef<T>,
  namespace: string,
  name: string,
) => peer.replica.get({ group, resource, namespace, name }) as T | undefined;

export class Ledger {
  /** By uid. */
  readonly incarnations = new Map<string, Incarnation>();
  /** Peers that an administrator removed, or tried to. */
  readonly removed = new Set<SimPeer>();
  /** Peers that an administrator left out of a key rotation, or tried to. */
  readonly leftOut = new Set<SimPeer>();
  /** A peer that is being promoted or demoted, so that a majority may be counted with it or without it. */
  changing: SimPeer | undefined;
  /** A machine whose agent restarts in order to change its role. That gives nobody the right to evict its pods. */
  restarting: string | undefined;
  /** By the uid of an object, or by the name of a volume. */
  private readonly deletions = new Map<string, Set<Deletion>>();
  private readonly evictable = new Set<string>();
  private readonly absentUntilMs = new Map<string, number>();
  /** When each worker last followed a peer of a majority that could write. */
  private readonly attachedMs = new Map<string, number>();

  constructor(private readonly cluster: WholeCluster) {}

  /** The peers with an agent. */
  get members(): readonly SimPeer[] {
    return this.voters.filter(({ isWitness }) => !isWitness);
  }

  /** The members and the witness. */
  get voters(): readonly SimPeer[] {
    return this.cluster.sim.peers.filter((peer) => !this.removed.has(peer));
  }

  /** A user is about to delete these through a peer. Returns a function to call if the request is refused. */
  noteDeletion(peer: SimPeer, subjects: readonly string[]): () => void {
    const deletion: Deletion = { reached: new Set([peer.id]), isRecorded: false };
    for (const subject of subjects)
      this.deletions.set(subject, (this.deletions.get(subject) ?? new Set()).add(deletion));
    this.spreadDeletions(this.partitions());
    return () => subjects.forEach((subject) => this.deletions.get(subject)?.delete(deletion));
  }

  /** The pods of a machine may be evicted for this long. */
  noteAbsence(machine: string, forMs: number): void {
    const untilMs = this.cluster.sim.clock.monotonicMs() + forMs + AFTERMATH_MS;
    this.absentUntilMs.set(machine, Math.max(untilMs, this.absentUntilMs.get(machine) ?? 0));
  }

  /** A demoted peer has joined as a worker, and has the usual time to renew its Lease. */
  noteDemotion(machine: string): void {
    this.attachedMs.set(machine, this.cluster.sim.clock.monotonicMs());
  }

  /** Whether a user deleted the machine's Node, or tried to. */
  isRemoved(machine: string): boolean {
    return this.absentUntilMs.get(machine) === Infinity;
  }

  /** The deletions of an object or a volume, of the namespace in which it was created, and of its owners. */
  deletionsOf(subject: string): Deletion[] {
    const known = this.incarnations.get(subject);
    const own = [subject, known?.namespaceUid ?? ''].flatMap((one) => [...(this.deletions.get(one) ?? [])]);
    return known?.ownerUid === undefined ? own : [...own, ...this.deletionsOf(known.ownerUid)];
  }

  /** Whether a pod may end for another reason than a deletion: its machine was absent, or it lost its name in a merge. */
  mayBeEvicted(uid: string): boolean {
    return this.evictable.has(uid) || this.hasRival(uid);
  }

  /** Whether a merge may leave the pod's ReplicaSet or Job with too many: it replaced an older pod, or its owner was created twice. */
  mayBeSurplus(uid: string): boolean {
    const set = this.incarnations.get(this.incarnations.get(uid)?.ownerUid ?? '');
    if (!set || !/^(?:replicasets|jobs)\//.test(set.key)) return false;
    const oldest = [...this.incarnations.values()].find(({ ownerUid }) => ownerUid === set.uid);
    return oldest?.uid !== uid || this.hasRival(set.uid) || this.hasRival(set.ownerUid ?? '');
  }

  /** Whether another object was created under the same name in a partition that did not know of this one. */
  hasRival(uid: string): boolean {
    const one = this.incarnations.get(uid);
    return [...this.incarnations.values()].some(
      (other) =>
        other !== one && other.key === one?.key && !one.predecessors.has(other) && !other.predecessors.has(one),
    );
  }

  /** Call it often, and before and after each fault or command. */
  update(): void {
    const partitions = this.partitions();
    this.spreadDeletions(partitions);
    const majority = partitions.find((partition) => this.isMajority(partition));
    const isRestarting = (id: string) => id === this.restarting && this.cluster.machineOf(id).powered;
    for (const peer of this.cluster.sim.peers) {
      const isReached = majority?.some(({ id }) => this.cluster.sim.network.reaches(id, peer.id)) ?? true;
      const isAway = isRestarting(peer.id) ? !isReached : !peer.isUp || (majority && !majority.includes(peer));
      if (isAway || peer.disk.isFull) this.noteAbsence(peer.id, 0);
    }
    const nowMs = this.cluster.sim.clock.monotonicMs();
    for (const { id, isUp, server } of this.cluster.workers) {
      const peer = majority?.find((one) => one.id === server);
      const isAttached =
        peer && !peer.disk.isFull && !this.leftOut.has(peer) && this.cluster.sim.network.reaches(id, peer.id);
      if (isAttached) this.attachedMs.set(id, nowMs);
      const isOverdue = majority !== undefined && nowMs - (this.attachedMs.get(id) ?? 0) > WORKER_GRACE_MS;
      if (isOverdue || (!isUp && this.attachedMs.has(id) && !isRestarting(id))) this.noteAbsence(id, 0);
    }
    for (const peer of this.cluster.serving) {
      for (const resource of TRACKED)
        for (const object of listAt<KubeObject>(peer, resource)) this.see(peer, resource, object);
      for (const { metadata, spec } of listAt(peer, PODS))
        if ((this.absentUntilMs.get(spec?.nodeName ?? '') ?? 0) > nowMs) this.evictable.add(metadata.uid ?? '');
    }
  }

  private see(peer: SimPeer, { resource }: ResourceRef, { metadata }: KubeObject): void {
    const { uid = '', namespace = '', name = '', ownerReferences } = metadata;
    const key = `${resource}/${namespace}/${name}`;
    const known = this.incarnations.get(uid);
    if (known) return void known.seenBy.add(peer.id);
    const earlier = [...this.incarnations.values()].filter((other) => other.key === key && other.seenBy.has(peer.id));
    this.incarnations.set(uid, {
      uid,
      key,
      namespaceUid: findAt(peer, NAMESPACES, '', namespace)?.metadata.uid ?? '',
      ownerUid: ownerReferences?.[0]?.uid,
      predecessors: new Set(earlier.flatMap((other) => [other, ...other.predecessors])),
      seenBy: new Set([peer.id]),
    });
  }

  private spreadDeletions(partitions: readonly (readonly SimPeer[])[]): void {
    for (const deletion of [...this.deletions.values()].flatMap((all) => [...all])) {
      if (deletion.isRecorded) continue;
      for (const partition of partitions.filter((peers) => peers.some(({ id }) => deletion.reached.has(id)))) {
        for (const { id } of partition) deletion.reached.add(id);
        deletion.isRecorded ||= this.isMajority(partition);
      }
    }
  }

  private isMajority(partition: readonly SimPeer[]): boolean {
    return [this.voters, this.cluster.sim.peers]
      .flatMap((peers) => [peers, peers.filter((peer) => peer !== this.changing)])
      .some((peers) => partition.filter((peer) => peers.includes(peer)).length * 2 > peers.length);
  }

  /** The running peers, grouped by who can reach whom, directly or not. */
  private partitions(): SimPeer[][] {
    const { up, network } = this.cluster.sim;
    let partitions: SimPeer[][] = [];
    for (const peer of up) {
      const met = partitions.filter((others) =>
        others.some(({ id }) => network.reaches(id, peer.id) && network.reaches(peer.id, id)),
      );
      partitions = [...partitions.filter((others) => !met.includes(others)), [...met.flat(), peer]];
    }
    return partitions;
  }
}
