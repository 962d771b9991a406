/** Where the copies of a group belong according to the cluster's objects, and the record of where they are. */
import type { Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import { PERSISTENTVOLUMES } from '../../api/resource.js';
import { annotationOf, BEHIND, COPIES, nodesOfVolume } from '../../api/storage/claims.js';
import { reportsOf } from '../../api/storage/holder-reports.js';
import { maxLagSecondsOf, type ClaimSource } from '../../api/storage/max-loss.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import { takesVolumeCopies } from '../../api/workers/nodes.js';
import type { Client } from '../../client/client.js';
import type { Lister } from '../../client/informer.js';
import { planCopies, type CopyPlan } from './copy-plan.js';
import type { CopyTracker } from './copy-tracker.js';
import type { WriteLeases } from './write-leases.js';

export interface CopyHomesDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly nodes: Lister<Stored<Node>>;
  readonly claims: ClaimSource;
  readonly leases: Pick<WriteLeases, 'least'>;
  /** Whether the volume's StorageClass lets a node have a copy; any node unless given. */
  readonly allowsCopy?: (volume: PersistentVolume, node: Node) => boolean;
  /** Whether the pods that use the volume here could run on a node; any node unless given. */
  readonly suitsPods?: (volume: PersistentVolume, node: Node) => boolean;
}

/** A volume whose newest data this node has. */
export interface Original {
  readonly volume: string;
  readonly object: Stored<PersistentVolume>;
  readonly tracker: CopyTracker;
}

export function settingsOf({ spec }: PersistentVolume): {
  readonly copies: number;
  readonly syncMs: number;
  /** Only an administrator may let a copy take over that lacks the last writes. */
  readonly isManual: boolean;
} {
  const { copies, syncSeconds, failover } = spec?.csi?.volumeAttributes ?? {};
  return { copies: Number(copies ?? 0), syncMs: Number(syncSeconds ?? 5) * 1000, isManual: failover === 'manual' };
}

export const behindOf = (volume: PersistentVolume): string[] => annotationOf(volume, BEHIND)?.split(',') ?? [];

/** Whether a machine says that it has lost its copy, whatever has arrived there. */
export const lacksCopy = ({ object }: Original, node: string): boolean =>
  reportsOf(object).get(node)?.fault === 'Missing';

export class CopyHomes {
  constructor(
    private readonly deps: CopyHomesDeps,
    private readonly node: string,
  ) {}

  /** False if their classes allow no common machine for a copy. Separate copies are then better than none. */
  canShare(volumes: readonly PersistentVolume[]): boolean {
    const others = this.deps.nodes.list().filter(({ metadata }) => metadata.name !== this.node);
    const suffices = (node: Node) => volumes.every((one) => this.allows(one, node));
    return others.some(suffices) || !others.some((node) => volumes.some((one) => this.allows(one, node)));
  }

  plan(group: readonly Original[]): CopyPlan {
    const { clock, leases, nodes, suitsPods = () => true } = this.deps;
    const volumes = group.map(({ object }) => object);
    const any = [...new Set(volumes.flatMap(nodesOfVolume))];
    const homes = any.filter((home) => volumes.every((one) => nodesOfVolume(one).includes(home)));
    const refusals = group.map(({ tracker }) => tracker.refusals(clock.monotonicMs()));
    const wanted = {
      homes,
      partial: any.filter((home) => !homes.includes(home)),
      self: this.node,
      copies: Math.max(...volumes.map((one) => settingsOf(one).copies)),
      refusals: { all: refusals.flatMap(({ all }) => all), lasting: refusals.flatMap(({ lasting }) => lasting) },
      isUrgent: group.some(({ volume, object }) => !settingsOf(object).isManual && leases.least(volume)?.count === 0),
      isAllowed: (node: Node) => volumes.every((one) => this.allows(one, node)),
      suits: (node: Node) => volumes.every((one) => suitsPods(one, node)),
      follows: (node: string) => group.every(({ tracker }) => tracker.follows(node)),
    };
    return planCopies(wanted, nodes.list(), clock.nowMs());
  }

  suits(volume: PersistentVolume, name: string): boolean {
    const node = this.deps.nodes.get('', name);
    return node !== undefined && (this.deps.suitsPods?.(volume, node) ?? true);
  }

  hasRecentCopy({ object, tracker }: Original, node: string): boolean {
    return tracker.isRecent(node, maxLagSecondsOf(object, this.deps.claims) * 1000, this.deps.clock.monotonicMs());
  }

  /** The other machines that are listed with a copy. */
  othersOf({ object }: Pick<Original, 'object'>): string[] {
    return nodesOfVolume(object).filter((home) => home !== this.node);
  }

  /** A member keeps a copy that the rest of its group lacks until the common ones have arrived. */
  planOf({ object }: Original, plan: CopyPlan): CopyPlan {
    const own = plan.partial.filter((home) => nodesOfVolume(object).includes(home));
    return { ...plan, givenUp: [...plan.givenUp, ...own] };
  }

  /** A worker may fetch the volume while it is listed, so it is removed even if no machine can take its place. */
  async dropWorkers({ volume, object }: Original, isHere: (volume: string) => Promise<boolean>): Promise<void> {
    const others = this.othersOf({ object });
    const kept = others.filter((home) => takesVolumeCopies(this.deps.nodes.get('', home)));
    if (kept.length === others.length || !(await isHere(volume))) return;
    const behind = behindOf(object);
    const current = kept.filter((home) => !behind.includes(home));
    await this.note(object, kept, current);
  }

  /** A round notes its outcome only at its end, which a slow link or disk can put off for hours. */
  async noteOverdue(original: Original, awaiting: readonly string[]): Promise<void> {
    const { client } = this.deps;
    const { name, resourceVersion } = original.object.metadata;
    const behind = behindOf(original.object);
    const overdue = nodesOfVolume(original.object).filter(
      (home) => awaiting.includes(home) && !behind.includes(home) && !this.hasRecentCopy(original, home),
    );
    if (overdue.length === 0) return;
    const annotations = { [BEHIND]: [...behind, ...overdue].sort().join() };
    await client.patch(PERSISTENTVOLUMES, '', name, 'merge', { metadata: { resourceVersion, annotations } });
  }

  async note(volume: Stored<PersistentVolume>, others: readonly string[], reached: readonly string[]): Promise<void> {
    const homes = [this.node, ...others].sort().join();
    const behind = others
      .filter((other) => !reached.includes(other))
      .sort()
      .join();
    if (homes === nodesOfVolume(volume).sort().join() && behind === (annotationOf(volume, BEHIND) ?? '')) return;
    const metadata = { annotations: { [COPIES]: homes, [BEHIND]: behind || null } };
    await this.deps.client.patch(PERSISTENTVOLUMES, '', volume.metadata.name, 'merge', { metadata });
  }

  private allows(volume: PersistentVolume, node: Node): boolean {
    return this.deps.allowsCopy?.(volume, node) ?? true;
  }
}
