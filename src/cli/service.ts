/** What the commands that change this machine have in common. */
import { createInterface } from 'node:readline/promises';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';

export function requireRoot(what: string): void {
  if (process.getuid?.() !== 0) throw new CliError(`${what} needs root: run it with sudo`);
}

/** Lines of progress go where errors go, so that output stays for programs. */
export const progress =
  ({ stderr }: CliContext) =>
  (text: string): void =>
    void stderr.write(`${text}\n`);

/** Asks before what cannot be undone. Throws unless the answer is yes. */
export async function confirm(
  question: string,
  { yes }: { readonly yes?: boolean },
  context: CliContext,
): Promise<void> {
  if (yes === true) return;
  if (!process.stdin.isTTY) throw new CliError(`${question} Confirm with --yes: standard input is not a terminal`);
  const lines = createInterface({ input: context.stdin, output: process.stderr });
  try {
    if (!/^y(es)?$/i.test((await lines.question(`${question} [y/N] `)).trim()))
      throw new CliError('nothing was changed');
  } finally {
    lines.close();
  }
}
