/** Pure: who a container's program runs as, by the image's `/etc/passwd` and `/etc/group`. */
import { RuntimeError, type ProcessUser } from './runtime.js';

const MAX_ID = 2 ** 31 - 1;
/** The kernel's NGROUPS_MAX. */
const MAX_GROUPS = 65_536;

const cannot = (text: string): RuntimeError => new RuntimeError('ERR_CREATE_CONTAINER', text);

/** The rows whose third field is an id. */
const rowsOf = (text: string): string[][] =>
  text
    .split('\n')
    .filter((line) => /^[^:]*:[^:]*:\d/.test(line))
    .map((line) => line.trimEnd().split(':', 4));

const isNumber = (text: string): boolean => /^\d+$/.test(text);

/** Anything else would reach runc as `null` or wrap around, and mean root. */
function idOf(text: string): number {
  if (isNumber(text) && Number(text) <= MAX_ID) return Number(text);
  throw cannot(`user and group ids must be in the range 0-${MAX_ID}, not ${JSON.stringify(text.slice(0, 40))}`);
}

const rowOf = (rows: readonly string[][], wanted: string): string[] | undefined => {
  const id = isNumber(wanted) ? Number(wanted) : undefined;
  return rows.find((row) => (id === undefined ? row[0] === wanted : Number(row[2]) === id));
};

/**
 * `wanted` is `user` or `user:group`, each a name or a number. With `strict`, the user's groups in the image do not
 * count.
 */
export function resolveUser(
  files: { readonly passwd: string; readonly group: string },
  wanted: string,
  groups: readonly (number | string)[],
  strict: boolean,
): ProcessUser {
  const [given = '', group = ''] = wanted.split(':');
  const user = given || '0';
  const row = rowOf(rowsOf(files.passwd), user);
  if (!row && !isNumber(user)) throw cannot(`unable to find user ${user}: no matching entries in passwd file`);
  const known = rowsOf(files.group);
  const gidOf = (text: string) => {
    const id = isNumber(text) ? text : rowOf(known, text)?.[2];
    if (id === undefined) throw cannot(`unable to find group ${text}: no matching entries in group file`);
    return idOf(id);
  };
  const gid = group === '' ? idOf(row?.[3] ?? '0') : gidOf(group);
  const added = groups.map((one) => (typeof one === 'number' ? one : gidOf(one)));
  const name = strict ? undefined : row?.[0];
  const memberOf = name ? known.filter(([, , , members = '']) => members.split(',').includes(name)) : [];
  // The primary group is a supplementary one too, or a setgid program could shed it (CVE-2023-25173).
  const additionalGids = [...new Set([gid, ...memberOf.map(([, , id = '']) => idOf(id)), ...added])];
  if (additionalGids.length > MAX_GROUPS) throw cannot(`user ${user} is in more than ${MAX_GROUPS} groups`);
  return { uid: idOf(row?.[2] ?? user), gid, additionalGids };
}
