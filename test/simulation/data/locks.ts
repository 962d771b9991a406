/**
 * Other people's leader election: one candidate on each machine competes for a lock in the annotations of a ConfigMap or an
 * Endpoints object, through its own peer. Nothing in the lock is specific to skein.
 */
import { ApiError, isNotFound } from '../../../src/api/errors.js';
import type { KubeObject } from '../../../src/api/object.js';
import { CONFIGMAPS, ENDPOINTS, type ResourceRef } from '../../../src/api/resource.js';
import { rfc3339 } from '../../../src/base/clock.js';
import type { Client } from '../../../src/client/client.js';
import type { WholeCluster } from '../../simulator/sim-agent.js';
import type { SimPeer } from '../../simulator/sim-cluster.js';

/** The others take the lock when they have seen it unchanged for this long. */
const TTL_MS = 8_000;
/** The holder acts as the leader for this long after it sent a renewal that succeeded. */
const DEADLINE_MS = 6_000;
const RETRY_MS = 3_000;
const NAMESPACE = 'default';
const NAME = 'app-leader';
const CLIENT_GO = 'control-plane.alpha.kubernetes.io/leader';

type Annotations = Readonly<Record<string, string>>;

export interface LockStyle {
  readonly resource: ResourceRef;
  readonly write: (holder: string, time: string) => Annotations;
  readonly holderOf: (annotations: Annotations) => string | undefined;
}

const patroni: Omit<LockStyle, 'resource'> = {
  write: (leader, time) => ({ leader, acquireTime: time, renewTime: time, ttl: `${TTL_MS / 1000}`, transitions: '0' }),
  holderOf: (annotations) => annotations['leader'],
};

const clientGo: Omit<LockStyle, 'resource'> = {
  write: (holderIdentity, time) => ({
    [CLIENT_GO]: JSON.stringify({
      holderIdentity,
      leaseDurationSeconds: TTL_MS / 1000,
      acquireTime: time,
      renewTime: time,
    }),
  }),
  holderOf: (annotations) => (JSON.parse(annotations[CLIENT_GO] ?? '{}') as { holderIdentity?: string }).holderIdentity,
};

export const LOCK_STYLES: readonly LockStyle[] = [
  { ...patroni, resource: CONFIGMAPS },
  { ...clientGo, resource: CONFIGMAPS },
  { ...patroni, resource: ENDPOINTS },
  { ...clientGo, resource: ENDPOINTS },
];

interface Candidate {
  readonly peer: SimPeer;
  seen: string;
  seenAtMs: number;
  leadsUntilMs: number;
}

export class LockCandidates {
  /** How often the lock went to another holder. */
  takeovers = 0;
  private readonly candidates: readonly Candidate[];
  private lastHolder: Candidate | undefined;

  constructor(
    private readonly cluster: WholeCluster,
    private readonly style: LockStyle,
    private readonly onProblem: (text: string) => void,
  ) {
    this.candidates = cluster.sim.peers
      .filter(({ isWitness }) => !isWitness)
      .map((peer) => ({ peer, seen: '', seenAtMs: 0, leadsUntilMs: 0 }));
    for (const [i, candidate] of this.candidates.entries())
      this.compete(candidate, i * 100).catch((error: unknown) => onProblem(`a candidate failed: ${String(error)}`));
  }

  private async compete(candidate: Candidate, delayMs: number): Promise<void> {
    const { clock } = this.cluster.sim;
    const { peer } = candidate;
    await clock.sleep(delayMs);
    for (;;) {
      try {
        if (peer.life) await Promise.race([this.attempt(candidate, this.cluster.clientOf(peer)), peer.life.gone]);
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
      }
      await clock.sleep(RETRY_MS);
    }
  }

  private async attempt(candidate: Candidate, client: Client): Promise<void> {
    const { clock } = this.cluster.sim;
    const { resource, write, holderOf } = this.style;
    const { id } = candidate.peer;
    const sentMs = clock.monotonicMs();
    const present = await client.get(resource, NAMESPACE, NAME).catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
      return undefined;
    });
    const annotations = present?.metadata.annotations ?? {};
    const seen = JSON.stringify(annotations);
    if (seen !== candidate.seen) Object.assign(candidate, { seen, seenAtMs: clock.monotonicMs() });
    if (present && holderOf(annotations) !== id && clock.monotonicMs() - candidate.seenAtMs < TTL_MS) return;
    const own = { name: NAME, namespace: NAMESPACE, annotations: write(id, rfc3339(clock.nowMs())) };
    if (present) await client.update(resource, { ...present, metadata: { ...present.metadata, ...own } });
    else await client.create<KubeObject>(resource, { metadata: own });
    this.lead(candidate, sentMs + DEADLINE_MS);
  }

  private lead(candidate: Candidate, untilMs: number): void {
    const nowMs = this.cluster.sim.clock.monotonicMs();
    if (untilMs <= nowMs) return;
    candidate.leadsUntilMs = untilMs;
    if (this.lastHolder && this.lastHolder !== candidate) this.takeovers++;
    this.lastHolder = candidate;
    const holders = this.candidates.filter(({ leadsUntilMs }) => leadsUntilMs > nowMs);
    if (holders.length > 1) this.onProblem(`lock: two holders, ${holders.map(({ peer }) => peer.id).join(' and ')}`);
  }
}
