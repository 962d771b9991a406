/** `.dockerignore`, with the rules of Docker's documentation. The patterns are a user's, so RE2 matches them. Pure. */
import { posix } from 'node:path';
import { compilePattern } from '../../api/patterns.js';

const WILDCARDS = new Map([
  ['**/', '(?:.*/)?'],
  ['**', '.*'],
  ['*', '[^/]*'],
  ['?', '[^/]'],
]);

const expressionOf = (pattern: string) =>
  pattern.replaceAll(/\*\*\/?|\[[^[\]]{1,200}\]|\\.|[*?.+(){}|^$]/g, (token) => {
    if (token.startsWith('[')) return token;
    return WILDCARDS.get(token) ?? `\\x{${token.charCodeAt(token.length - 1).toString(16)}}`;
  });

function rulesIn(text: string): { readonly isException: boolean; readonly pattern: string }[] {
  const lines = text.split('\n').filter((one) => !one.startsWith('#') && one.trim() !== '');
  return lines.map((line) => {
    const isException = line.trim().startsWith('!');
    const pattern = posix.normalize(line.trim().slice(Number(isException)).trim()).replaceAll(/^\/|\/$/g, '');
    return { isException, pattern };
  });
}

/** Whether an exception may keep something in an ignored directory. If not, the directory need not be read. */
export function searchedBy(text: string): (directory: string) => boolean {
  const exceptions = rulesIn(text).flatMap(({ isException, pattern }) => (isException ? pattern : []));
  return (directory) =>
    exceptions.some((pattern) => {
      const [literal = ''] = pattern.split(/[*?[\\]/, 1);
      return literal.startsWith(`${directory}/`) || (literal !== pattern && `${directory}/`.startsWith(literal));
    });
}

/** The last rule that matches a path, or a directory above it, decides. Throws for a malformed pattern. */
export function ignoredBy(text: string): (path: string) => boolean {
  const groups: { isException: boolean; expressions: string[] }[] = [];
  for (const { isException, pattern } of rulesIn(text)) {
    if (groups.at(-1)?.isException !== isException) groups.push({ isException, expressions: [] });
    groups.at(-1)?.expressions.push(expressionOf(pattern));
  }
  const rules = groups.map((one) => ({
    ...one,
    pattern: compilePattern(`(?s)(?:${one.expressions.join('|')})(?:/.*)?`),
  }));
  return (path) => rules.findLast(({ pattern }) => pattern.matches(path))?.isException === false;
}
