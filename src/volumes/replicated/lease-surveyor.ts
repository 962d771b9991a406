/** Gathers what the acquisition of a Lease depends on: this disk, the last holder, and how long it has been silent. */
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Informer } from '../../client/informer.js';
import type { Group } from './group.js';
import { leaseIn, type Survey } from './groups.js';
import type { HeldLeaseDeps } from './held-lease.js';
import { idleMsOf, isQuiet, lastHolderOf } from './lease-plan.js';
import type { LeaseWriter, LeaseWriterDeps } from './lease-writer.js';
import type { Liveness } from './liveness.js';

export interface LeaseSurveyorDeps extends Pick<HeldLeaseDeps, 'clock' | 'local'>, Pick<LeaseWriterDeps, 'instance'> {
  /** The informer of all Leases in kube-system. */
  readonly leases: Informer<Lease>;
  /** Whether there was a node of that name, and is none any more. */
  readonly isGone: (node: string) => boolean;
  /** Whether no registered peer has that name. False where that is not known. */
  readonly isRemoved: (node: string) => boolean;
  /** Whether this node is in a majority of the peers. True where that is not known. */
  readonly hasMajority: () => boolean;
  /** Whether this node is the only registered peer. */
  readonly isAlone?: () => boolean;
  readonly liveness?: Pick<Liveness, 'bootingMs' | 'heard' | 'look' | 'lookFor' | 'prove'>;
}

/** A shorter time without a majority, such as an election, leaves a holder enough time to renew. */
const OUTAGE_MS = 3_000;

export class LeaseSurveyor {
  private readonly seen = new Map<string, { readonly revision: string; readonly atMs: number }>();
  private inMajorityMs = -Infinity;
  private disconnectedMs = -Infinity;
  private begun = 0;

  constructor(
    private readonly deps: LeaseSurveyorDeps,
    private readonly writer: Pick<LeaseWriter, 'authorOf'>,
    private readonly node: string,
  ) {}

  /** Samples the majority, and returns `Local.connectedMs`. A pause of this agent counts as an outage. */
  connectedMs(): number {
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs - this.inMajorityMs > OUTAGE_MS) {
      if (this.disconnectedMs <= this.inMajorityMs) this.begun++;
      this.disconnectedMs = nowMs;
    }
    if (this.deps.hasMajority()) this.inMajorityMs = nowMs;
    return nowMs - this.disconnectedMs;
  }

  /** Counts the outages that have begun. */
  outages(): number {
    this.connectedMs();
    return this.begun;
  }

  async survey(group: Group): Promise<{ readonly members: Survey[]; readonly idleMs: number }> {
    const { instance, isAlone, isGone, isRemoved, liveness, local } = this.deps;
    const { name, lease, volumes } = group;
    const author = await this.writer.authorOf(name, lease);
    const disks = await Promise.all(volumes.map(async (volume) => ({ volume, disk: await local(volume) })));
    const last = lastHolderOf(lease) ?? this.node;
    const common = {
      node: this.node,
      isLastGone: isGone(last),
      isLastRemoved: isRemoved(last),
      isOtherInstance: author !== 'self',
      connectedMs: this.connectedMs(),
      bootingMs: liveness?.bootingMs(last) ?? 0,
    };
    const members = disks.map(({ volume, disk }) => ({
      volume,
      lease: leaseIn(group, volume),
      local: { ...disk, ...common },
    }));
    if (!lease) return { members, idleMs: 0 };
    // The disk's other user may keep a quiet Lease without changing it. The clone of an only peer has its own store.
    const isDown = author === 'earlier-boot' && (!isQuiet(lease) || isAlone?.() === true);
    return { members, idleMs: Math.max(this.idleMs(name, lease), isDown ? instance.uptimeMs() : 0) };
  }

  /** See {@link idleMsOf}. */
  idleMs(volume: string, lease: Lease): number {
    const seenMs = this.see(volume, lease);
    return idleMsOf(lease, this.deps.clock.monotonicMs() - seenMs);
  }

  /** When this version of the Lease was first seen here. */
  see(volume: string, { metadata: { resourceVersion = '' } }: Lease): number {
    const known = this.seen.get(volume);
    if (known && BigInt(known.revision || 0) >= BigInt(resourceVersion || 0)) return known.atMs;
    const atMs = this.deps.clock.monotonicMs();
    this.seen.set(volume, { revision: resourceVersion, atMs });
    return atMs;
  }

  forget(volume: string): void {
    this.seen.delete(volume);
  }
}
