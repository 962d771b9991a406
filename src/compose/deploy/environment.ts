/** What the deployment engine gets from the program that runs it, and how it fails. */
import type { Clock } from '../../base/clock.js';
import { printable } from '../../base/printable.js';
import type { Random } from '../../base/random.js';

/** Texts are whole lines with their line breaks, and the user's control characters are escaped. */
export interface Report {
  progress(text: string): void;
  warning(text: string): void;
  /** A failure that is shown at once, because taking the changes back takes time. */
  failure(error: unknown): void;
}

export interface Environment {
  readonly clock: Clock;
  readonly random: Random;
  readonly report: Report;
}

/** An anticipated failure; its message is shown as it is. */
export class DeployError extends Error {
  readonly code = 'ERR_DEPLOY';
}

/** An image could not be pulled, and nothing was changed. The same command may succeed later. */
export class PullError extends DeployError {}

/** A failure that has been given to {@link Report.failure}. */
export class ReportedError extends Error {
  readonly code = 'ERR_REPORTED';
}

export function refuse(reasons: readonly string[]): void {
  if (reasons.length > 0) throw new DeployError(`${reasons.map(printable).join('\nerror: ')}\nNothing was changed.`);
}
