/**
 * Whether this node and others live, apart from who owns which volume.
 *
 * A holder proves that it lives by a read: one consistent list of the Leases, made in a majority, serves all its
 * volumes and writes to no disk. A Lease that is kept this way is marked as quiet. Another node must first write a
 * challenge into it, and every later read shows that challenge, so the holder's right to write ends 8 s after it at the
 * latest.
 */
import { waitAtMost } from '../../base/at-most.js';
import { withTimeout } from '../../base/timeout.js';
import { errorText } from '../../base/log.js';
import { isReady } from '../../api/readiness.js';
import { LEASES } from '../../api/resource.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node } from '../../api/types/core-v1.js';
import { isWorkerNode } from '../../api/workers/nodes.js';
import type { Client } from '../../client/client.js';
import type { Informer } from '../../client/informer.js';
import { isAwayFor } from './copy-plan.js';
import { LEASE_NAMESPACE, needsChallenge, volumeOfLease } from './lease-plan.js';
import { Refused, type CopyTransport } from './transfer.js';
import { PROOF_MS, WorkerProofs, type Versions, type WorkerProofsDeps } from './worker-proofs.js';

export interface MajorityView {
  /** It changes with the sequencer and with the members. */
  readonly id: string;
  /** The names of the peers in it. */
  readonly members: readonly string[];
  /** The sequencer answers a read only after a quorum has confirmed that it still is the sequencer. */
  readonly confirmsReads: boolean;
}

export interface LivenessDeps extends WorkerProofsDeps {
  readonly client: Pick<Client, 'list'>;
  readonly nodes: Pick<Informer<Node>, 'get' | 'list' | 'hasSynced'>;
  /** Undefined without a majority, and on a worker. */
  readonly majorityView?: () => MajorityView | undefined;
  readonly transport: Pick<CopyTransport, 'askProof' | 'askHealth'>;
}

interface Proof {
  readonly askedMs: number;
  readonly versions: Promise<Versions | undefined>;
}

interface Awaited {
  /** The wait begins with a peer's first majority, and when a worker has got the Nodes. */
  untilMs?: number;
  wasDown?: boolean;
  askAtMs?: number;
}

/** A store that was restored from a backup can reuse a `resourceVersion`. */
const versionOf = (lease: Lease) =>
  [lease.metadata.resourceVersion, lease.spec?.renewTime, needsChallenge(lease)].join();

/** The volumes of a node share a proof of up to this age. */
const SHARED_MS = 1_000;
/**
 * The peer that has read for a worker challenges it during this part of its silence. The wait for its Leases is then
 * over by the time that its Node is not ready. A worker that has only turned to another peer answers once.
 */
const SILENT_FROM_MS = 10_000;
const SILENT_UNTIL_MS = 20_000;
const MAX_READS_PER_WORKER = 4;
const ASK_MS = 5_000;
/** After a power failure of all machines, the writer's disk has commits that no copy has. It gets this long to boot. */
export const COLD_START_MS = 3 * 60_000;
/** A node that has booted gets this long to open its pool and take its Leases back. */
const TAKE_BACK_MS = 45_000;
/** A node that has not been ready for this long was lost before this one went down. */
const LONG_GONE_MS = 10 * 60_000;

export class Liveness {
  private proof: Proof | undefined;
  private readonly asWorker: WorkerProofs;
  /** By worker, when this peer last read for it. */
  private readonly servedMs = new Map<string, number>();
  private readonly reads = new Set<{ readonly worker: string }>();
  /** The nodes that may have gone down together with this one. */
  private awaited: Map<string, Awaited> | undefined;

  constructor(
    private readonly deps: LivenessDeps,
    private readonly node: string,
  ) {
    this.asWorker = new WorkerProofs(deps);
  }

  /** Whether the Lease of a volume may be quiet, because its proofs are likely to succeed. */
  mayBeQuiet(volume: string): boolean {
    if (this.isWorker(this.node)) return this.asWorker.mayBeQuiet(volume);
    // An election is no reason to change a Lease, but the proof then fails and a write follows.
    return this.deps.majorityView?.()?.confirmsReads === true;
  }

  /**
   * Resolves with a time, not before `sinceMs`, up to which no change of this Lease was committed. Undefined if that
   * cannot be shown now. Never rejects.
   */
  async prove(volume: string, lease: Lease, sinceMs: number): Promise<number | undefined> {
    const nowMs = this.deps.clock.monotonicMs();
    if (!this.proof || this.proof.askedMs < Math.max(sinceMs, nowMs - SHARED_MS)) {
      const versions = this.isWorker(this.node) ? this.asWorker.read(volume) : this.readHeldBy(this.node);
      this.proof = { askedMs: nowMs, versions: waitAtMost(this.deps.clock, PROOF_MS, versions) };
    }
    const { askedMs, versions } = this.proof;
    return (await versions)?.get(volume) === versionOf(lease) ? askedMs : undefined;
  }

