/**
 * Converts an ACL from the text form of acl(5) to the value of its extended attribute (linux/posix_acl_xattr.h). Pure.
 */
import { ArchiveError, shownName } from './archive-error.js';

/** The number of a user or group of this machine. */
export type IdOf = (kind: 'user' | 'group', name: string) => number | undefined;

/** Without and with a qualifier. */
const TAGS = new Map<string, readonly number[]>([
  ['user', [1, 2]],
  ['group', [4, 8]],
  ['mask', [16]],
  ['other', [32]],
]);
const NO_ID = 0xffffffff;
/** Twice the entries that fit into an extended attribute, to leave room for comments. */
const MAX_LINES = 16_384;

/** Undefined for an ACL without entries. The value is a Latin-1 string. */
export function aclValue(text: string, idOf: IdOf): string | undefined {
  const all = text.split(/[\n,]/, MAX_LINES + 1);
  if (all.length > MAX_LINES) throw new ArchiveError(`an ACL has more than ${MAX_LINES} lines`);
  const lines = all.map((line) => (line.split('#', 1)[0] ?? '').trim());
  const entries = lines.filter(Boolean).map((line) => {
    // star and libarchive add the number as a fourth field.
    const [kind = '', name = '', rights = '', number = name] = line.split(':', 4);
    const tag = TAGS.get(kind)?.[Number(name !== '')];
    const named = () => (/^\d{1,10}$/.test(number) ? Number(number) : idOf(kind === 'user' ? kind : 'group', name));
    const id = name === '' ? NO_ID : named();
    if (tag === undefined || id === undefined || id > NO_ID)
      throw new ArchiveError(`the ACL entry ${shownName(line)} is malformed, or names an unknown user or group`);
    return {
      tag,
      id,
      bits: ['x', 'w', 'r'].reduce((sum, right, at) => sum + (rights.includes(right) ? 2 ** at : 0), 0),
    };
  });
  if (entries.length === 0) return undefined;
  const value = Buffer.alloc(4 + 8 * entries.length);
  value.writeUInt32LE(2);
  for (const [index, { tag, id, bits }] of entries.sort((a, b) => a.tag - b.tag || a.id - b.id).entries()) {
    value.writeUInt16LE(tag, 4 + 8 * index);
    value.writeUInt16LE(bits, 6 + 8 * index);
    value.writeUInt32LE(id, 8 + 8 * index);
  }
  return value.toString('latin1');
}

/** Looks names up in the texts of /etc/passwd and /etc/group. */
export function idsIn(passwd: string, group: string): IdOf {
  const tableOf = (text: string) =>
    new Map(text.split('\n').map((line) => [line.split(':')[0], Number(line.split(':')[2] ?? 0)]));
  const tables = { user: tableOf(passwd), group: tableOf(group) };
  return (kind, name) => tables[kind].get(name);
}
