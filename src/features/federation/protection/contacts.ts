/**
 * What one protection hears from the other cluster and the registers, and its renewals of the lease. Each site has a
 * loop of its own, so that one that does not answer delays no other.
 */
import { errorText } from '../../../base/log.js';
import { SITE_RENEW_MS, SITE_FENCE_MS } from '../../../api/federation/fencing.js';
import { roleOf, type MoveRequest } from '../../../api/federation/protection.js';
import { CALL_TIMEOUT_MS, callRegister } from '../lease/lease-calls.js';
import { LeaseKeeper, type Site } from '../lease/lease-keeper.js';
import type { PermitIssuer } from '../lease/permit-issuer.js';
import { UNLIMITED } from '../lease/permit-messages.js';
import { leaseRegisters, registerKey } from '../lease/register-store.js';
import { areArmed, type Operation, type Outcome } from '../lease/register.js';
import type { Context } from './context.js';
import { parseReport, REPORT_METHOD, type Report } from './messages.js';
import { everyTick, Pace, TICK_MS } from './repeat.js';
import { confirmedState } from './state.js';

export const REPORT_MS = 5_000;
const WATCH_MS = 2_000;
const FAILURES_OF_SILENCE = 3;
/** How long a request keeps both clusters attentive. */
const EAGER_MS = 15_000;
/** A cluster that has just started needs a moment to connect, and may have been replaced meanwhile. */
const FIRST_ATTEMPTS = 15;

export class Contacts {
  readonly keeper: LeaseKeeper;
  /** The other cluster's newest report. */
  report: Report | undefined;
  /** Whether the last attempt brought that report, from a majority. */
  isCurrent = false;
  /** The last attempt found no such protection there, for this reason. */
  absent: string | undefined;
  /** Counts the attempts. */
  attempts = 0;
  /** This cluster's request, set only after the next attempt to contact the other cluster. */
  request: MoveRequest | undefined;
  /** The last request of either cluster, and when it was first seen. */
  private asked: string | undefined;
  private askedMs = -Infinity;
  private failuresInARow = 0;
  private failure: string | undefined;
  private unenforcing: readonly string[] | undefined;
  /** The epoch in which the standby has answered this controller as a standby. */
  private confirmedEpoch = 0;

  constructor(
    private readonly context: Context,
    private readonly issuer: PermitIssuer,
  ) {
    this.keeper = new LeaseKeeper(context.environment.clock, (site, operation) => this.call(site, operation));
  }

  async run(signal: AbortSignal): Promise<void> {
    const { environment, state } = this.context;
    const paced = (step: string, intervalMs: () => number, work: () => Promise<void>) => {
      const pace = new Pace(environment.clock);
      return everyTick(this.context, step, signal, () => (pace.isDue(intervalMs()) ? work() : Promise.resolve()));
    };
    const sites: readonly Site[] = state.witnessId === undefined ? [] : ['third', 'peer', 'own'];
    await Promise.all([
      paced(
        'report',
        () => (this.isSteady() ? REPORT_MS : TICK_MS),
        () => this.hear(),
      ),
      ...sites.map((site) =>
        paced(
          `lease at the ${site} site`,
          () => this.intervalAt(site),
          () => this.visit(site),
        ),
      ),
    ]);
  }

  /**
   * See `Facts.silentMs`. An agent that was frozen has heard nothing either, so silence counts only once requests have
   * failed too.
   */
  silentMs(): number | undefined {
    const { link, namespace } = this.context;
    if (!link?.accepted.includes(namespace)) return undefined;
    return this.failuresInARow < FAILURES_OF_SILENCE ? 0 : link.silentMs();
  }

  /** Milliseconds for which pods may run, `UNLIMITED`, or undefined. See `Grant`. */
  permit(isHeld: boolean): number | undefined {
    const { phase, epoch, forced, witnessId } = this.context.state;
    if (phase !== 'Starting' && phase !== 'Active' && phase !== 'Stopping') return undefined;
    if (witnessId !== undefined) return forced ? SITE_FENCE_MS : this.keeper.leftMs(epoch) || undefined;
    if (isHeld) this.confirmedEpoch = epoch;
    return forced || this.confirmedEpoch === epoch ? UNLIMITED : undefined;
  }

  /** Whether another site has accepted this cluster as the home of its epoch, in a way that lets pods run. */
  isConfirmed(sites?: readonly Site[]): boolean {
    const { epoch, witnessId } = this.context.state;
    if (witnessId !== undefined) return this.keeper.leftMs(epoch, sites) > 0;
    return this.isCurrent && this.report?.epoch === epoch && roleOf(this.report.phase) === 'Standby';
  }

