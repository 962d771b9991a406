/**
 * The workers as members of the pod network. They are not in the mesh: each writes its attributes to its own Node,
 * which NodeRestriction lets no other node change.
 */
import { readyCondition } from '../../../api/readiness.js';
import type { Node } from '../../../api/types/core-v1.js';
import { workerIdOf, meshAttributesOf } from '../../../api/workers/nodes.js';
import type { Cancel } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import { sameJson } from '../../../base/same-json.js';
import { compareText } from '../../../base/text-order.js';
import type { InformerHandler } from '../../../client/informer.js';
import type { MeshMember } from '../../../node/network/paths/mesh.js';
import { internalIp } from '../../../node/network/peers.js';

export interface WorkerMember extends MeshMember {
  readonly created: string;
  readonly address: string | undefined;
}

/** Undefined for other nodes. */
export function workerMemberOf(node: Node): WorkerMember | undefined {
  const id = workerIdOf(node);
  if (id === undefined) return undefined;
  const { tunnel, observed } = meshAttributesOf(node);
  return {
    id,
    name: node.metadata.name ?? '',
    witness: false,
    worker: true,
    liveness: readyCondition(node)?.status === 'Unknown' ? 'dead' : 'alive',
    attributes: { tunnel },
    observedHosts: typeof observed === 'string' ? [observed] : [],
    created: node.metadata.creationTimestamp ?? '',
    address: internalIp(node),
  };
}

const publicKeyOf = ({ attributes: { tunnel } }: MeshMember) => (isRecord(tunnel) ? tunnel['publicKey'] : undefined);

/** Must be added as a handler to an informer of all Nodes. */
export class WorkerDirectory implements InformerHandler<Node> {
  private readonly byName = new Map<string, WorkerMember>();
  private readonly byId = new Map<string, WorkerMember>();
  private readonly listeners = new Set<() => void>();
  private sorted: readonly WorkerMember[] | undefined;

  onUpsert(node: Node): void {
    this.set(node.metadata.name ?? '', workerMemberOf(node));
  }

  onDelete({ metadata }: Node): void {
    this.set(metadata.name ?? '', undefined);
  }

  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  get size(): number {
    return this.byName.size;
  }

  named(name: string): WorkerMember | undefined {
    return this.byName.get(name);
  }

  withId(id: string): WorkerMember | undefined {
    return this.byId.get(id);
  }

  /** Oldest first. */
  list(): readonly WorkerMember[] {
    return (this.sorted ??= [...this.byName.values()].sort(
      (a, b) => compareText(a.created, b.created) || compareText(a.name, b.name),
    ));
  }

  /**
   * The peers and the workers. A worker that announces the WireGuard key of a peer or an older worker counts as
   * announcing nothing.
   */
  beside(peers: readonly MeshMember[]): readonly MeshMember[] {
    const keys = new Set(peers.map(publicKeyOf));
    const workers = this.list().map((worker) => {
      const key = publicKeyOf(worker);
      if (key !== undefined && keys.has(key)) return { ...worker, attributes: {} };
      keys.add(key);
      return worker;
    });
    return [...peers, ...workers];
  }

  private set(name: string, member: WorkerMember | undefined): void {
    const before = this.byName.get(name);
    if (sameJson(before, member)) return;
    this.byName.delete(name);
    if (before) this.byId.delete(before.id);
    if (member) {
      this.byName.set(name, member);
      this.byId.set(member.id, member);
    }
    this.sorted = undefined;
    for (const listener of this.listeners) listener();
  }
}
