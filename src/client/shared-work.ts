/**
 * For components that turn the objects of all namespaces into one result, such as the rules of a node. Such work has a
 * single queue key, so without this a runaway would be nobody's fault and would suspend the component for everyone.
 *
 * An {@link Admission} decides which objects take part. {@link SharedWork} runs the work in steps, and tells the
 * watchdog whose each is.
 */
import type { Clock } from '../base/clock.js';
import { paced, type Steps } from '../base/steps.js';
import { Ledger, namespaceOf, OVER_BUDGET, overBudgetText, type Budget } from '../api/skein/namespace-budget.js';
import { keyOf, type KubeObject } from '../api/object.js';
import { QUARANTINE_RECHECK_MS, unsupervised, type Subject, type Supervisor, type WorkItem } from './supervisor.js';

/** A step yields the object that the next step works on, or nothing before work that all objects share. */
export type ObjectSteps<Result> = Steps<Result, Subject>;

export type IsQuarantined = (subject: Subject) => boolean;

export const NONE_QUARANTINED: IsQuarantined = () => false;

/** Why an object is left out. */
export interface Refusal {
  readonly reason: string;
  readonly why: string;
}

export const QUARANTINED: Refusal = { reason: 'LeftOut', why: 'it is quarantined, or its namespace is suspended' };

export const overBudget = (budget: Budget): Refusal => ({ reason: OVER_BUDGET, why: overBudgetText(budget) });

/** The costliest object of a namespace, and the share of its budget that the namespace has spent. */
export interface Suspect {
  readonly subject: Subject;
  readonly share: number;
}

/** A namespace that has spent less is not blamed for shared work: its objects cannot explain a runaway. */
export const BLAME_SHARE = 1 / 4;

export function mainSuspect(suspects: Iterable<Suspect | undefined>): Suspect | undefined {
  let main: Suspect | undefined;
  for (const one of suspects) if (one && one.share >= BLAME_SHARE && one.share > (main?.share ?? 0)) main = one;
  return main;
}

/**
 * One pass over objects, which are to be offered oldest first. One that does not fit leaves its room to newer, smaller
 * ones.
 */
export class Admission {
  private readonly ledger: Ledger;
  private readonly costliest = new Map<string, { readonly subject: Subject; readonly cost: number }>();

  constructor(readonly budget: Budget) {
    this.ledger = new Ledger(budget);
  }

  /** The costliest object of each namespace. */
  get largest(): Suspect[] {
    const shareOf = (namespace: string) => this.ledger.spentBy(namespace) / this.budget.limit;
    return [...this.costliest].map(([namespace, { subject }]) => ({ subject, share: shareOf(namespace) }));
  }

  /** The object to suspect if the work that all admitted objects share runs away. */
  get suspect(): Suspect | undefined {
    return mainSuspect(this.largest);
  }

  leftFor(object: KubeObject): number {
    return this.ledger.leftTo(namespaceOf(object));
  }

  admit(subject: Subject, cost: number): boolean {
    const namespace = namespaceOf(subject.object);
    if (!this.ledger.charge(namespace, cost)) return false;
    if (cost >= (this.costliest.get(namespace)?.cost ?? 0)) this.costliest.set(namespace, { subject, cost });
    return true;
  }
}

export interface SharedWorkDeps {
  readonly clock: Clock;
  readonly supervisor?: Supervisor;
}

export class SharedWork {
  private readonly supervisor: Supervisor;
  private hasSkipped = false;

  constructor(
    private readonly deps: SharedWorkDeps,
    private readonly component: string,
  ) {
    this.supervisor = deps.supervisor ?? unsupervised;
  }

  readonly isQuarantined: IsQuarantined = (subject) => {
    const skips = this.supervisor.isQuarantined(this.itemOf(subject));
    this.hasSkipped ||= skips;
    return skips;
  };

  /**
   * Returns `wantedMs`, or less if an object was skipped since the last call, because no event signals the end of a
   * quarantine.
   */
  nextPassInMs(wantedMs: number): number {
    const { hasSkipped } = this;
    this.hasSkipped = false;
    return hasSkipped ? Math.min(wantedMs, QUARANTINE_RECHECK_MS) : wantedMs;
  }

  /**
   * Runs the steps with pauses for the event loop. One that names no object is charged to whatever the caller's work
   * is.
   */
  run<Result>(steps: ObjectSteps<Result>): Promise<Result> {
    return paced(this.deps.clock, steps, (subject, step) => (subject ? this.runSync(subject, step) : step()));
  }

  runSync<Result>(subject: Subject, work: () => Result): Result {
    return this.supervisor.runSync(this.itemOf(subject), work);
  }

  /** Work that all objects share. Without a suspect it stays with the component's queue key. */
  charging<Result>(suspect: Suspect | undefined, work: () => Promise<Result>): Promise<Result> {
    return suspect ? this.supervisor.run(this.itemOf(suspect.subject), work) : work();
  }

  private itemOf(subject: Subject): WorkItem {
    return { component: this.component, key: keyOf(subject.object), subject, ignoresSuspicion: true };
  }
}