  /** Returns the reasons why a failover is unreliable, beyond those in the standby's readiness. */
  troubles(): string[] {
    const { environment, state, link, namespace, protection } = this.context;
    const { peer } = protection.spec;
    if (!link) return [`the link ${peer} was removed`];
    const isHome = roleOf(state.phase) === 'Home';
    const third = this.keeper.failureAt('third');
    const isShared = link.accepted.includes(namespace) && link.offered.includes(namespace);
    const at = (site: Site) => this.keeper.watched(site)?.register;
    const isArmed = isHome
      ? this.unenforcing?.length === 0 && areArmed([at('third'), at('peer')], environment.links.clusterId, state.epoch)
      : areArmed([at('third'), at('own')], state.peerId, state.epoch);
    const [node] = (isHome && this.unenforcing) || [];
    const lines = [
      !isShared && `the namespace is not shared: run "skein link share ${peer} ${namespace}"`,
      this.absent ?? (!this.isCurrent && `cluster ${peer} ${this.failure ?? 'has not answered yet'}`),
      third !== undefined && `the third site fails: ${third}`,
      state.witnessId !== undefined &&
        third === undefined &&
        !isArmed &&
        (node === undefined
          ? 'the nodes of the home do not enforce the lease yet'
          : `node ${node} does not enforce the lease`),
    ];
    return lines.filter((line) => typeof line === 'string');
  }

  /**
   * When this is false, the other cluster is polled every tick, since a move's outage is mostly the time that each side
   * takes to notice the other.
   */
  private isSteady(): boolean {
    const { state, protection, environment } = this.context;
    const { report, isCurrent } = this;
    const { move } = protection.spec;
    const phases = [state.phase, (isCurrent && report?.phase) || 'Active'];
    const isAsked = move?.id !== this.request?.id || environment.clock.monotonicMs() - this.askedMs < EAGER_MS;
    const isSettling =
      this.attempts < FIRST_ATTEMPTS || (isCurrent && (report?.epoch !== state.epoch || report.phase === state.phase));
    return !isAsked && !isSettling && phases.every((phase) => phase === 'Active' || phase === 'Dormant');
  }

  /** A home announces its move one report ahead, so that the standby is attentive by the time the pods stop. */
  private noteRequests(own: MoveRequest | undefined): void {
    const { state, environment } = this.context;
    const nowMs = environment.clock.monotonicMs();
    const asked = (own?.epoch === state.epoch ? own.id : undefined) ?? this.report?.request;
    if (asked !== undefined && asked !== this.asked) this.askedMs = nowMs;
    this.asked = asked;
    const isEarly = own?.to === 'Peer' && state.phase === 'Active' && nowMs - this.askedMs < REPORT_MS;
    if (!isEarly) this.request = own;
  }

  private async hear(): Promise<void> {
    const { link, namespace, state, protection } = this.context;
    try {
      const answer = await link?.request(REPORT_METHOD, { namespace, id: state.id }, { timeoutMs: CALL_TIMEOUT_MS });
      this.failuresInARow = 0;
      const report = parseReport(answer);
      this.absent = 'absent' in report ? report.absent : undefined;
      this.isCurrent = !('absent' in report) && report.current;
      this.failure = 'has no majority of its peers';
      if ('absent' in report) this.report = undefined;
      // A minority's report may be stale, but any epoch that it knows has begun.
      else if (report.current || report.epoch > (this.report?.epoch ?? 0)) this.report = report;
      if (state.witnessId === undefined && this.isConfirmed()) this.confirmedEpoch = this.report?.epoch ?? 0;
    } catch (error) {
      this.failuresInARow++;
      this.isCurrent = false;
      this.absent = undefined;
      this.failure = link?.isConnected() ? `fails: ${errorText(error)}` : 'does not answer';
    }
    this.noteRequests(protection.spec.move);
    this.attempts++;
  }

  private intervalAt(site: Site): number {
    const { phase, epoch } = this.context.state;
    if (roleOf(phase) === 'Standby') return WATCH_MS;
    return site === 'own' || this.keeper.leftMs(epoch, [site]) > SITE_FENCE_MS - SITE_RENEW_MS - TICK_MS
      ? SITE_RENEW_MS
      : TICK_MS;
  }

  private async visit(site: Site): Promise<void> {
    const { environment, namespace, state, leaseUid } = this.context;
    if (roleOf(state.phase) === 'Standby') {
      if (site !== 'peer') await this.keeper.apply(site, { type: 'read' });
      return;
    }
    if (site === 'own') return;
    // A minority must let the lease run out, or its few peers would keep the standby from taking over.
    const { phase, epoch, fenced, forced } = await confirmedState(environment.client, namespace);
    if (roleOf(phase) !== 'Home') return;
    const unenforcing = fenced ? await this.issuer.unenforcing(leaseUid) : undefined;
    this.unenforcing = unenforcing;
    // In a forced state, this cluster grants permits without the lease.
    await this.keeper.apply(site, { type: 'renew', epoch, armed: !forced && unenforcing?.length === 0 });
  }

  private call(site: Site, operation: Operation): Promise<Outcome> {
    const { environment, namespace, state, link } = this.context;
    const { client, links } = environment;
    const { id, peerId, witnessId } = state;
    if (site === 'own')
      return leaseRegisters(client).apply(registerKey(id, links.clusterId, peerId), links.clusterId, operation);
    const to = site === 'peer' ? link : links.list().find(({ clusterId }) => clusterId === witnessId);
    return callRegister(to, { namespace, id, peer: peerId, operation });
  }
}
