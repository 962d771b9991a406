/** `--quiet`: what a command prints is held back, and its end is shown only if the command fails. */
import type { CliContext } from '../context.js';

const MAX_CHARACTERS = 64 * 1024;

export async function quietly(
  isQuiet: boolean | undefined,
  context: CliContext,
  work: (context: CliContext) => Promise<void>,
) {
  if (!isQuiet) return work(context);
  let held = '';
  const sink = {
    write: (text: string | Buffer) => (held = (held + text.toString()).slice(-MAX_CHARACTERS)).length >= 0,
    once: () => undefined,
  };
  try {
    await work({ ...context, stdout: sink, stderr: sink });
  } catch (error) {
    context.stderr.write(held);
    throw error;
  }
}
