/** Says on a claim what a failover would lose, and what the last one left behind. It writes only what has changed. */
import { rfc3339, type Clock } from '../../base/clock.js';
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import { LEASES, PERSISTENTVOLUMECLAIMS } from '../../api/resource.js';
import { COPIED, COPY_TOO_SLOW, FAILED_OVER, nodesOfVolume, POD_CANNOT_FOLLOW } from '../../api/storage/claims.js';
import type { CopyState } from '../../api/storage/current-copies.js';
import { FAIL_OVER, WRITER_NOT_READY } from '../../api/storage/failovers.js';
import { reportsOf } from '../../api/storage/holder-reports.js';
import { IN_SYNC_CONDITION, successorOf } from '../../api/storage/journal.js';
import { acceptedCopiesOf, LEFT_BEHIND, mayLackWrites, writesSince } from '../../api/storage/lease-notes.js';
import { maxLagSecondsOf, maxLossSecondsOf } from '../../api/storage/max-loss.js';
import { acceptancePatch, failoverCommand } from '../../api/storage/pending-failovers.js';
import type { Lease } from '../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Lister } from '../../client/informer.js';
import { settingsOf } from './copy-homes.js';
import { durationText, paceOf, shownSeconds, type Lag } from './lag.js';
import { isUnfenced, LEASE_NAMESPACE, renewedAtOf, silentSinceOf, VOLUME_FENCE_MS } from './lease-plan.js';
import type { VolumePods } from './volume-pods.js';

export interface ClaimConditionsDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly events: EventRecorder;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly claims: Pick<Lister<PersistentVolumeClaim>, 'get'>;
  readonly users: Pick<VolumePods, 'obstacle' | 'arePinnedTo'>;
}

export interface Statement {
  readonly status: 'True' | 'False';
  readonly reason: string;
  readonly message: string;
  readonly lastProbeTime?: string;
}

/** A writer that has renewed its Lease since then speaks for itself, whether its node is ready or not. */
const SILENT_MS = 8_000;
/** A copy that is in sync has taken over by then, unless its log is damaged. */
const REPLAY_MS = 60_000;

export class ClaimConditions {
  constructor(
    private readonly deps: ClaimConditionsDeps,
    private readonly node: string,
  ) {}

  /** For the writer. */
  async tellLag(known: Stored<PersistentVolume>, lag: Lag, mayFailOver: boolean): Promise<void> {
    const { nodes, users, volumes } = this.deps;
    const volume = volumes.get('', known.metadata.name) ?? known;
    const { syncMs, copies } = settingsOf(volume);
    const reports = reportsOf(volume);
    const others = nodesOfVolume(volume).filter((home) => home !== this.node);
    const sound = others.filter((home) => !reports.get(home)?.fault);
    const { behindMs } = lag;
    const receivers = lag.receivers.filter((node) => isReady(nodes.get('', node)) && !reports.get(node)?.fault);
    const pace = paceOf({ ...lag, receivers }, syncMs, maxLagSecondsOf(volume, this.deps.claims) * 1000);
    if (copies > 0 && pace === 'slow') return this.tellTooSlow(volume, behindMs, receivers);
    const follows = behindMs !== undefined && pace === 'follows';
    // The first copy is about to be listed.
    if (copies === 0 || (follows && others.length === 0)) return;
    if (!follows || sound.length === 0) {
      const message = `written on node ${this.node}, no other machine has an up-to-date copy`;
      return this.set(volume, COPIED, { status: 'False', reason: 'NoCopyFollows', message });
    }
    const before = this.claimOf(volume)?.status?.conditions?.find(({ type }) => type === COPIED);
    const shown = /at most (\d+) s behind/.exec(before?.message ?? '')?.[1];
    const behind = durationText(shownSeconds(behindMs, shown === undefined ? undefined : Number(shown)));
    const obstacles = sound.flatMap((home) => nodes.get('', home) ?? []).map((home) => users.obstacle(volume, home));
    const canFollow = obstacles.includes(undefined);
    const why = obstacles.length > 0 ? `: ${obstacles.join('; ')}` : '';
    const cutOff = mayFailOver ? ` (${VOLUME_FENCE_MS / 1000} s more if ${this.node} is cut off)` : '';
    const message = `written on node ${this.node}, copied to ${sound.join(', ')}, at most ${behind} behind${canFollow ? cutOff : `, but its pod may not run there${why}`}`;
    const self = nodes.get('', this.node);
    // Whoever names the node expects no failover, only a copy.
    if (canFollow || (self && users.arePinnedTo(volume, self)))
      return this.set(volume, COPIED, { status: 'True', reason: 'CopyFollows', message });
    return this.set(volume, COPIED, { status: 'False', reason: POD_CANNOT_FOLLOW, message });
  }

