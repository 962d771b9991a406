import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';

/** Undefined without a terminal. What is typed is not shown. */
export async function askHidden(
  questions: readonly string[],
  { stdin, stderr }: CliContext,
  what = 'passphrase',
): Promise<string[] | undefined> {
  if (!('isTTY' in stdin && stdin.isTTY)) return undefined;
  const output = new Writable({ write: (_chunk, _encoding, done) => done() });
  const terminal = createInterface({ input: stdin, output, terminal: true, historySize: 0 });
  const lines = terminal[Symbol.asyncIterator]();
  try {
    const answers: string[] = [];
    for (const question of questions) {
      stderr.write(question);
      const line = await lines.next();
      stderr.write('\n');
      if (line.done) throw new CliError(`no ${what} was given`);
      answers.push(line.value.trim());
    }
    return answers;
  } finally {
    terminal.close();
  }
}
