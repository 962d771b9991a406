/** The passphrase of a backup file: from a file, the environment or the terminal, and never from an argument. */
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { checkedPassphrase, passphraseIn } from './target-flags.js';
import { askHidden } from '../hidden-input.js';

export const PASSPHRASE_VARIABLE = 'SKEIN_BACKUP_PASSPHRASE';

function given(file: string | undefined, { env }: CliContext): string | undefined {
  const text = env[PASSPHRASE_VARIABLE];
  return passphraseIn(file) ?? (text ? checkedPassphrase(text, `in ${PASSPHRASE_VARIABLE}`) : undefined);
}

export async function newPassphrase(file: string | undefined, context: CliContext): Promise<string> {
  const known = given(file, context);
  if (known !== undefined) return known;
  const [first, second] = (await askHidden(['Passphrase (no restore works without it): ', 'Again: '], context)) ?? [];
  if (first === undefined)
    throw new UsageError(
      `the backup needs a passphrase: give --passphrase-file or ${PASSPHRASE_VARIABLE}, or add --clear-text`,
    );
  if (first !== second) throw new CliError('the two passphrases differ: nothing was saved');
  return checkedPassphrase(first, 'that you typed');
}

/** Undefined if none is given, and nobody can be asked. */
export const earlierPassphrase = async (file: string | undefined, context: CliContext): Promise<string | undefined> =>
  given(file, context) ?? (await askHidden(['Passphrase: '], context))?.[0];
