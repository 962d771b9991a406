/** The passphrase of a backup file: from a file, the environment or the terminal, and never from an argument. */
import { createInterface } from 'node:readline/promises';
import { Writable } from 'node:stream';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { checkedPassphrase, passphraseIn } from './target-flags.js';

export const PASSPHRASE_VARIABLE = 'SKEIN_BACKUP_PASSPHRASE';

function given(file: string | undefined, { env }: CliContext): string | undefined {
  const text = env[PASSPHRASE_VARIABLE];
  return passphraseIn(file) ?? (text ? checkedPassphrase(text, `in ${PASSPHRASE_VARIABLE}`) : undefined);
}

/** Undefined without a terminal. What is typed is not shown. */
async function ask(questions: readonly string[], { stdin, stderr }: CliContext): Promise<string[] | undefined> {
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
      if (line.done) throw new CliError('no passphrase was given');
      answers.push(line.value.trim());
    }
    return answers;
  } finally {
    terminal.close();
  }
}

export async function newPassphrase(file: string | undefined, context: CliContext): Promise<string> {
  const known = given(file, context);
  if (known !== undefined) return known;
  const [first, second] = (await ask(['Passphrase (no restore works without it): ', 'Again: '], context)) ?? [];
  if (first === undefined)
    throw new UsageError(
      `the backup needs a passphrase: give --passphrase-file or ${PASSPHRASE_VARIABLE}, or add --clear-text`,
    );
  if (first !== second) throw new CliError('the two passphrases differ: nothing was saved');
  return checkedPassphrase(first, 'that you typed');
}

/** Undefined if none is given, and nobody can be asked. */
export const earlierPassphrase = async (file: string | undefined, context: CliContext): Promise<string | undefined> =>
  given(file, context) ?? (await ask(['Passphrase: '], context))?.[0];
