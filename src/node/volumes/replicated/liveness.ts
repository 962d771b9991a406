/**
 * Whether this node and others live, apart from who owns which volume.
 *
 * A holder proves that it lives by a read: one consistent list of the Leases, made in a majority, serves all its
 * volumes and writes to no disk. A Lease that is kept this way is marked as quiet. Another node must first write a
 * challenge into it, and every later read shows that challenge, so the holder's right to write ends 8 s after it at the
 * latest.
 */
import { waitAtMost } from '../../../base/at-most.js';
import { withTimeout, type Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { isReady } from '../../../api/readiness.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { Informer } from '../../../client/informer.js';
import { isAwayFor } from './copy-plan.js';
import { LEASE_NAMESPACE, leaseNameOf } from './lease-plan.js';

export interface MajorityView {
  /** It changes with the sequencer and with the members. */
  readonly id: string;
  /** The names of the peers in it. */
  readonly members: readonly string[];
  /** The sequencer answers a read only after a quorum has confirmed that it still is the sequencer. */
  readonly confirmsReads: boolean;
}

export interface LivenessDeps {
  readonly client: Pick<Client, 'list'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly nodes: Pick<Informer<Node>, 'get' | 'list' | 'hasSynced'>;
  /** Undefined without a majority, and on a worker. */
  readonly majorityView?: () => MajorityView | undefined;
  /** Resolves if the node's release knows quiet Leases. */
  readonly askProtocol: (node: string, signal: AbortSignal) => Promise<unknown>;
}

interface Proof {
  readonly askedMs: number;
  readonly leases: Promise<ReadonlyMap<string, Lease> | undefined>;
}

/** The volumes of a node share a proof of up to this age. */
const SHARED_MS = 1_000;
/** After this long, the holder renews by a write instead. */
const PROOF_MS = 1_500;
/** A node may have been rolled back to an earlier release since it was asked. */
const ASK_AGAIN_MS = 60_000;
const ASK_MS = 5_000;
/** After a power failure of all machines, the writer's disk has commits that no copy has. It gets this long to boot. */
export const COLD_START_MS = 3 * 60_000;
/** A node that has booted gets this long to open its pool and take its Leases back. */
const TAKE_BACK_MS = 45_000;
/** A node that has not been ready for this long was lost before this one went down. */
const LONG_GONE_MS = 10 * 60_000;

export class Liveness {
  private proof: Proof | undefined;
  private readonly protocols = new Map<string, { isKnown: boolean; askAtMs: number }>();
  /** The nodes that may have gone down together with this one. The wait for them begins with the first majority. */
  private awaited: Map<string, { untilMs: number | undefined; wasDown: boolean }> | undefined;

  constructor(
    private readonly deps: LivenessDeps,
    private readonly node: string,
  ) {}

  /**
   * Whether the Lease of a volume with these homes may be quiet. Nodes of earlier releases could not take it over, and
   * the earliest ones do not confirm reads.
   */
  mayBeQuiet(homes: readonly string[]): boolean {
    const view = this.deps.majorityView?.();
    // An election is no reason to change a Lease, but the proof then fails and a write follows.
    if (!view?.confirmsReads) return false;
    // A witness has no Node, and takes no calls.
    const others = [...homes, ...view.members].filter((one) => one !== this.node && this.deps.nodes.get('', one));
    return others.map((one) => this.knowsProtocol(one)).every(Boolean);
  }

  /**
   * Reads the volume's Lease so that the result has every change that was committed before `askedMs`, which is not
   * before `sinceMs`. Undefined if that is not possible now. Never rejects.
   */
  async prove(volume: string, sinceMs: number): Promise<{ askedMs: number; lease: Lease | undefined } | undefined> {
    const nowMs = this.deps.clock.monotonicMs();
    if (!this.proof || this.proof.askedMs < Math.max(sinceMs, nowMs - SHARED_MS))
      this.proof = { askedMs: nowMs, leases: this.readAll() };
    const { askedMs, leases } = this.proof;
    const read = await leases;
    return read && { askedMs, lease: read.get(leaseNameOf(volume)) };
  }

  /** Must be called periodically. */
  look(): void {
    const { clock, majorityView, nodes } = this.deps;
    if (!this.awaited && nodes.hasSynced) {
      const recent = nodes.list().filter((one) => !isAwayFor(one, LONG_GONE_MS, clock.nowMs()));
      this.awaited = new Map(recent.map(({ metadata }) => [metadata.name, { untilMs: undefined, wasDown: false }]));
    }
    const view = this.awaited?.size ? majorityView?.() : undefined;
    if (!view) return;
    const nowMs = clock.monotonicMs();
    for (const [node, state] of this.awaited ?? []) {
      state.untilMs ??= nowMs + COLD_START_MS;
      state.wasDown ||= !isReady(nodes.get('', node));
      if (view.members.includes(node)) this.heard(node);
      if (nowMs >= state.untilMs) this.awaited?.delete(node);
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

  private async readAll(): Promise<ReadonlyMap<string, Lease> | undefined> {
    const { client, clock, log, majorityView } = this.deps;
    const before = majorityView?.();
    if (!before?.confirmsReads) return undefined;
    let leases: ReadonlyMap<string, Lease> | undefined;
    const read = async () => {
      const { items } = await client.list(LEASES, { namespace: LEASE_NAMESPACE });
      // A minority answers reads too.
      if (majorityView?.()?.id === before.id) leases = new Map(items.map((one) => [one.metadata.name, one]));
    };
    await waitAtMost(clock, PROOF_MS, read()).catch((error: unknown) =>
      log.debug('failed to read the volume leases', { error: errorText(error) }),
    );
    return leases;
  }

  /** The last answer. A node that is down keeps it. */
  private knowsProtocol(node: string): boolean {
    const { askProtocol, clock, log, nodes } = this.deps;
    const state = this.protocols.get(node) ?? { isKnown: false, askAtMs: -Infinity };
    // It may come back with another release.
    if (!isReady(nodes.get('', node))) state.askAtMs = -Infinity;
    if (clock.monotonicMs() < state.askAtMs || !isReady(nodes.get('', node))) return state.isKnown;
    for (const name of this.protocols.keys()) if (!nodes.get('', name)) this.protocols.delete(name);
    this.protocols.set(node, state);
    state.askAtMs = clock.monotonicMs() + ASK_AGAIN_MS;
    withTimeout(clock, ASK_MS, (signal) => askProtocol(node, signal)).then(
      () => (state.isKnown = true),
      (error: unknown) => {
        log.debug('a node does not answer for quiet volume leases', { node, error: errorText(error) });
        Object.assign(state, { isKnown: false, askAtMs: clock.monotonicMs() + 2 * ASK_MS });
      },
    );
    return state.isKnown;
  }
}
