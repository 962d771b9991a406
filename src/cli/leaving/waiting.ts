/** How the steps of a removal wait. */
import { poll } from '../../base/poll.js';
import { ApiError } from '../../api/errors.js';
import { someOf } from '../../api/problems/text.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { progress } from '../service.js';

const POLL_MS = 1_000;

/**
 * Repeats `step` until it names nothing to wait for, and prints what it names. Resolves with that text if the time runs
 * out. A server's error is waited out too, because an election follows the removal of the sequencer.
 */
export async function waitFor(
  context: CliContext,
  timeoutMs: number,
  step: () => Promise<readonly string[]>,
): Promise<string | undefined> {
  let said = '';
  let text: string | undefined;
  await poll(context.clock, POLL_MS, timeoutMs, async (isLate) => {
    const waits = await step().catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code < 500) throw error;
      return [`the cluster (${error.message})`];
    });
    text = waits.length === 0 ? undefined : printable(someOf(waits, 3));
    if (text === undefined || isLate()) return true;
    if (text !== said) progress(context)(`waiting for ${text}`);
    said = text;
    return undefined;
  });
  return text;
}
