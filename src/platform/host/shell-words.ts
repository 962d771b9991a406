/**
 * The only way in which text becomes input of a shell. Programs for `sh -c` are constants that take their data as
 * arguments; where a command line has to be text, it is made here, and the shell reads each word back exactly as it was
 * given.
 */

/** Text that cannot be an argument of a program. */
export class ShellWordError extends Error {
  readonly code = 'ERR_SHELL_WORD';
}

/** Quoted words for a POSIX shell, separated by spaces. Throws {@link ShellWordError}. */
export function shellWords(words: readonly string[]): string {
  return words.map(quote).join(' ');
}

function quote(word: string): string {
  // Shells drop the byte silently: `.<NUL>.` would pass every check and arrive as `..`.
  if (word.includes('\0'))
    throw new ShellWordError(`an argument contains a NUL byte: ${JSON.stringify(word.slice(0, 100))}`);
  return `'${word.replaceAll("'", `'\\''`)}'`;
}