  /** For the writer. Undefined: the volume asks for no journal. */
  async tellSync(volume: PersistentVolume, statement: Statement | undefined): Promise<void> {
    if (statement) return this.set(volume, IN_SYNC_CONDITION, statement);
    const claim = this.claimOf(volume);
    const conditions = claim?.status?.conditions?.filter(({ type }) => type !== IN_SYNC_CONDITION) ?? [];
    if (!claim || conditions.length === (claim.status?.conditions?.length ?? 0)) return;
    await this.deps.client.updateStatus(PERSISTENTVOLUMECLAIMS, { ...claim, status: { ...claim.status, conditions } });
  }

  private tellTooSlow(volume: PersistentVolume, behindMs: number | undefined, to: readonly string[]): Promise<void> {
    const state =
      behindMs === undefined
        ? `its copy is still on the way to ${to.join(', ')}`
        : `its copy on ${to.join(', ')} is up to ${durationText(shownSeconds(behindMs))} behind`;
    const message = `written on node ${this.node}, and ${state}`;
    return this.set(volume, COPIED, { status: 'False', reason: COPY_TOO_SLOW, message });
  }

  /**
   * For every holder. The first ready copy speaks for a writer that cannot take back what it said, and passes on a
   * user's {@link FAIL_OVER}.
   */
  async tellLosses(
    volume: PersistentVolume,
    lease: Lease,
    { writer, isHeld, copiedAtMs, isIdle, current }: CopyState,
  ): Promise<void> {
    const { client, clock, nodes } = this.deps;
    const left = lease.metadata.annotations?.[LEFT_BEHIND];
    if (writer === this.node && left)
      return this.set(volume, FAILED_OVER, { status: 'True', reason: 'WritesLeftBehind', message: left });
    const ready = nodesOfVolume(volume).filter((home) => isReady(nodes.get('', home)));
    // Nobody challenges an unfenced Lease.
    const silentMs = ready.includes(successorOf(lease)) ? REPLAY_MS : SILENT_MS;
    const isSilent = isUnfenced(lease) || clock.nowMs() - silentSinceOf(lease) >= silentMs;
    if (!isHeld || ready.includes(writer) || ready[0] !== this.node || !isSilent) return;
    const message = `node ${writer} is not ready, and the copy on ${this.node} lacks ${writesSince(writer, copiedAtMs.get(this.node), isIdle)}`;
    const waits = !isUnfenced(lease) && mayLackWrites(lease) && maxLossSecondsOf(volume, this.deps.claims) === 0;
    const advice = waits ? `. Its pods wait for that node, or for \`${failoverCommand(volume)}\`` : '';
    const statement = { status: 'False', reason: WRITER_NOT_READY, message: message + advice } as const;
    if (isUnfenced(lease) || Number.isNaN(renewedAtOf(lease))) return this.set(volume, COPIED, statement);
    const lastProbeTime = rfc3339(renewedAtOf(lease));
    await this.set(volume, COPIED, { ...statement, lastProbeTime });
    const isAsked = this.claimOf(volume)?.metadata.annotations?.[FAIL_OVER] === lastProbeTime;
    if (!isAsked || acceptedCopiesOf(lease).length > 0) return;
    // No copy that is older than the one that was named.
    const copies = current.length === 0 || current.includes(this.node) ? [this.node] : current;
    await client.patch(LEASES, LEASE_NAMESPACE, lease.metadata.name ?? '', 'merge', acceptancePatch(lease, copies));
  }

  private claimOf({ spec }: PersistentVolume): PersistentVolumeClaim | undefined {
    const { namespace = '', name = '', uid } = spec?.claimRef ?? {};
    const claim = this.deps.claims.get(namespace, name);
    return claim?.metadata.uid === uid ? claim : undefined;
  }

  private async set(volume: PersistentVolume, type: string, statement: Statement): Promise<void> {
    const { status, reason, message, lastProbeTime } = statement;
    const { client, clock, events } = this.deps;
    const claim = this.claimOf(volume);
    const conditions = claim?.status?.conditions ?? [];
    const before = conditions.find((one) => one.type === type);
    const isProbed = lastProbeTime === undefined || before?.lastProbeTime === lastProbeTime;
    if (!claim || (before?.status === status && before.message === message && isProbed)) return;
    const isSame = type === COPIED && before?.status === status;
    const lastTransitionTime = (isSame && before.lastTransitionTime) || rfc3339(clock.nowMs());
    const others = conditions.filter((one) => one !== before);
    await client.updateStatus(PERSISTENTVOLUMECLAIMS, {
      ...claim,
      status: { ...claim.status, conditions: [...others, { type, ...statement, lastTransitionTime }] },
    });
    const becameSlow = reason === COPY_TOO_SLOW && before?.reason !== reason;
    if (status === (before?.status ?? 'True') && !becameSlow) return;
    const object = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...claim };
    events.event(object, status === 'True' ? 'Normal' : 'Warning', reason, message);
  }
}
