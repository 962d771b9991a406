/**
 * Reports a state that the code's own invariants exclude. An agent logs it and goes on, so the caller must then take
 * the safe way out. Tests listen on the channel, and fail.
 */
import { channel } from 'node:diagnostics_channel';
import type { LogFields, Logger } from './log.js';

const reports = channel('skein.impossible');

export const IMPOSSIBLE = 'an impossible event has occurred; please report this bug';

export function reportImpossible(log: Logger, what: string, fields: LogFields): void {
  log.error(IMPOSSIBLE, { ...fields, what });
  reports.publish(new Error(`impossible: ${what} ${JSON.stringify(fields)}`));
}
