/** How drains and the steps of a removal wait. */
import { poll } from '../../base/poll.js';
import { ApiError } from '../../api/errors.js';
import { someOf } from '../../api/problems/text.js';
import type { CliContext } from '../context.js';
import { printable } from '../printers/printable.js';
import { progress } from '../service.js';

const POLL_MS = 1_000;

/**
 * Repeats `step` until it names nothing to wait for, and prints what is new of that. Resolves with a summary if the
 * time runs out. A server's error is waited out too, because an election follows the removal of the sequencer.
 */
export async function waitFor(
  context: CliContext,
  timeoutMs: number,
  step: () => Promise<readonly string[]>,
): Promise<string | undefined> {
  let said = new Set<string>();
  let text: string | undefined;
  await poll(context.clock, POLL_MS, timeoutMs, async (isLate) => {
    const waits = await step().catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code < 500) throw error;
      return [`the cluster (${error.message})`];
    });
    text = waits.length === 0 ? undefined : printable(someOf(waits, 3));
    if (text === undefined || isLate()) return true;
    for (const what of waits) if (!said.has(what)) progress(context)(`waiting for ${printable(what)}`);
    said = new Set(waits);
    return undefined;
  });
  return text;
}