  /** Answers `volumes.prove`. No read is shared, because it must begin after the worker has asked. */
  async readFor(worker: string | undefined): Promise<{ volume: string; version: string }[]> {
    if (worker === undefined) throw new Refused('only a worker asks for a proof');
    if ([...this.reads].filter((one) => one.worker === worker).length >= MAX_READS_PER_WORKER)
      throw new Refused(`${worker} is waiting for ${MAX_READS_PER_WORKER} proofs already`);
    const read = { worker };
    this.reads.add(read);
    const versions = await this.readHeldBy(worker).finally(() => this.reads.delete(read));
    if (!versions) throw new Refused(`node ${this.node} cannot read in a majority`);
    this.servedMs.set(worker, this.deps.clock.monotonicMs());
    return [...versions].map(([volume, version]) => ({ volume, version }));
  }

  /** Whether a worker has just stopped asking this peer for proofs. */
  hasFallenSilent(worker: string): boolean {
    return this.deps.clock.monotonicMs() - (this.servedMs.get(worker) ?? Infinity) >= SILENT_FROM_MS;
  }

  /** Asks the holder whether it is up, because a worker is in no view and a quiet Lease has no renewals. */
  lookFor(holder: string): void {
    const { clock, log, transport } = this.deps;
    const state = this.awaited?.get(holder);
    if (state?.untilMs === undefined || clock.monotonicMs() < (state.askAtMs ?? -Infinity)) return;
    if (holder === this.node || !(this.isWorker(holder) || this.isWorker(this.node))) return;
    state.askAtMs = clock.monotonicMs() + ASK_MS;
    withTimeout(clock, ASK_MS, (signal) => transport.askHealth(holder, signal)).then(
      () => this.heard(holder),
      (error: unknown) => log.debug('the holder of a volume does not answer', { holder, error: errorText(error) }),
    );
  }

  /** Must be called periodically. */
  look(): void {
    const { clock, majorityView, nodes } = this.deps;
    for (const [worker, atMs] of this.servedMs)
      if (clock.monotonicMs() - atMs >= SILENT_UNTIL_MS) this.servedMs.delete(worker);
    if (!this.awaited && nodes.hasSynced) {
      const recent = nodes.list().filter((one) => !isAwayFor(one, LONG_GONE_MS, clock.nowMs()));
      this.awaited = new Map(recent.map(({ metadata }) => [metadata.name, {}]));
    }
    if (!this.awaited?.size) return;
    const view = majorityView?.();
    if (!view && !this.isWorker(this.node)) return;
    const nowMs = clock.monotonicMs();
    for (const [node, state] of this.awaited) {
      state.untilMs ??= nowMs + COLD_START_MS;
      state.wasDown ||= !isReady(nodes.get('', node));
      if (view?.members.includes(node)) this.heard(node);
      if (nowMs >= state.untilMs) this.awaited.delete(node);
    }
  }

  /** A worker is in no view, but its renewals show that it lives. */
  heard(node: string): void {
    const state = this.awaited?.get(node);
    if (state?.untilMs === undefined) return;
    state.untilMs = Math.min(state.untilMs, this.deps.clock.monotonicMs() + (state.wasDown ? TAKE_BACK_MS : 0));
  }

  /** How much longer to wait for a node that went down together with this one. */
  bootingMs(node: string): number {
    this.look();
    return Math.max(0, (this.awaited?.get(node)?.untilMs ?? -Infinity) - this.deps.clock.monotonicMs());
  }

  private isWorker(node: string): boolean {
    return isWorkerNode(this.deps.nodes.get('', node));
  }

  private async readHeldBy(holder: string): Promise<Versions | undefined> {
    const { client, log, majorityView } = this.deps;
    const before = majorityView?.();
    if (!before?.confirmsReads) return undefined;
    const list = await client
      .list(LEASES, { namespace: LEASE_NAMESPACE })
      .catch((error: unknown) => log.debug('failed to read the volume leases', { error: errorText(error) }));
    // A minority answers reads too.
    if (!list || majorityView?.()?.id !== before.id) return undefined;
    const versions = new Map<string, string>();
    for (const lease of list.items) {
      const volume = volumeOfLease(lease.metadata.name);
      if (volume !== undefined && lease.spec?.holderIdentity === holder) versions.set(volume, versionOf(lease));
    }
    return versions;
  }
}
