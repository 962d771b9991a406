/** Gathers what the acquisition of a Lease depends on: this disk, the last holder, and how long it has been silent. */
import { groupOf } from '../../../api/storage/lease-notes.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Informer } from '../../../client/informer.js';
import type { Survey } from './groups.js';
import type { HeldLeaseDeps } from './held-lease.js';
import { idleMsOf, isQuiet, lastHolderOf, LEASE_NAMESPACE, leaseNameOf, type Local } from './lease-plan.js';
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
  readonly liveness?: Pick<Liveness, 'bootingMs' | 'heard' | 'look' | 'prove'>;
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
    private readonly writer: Pick<LeaseWriter, 'read' | 'authorOf'>,
    private readonly node: string,
  ) {}

  /** Samples the majority, and returns {@link Local.connectedMs}. A pause of this agent counts as an outage. */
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

  async surveyGroup(lease: Lease | undefined): Promise<Survey[]> {
    if (groupOf(lease).length > 0) await this.deps.leases.synced;
    // A worker may read only the Leases that its cache has.
    const known = groupOf(lease).filter((other) => this.deps.leases.get(LEASE_NAMESPACE, leaseNameOf(other)));
    return Promise.all(known.map(async (other) => this.survey(other, await this.writer.read(other), false)));
  }

  async survey(volume: string, lease: Lease | undefined, hasAskedCopies: boolean): Promise<Survey> {
    const { instance, isAlone, isGone, isRemoved, liveness } = this.deps;
    const author = await this.writer.authorOf(volume, lease);
    const last = lastHolderOf(lease) ?? this.node;
    const local: Local = {
      ...(await this.deps.local(volume)),
      node: this.node,
      isLastGone: isGone(last),
      isLastRemoved: isRemoved(last),
      isOtherInstance: author !== 'self',
      hasAskedCopies,
      connectedMs: this.connectedMs(),
      bootingMs: liveness?.bootingMs(last) ?? 0,
    };
    if (!lease) return { volume, lease, local, idleMs: 0 };
    // The disk's other user may keep a quiet Lease without changing it. The clone of an only peer has its own store.
    const isDown = author === 'earlier-boot' && (!isQuiet(lease) || isAlone?.() === true);
    return { volume, lease, local, idleMs: Math.max(this.idleMs(volume, lease), isDown ? instance.uptimeMs() : 0) };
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
