/** The users of `auth-secret`. HAProxy hashes passwords in its event loop, so the cost of a hash is limited. Pure. */

export type User = readonly [name: string, hash: string];

/** bcrypt with cost 12. */
const MAX_HASH_MS = 256;

/** About how long crypt(3) takes for this hash; infinite for a format that it does not know. */
export function hashCostMs(hash: string): number {
  if (!/^[\w./$=]{1,200}$/.test(hash)) return Infinity;
  const bcrypt = /^\$2[abxy]\$(\d\d)\$/.exec(hash);
  if (bcrypt) return 2 ** (Number(bcrypt[1]) - 4);
  const sha = /^\$[56]\$(?:rounds=(\d+)\$|(?!rounds=))/.exec(hash);
  if (sha) return Math.max(Number(sha[1] ?? 5000), 1000) / 2000;
  // yescrypt, up to the parameters that distributions use by default.
  return /^\$y\$j(?:[78]5|[7-9]T)\$/.test(hash) ? 32 : Infinity;
}

/** Reads `name:hash` lines. */
export const usersIn = (text: string): User[] =>
  text
    .split('\n')
    .filter((line) => line.trim() !== '' && !line.startsWith('#'))
    .map((line): User => [line.slice(0, Math.max(0, line.indexOf(':'))), line.slice(line.indexOf(':') + 1).trim()]);

export const isUsableUser = ([name, hash]: User): boolean => /^[^\s:]+$/.test(name) && hashCostMs(hash) <= MAX_HASH_MS;
