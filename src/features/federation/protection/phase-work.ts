/** The work of one phase in one epoch, and what it has found out. */
import { errorText } from '../../../base/log.js';
import { roleOf } from '../../../api/federation/protection.js';
import type { PermitIssuer } from '../lease/permit-issuer.js';
import { REPORT_MS, type Contacts } from './contacts.js';
import { scopeOf, type Context } from './context.js';
import type { Pending } from './data.js';
import { StandbyWork } from './standby-work.js';
import { createStored, offerVolumes, permitsInUse, promoteVolumes, saveAndRemove } from './home-work.js';
import { refusalText } from './objects/arrivals.js';
import { rehearse } from './readiness/rehearsal.js';
import { Pace } from './repeat.js';

/** How often the objects that stay behind are listed, and a takeover is rehearsed while nothing is missing. */
const REVIEW_MS = 30_000;
const UNCHECKED = ['the copy is being checked'];

export class PhaseWork {
  refused: readonly string[];
  leftBehind: readonly string[] = [];
  private readonly beganMs: number;
  private readonly routine: Pace;
  private readonly review: Pace;
  private readonly standbyWork: StandbyWork;
  private followedAttempt = 0;
  private rehearsal: { readonly key: string; readonly problems: readonly string[] } | undefined;
  private failure: unknown;

  constructor(
    private readonly context: Context,
    private readonly contacts: Contacts,
    private readonly issuer: PermitIssuer,
    previous?: PhaseWork,
  ) {
    const { clock } = context.environment;
    this.refused = previous?.refused ?? [];
    this.beganMs = clock.monotonicMs();
    this.routine = new Pace(clock);
    this.review = new Pace(clock);
    this.standbyWork = new StandbyWork(context);
  }

  async run(): Promise<Pending> {
    const { context, issuer } = this;
    if (context.state.phase !== 'Active' && context.state.phase !== 'Dormant') await context.confirm();
    switch (context.state.phase) {
      case 'Starting': {
        const pending = context.state.complete ? await promoteVolumes(context) : undefined;
        if (pending === undefined) await this.create();
        return pending;
      }
      case 'Active':
        await this.settleFencing();
        return this.whenDue(this.routine.isDue(REPORT_MS), () => this.serve());
      case 'Stopping':
        return saveAndRemove(context);
      case 'HandingOver': {
        const waitedMs = context.environment.clock.monotonicMs() - this.beganMs;
        return (await permitsInUse(context, issuer, waitedMs)) ?? this.offerLast();
      }
      case 'Demoting':
        return (await saveAndRemove(context)) ?? context.data.demote(scopeOf(context), context.state.id);
      case 'Dormant':
        return this.whenDue(this.followedAttempt !== this.contacts.attempts, () => this.follow());
    }
  }

  /** Has a loop of its own, since admission webhooks may be slow and must not delay a takeover. */
  async rehearse(): Promise<void> {
    const { context, rehearsal, review } = this;
    const { state, protection, link, namespace } = context;
    if (state.phase !== 'Dormant' || !state.complete || !link?.accepted.includes(namespace)) return;
    const key = `${state.bundle?.digest}/${protection.metadata.generation}`;
    if (key !== rehearsal?.key) review.reset();
    if (!review.isDue(rehearsal?.problems.length === 0 ? REVIEW_MS : REPORT_MS)) return;
    const problems = await rehearse(context).catch((error: unknown) => [
      `the copy cannot be checked: ${errorText(error)}`,
    ]);
    this.rehearsal = { key, problems };
  }

  /** A failure is reported until the work is due again. */
  private async whenDue(isDue: boolean, work: () => Promise<void>): Promise<Pending> {
    if (isDue) {
      this.failure = undefined;
      await work().catch((error: unknown) => (this.failure = error));
    }
    if (this.failure !== undefined) throw this.failure as Error;
    return undefined;
  }

  private async create(): Promise<void> {
    this.refused = (await createStored(this.context)).map(refusalText);
  }

  private async serve(): Promise<void> {
    const { context } = this;
    await context.confirm();
    await this.create();
    await offerVolumes(context, false);
    if (this.review.isDue(REVIEW_MS))
      this.leftBehind = (await context.exporter.collect(context.protection, context.state)).leftBehind;
  }

  /**
   * Pods are fenced only once the standby and the third site have answered, so that a mistake in the setup stops
   * nothing.
   */
  private async settleFencing(): Promise<void> {
    const { context, contacts } = this;
    const { mode, fenced, forced } = context.state;
    if (mode === 'Exclusive' && !fenced && contacts.isCurrent && contacts.isConfirmed(['third']))
      await context.update({ fenced: true });
    if (forced && (mode === 'Available' || contacts.isConfirmed())) await context.update({ forced: undefined });
  }

  private async offerLast(): Promise<Pending> {
    const [claim] = await offerVolumes(this.context, true);
    return claim !== undefined ? `waiting for the last snapshot of volume ${claim}` : undefined;
  }

  private async follow(): Promise<void> {
    const { context, contacts, standbyWork } = this;
    const { report, isCurrent, absent, attempts } = contacts;
    this.followedAttempt = attempts;
    if (!context.link?.accepted.includes(context.namespace)) return;
    await context.confirm();
    if (absent !== undefined) return standbyWork.abandoned();
    if (!isCurrent || !report) return standbyWork.keep();
    if (!(await standbyWork.mirror(report)) || roleOf(report.phase) !== 'Home' || report.epoch !== context.state.epoch)
      return;
    await standbyWork.sync(report, REPORT_MS, this.rehearsal?.problems ?? UNCHECKED);
  }
}
