/** Answers of a term that wait until what they rest on is certain. */
import { errorText, type Logger } from '../../base/log.js';
import type { Revision } from '../object-store.js';

/** The term ended before the answer was certain: ask the next sequencer, with the same id. */
export class TermEnded extends Error {
  readonly code = 'ERR_TERM_ENDED';
  constructor() {
    super('the sequencer changed');
  }
}

interface Waiter<T> {
  readonly revision: Revision;
  resolve(value: T): void;
  reject(error: TermEnded): void;
}

export class Waiters {
  private acknowledgements: Waiter<void>[] = [];
  /** These waiters resolve with false if the majority is lost first. */
  private majorities: Waiter<boolean>[] = [];
  private over = false;

  /** Resolves once {@link acknowledge} came that far. Rejects with {@link TermEnded}. */
  acknowledged(revision: Revision): Promise<void> {
    if (this.over) return Promise.reject(new TermEnded());
    return new Promise((resolve, reject) => this.acknowledgements.push({ revision, resolve, reject }));
  }

  /**
   * Resolves once a majority of the registered peers is known to have the revision, or to be lost. Rejects with
   * {@link TermEnded}.
   */
  byMajority(revision: Revision): Promise<boolean> {
    if (this.over) return Promise.reject(new TermEnded());
    return new Promise((resolve, reject) => this.majorities.push({ revision, resolve, reject }));
  }

  acknowledge(upTo: Revision): void {
    const ready = this.acknowledgements.filter(({ revision }) => revision <= upTo);
    if (ready.length === 0) return;
    this.acknowledgements = this.acknowledgements.filter(({ revision }) => revision > upTo);
    for (const waiter of ready) waiter.resolve();
  }

  get awaitsMajority(): boolean {
    return this.majorities.length > 0;
  }

  /** A majority has everything up to `certain`; `lost`: it will not have more. */
  settleMajority(certain: Revision, lost: boolean): void {
    const waiting = this.majorities;
    this.majorities = waiting.filter(({ revision }) => !lost && revision > certain);
    for (const waiter of waiting) {
      if (waiter.revision <= certain) waiter.resolve(true);
      else if (lost) waiter.resolve(false);
    }
  }

  stop(): void {
    this.over = true;
    const waiting = [...this.acknowledgements, ...this.majorities];
    this.acknowledgements = [];
    this.majorities = [];
    for (const waiter of waiting) waiter.reject(new TermEnded());
  }
}

/** Returns a handler for the failure of a request to a term. It logs any cause but the term's end. */
export const afterTerm =
  (log: Logger, then?: () => unknown) =>
  (error: unknown): void => {
    if (!(error instanceof TermEnded)) log.error('a request to the sequencer failed', { error: errorText(error) });
    then?.();
  };
