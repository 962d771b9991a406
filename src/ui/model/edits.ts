/** Makes a user's edit of an object on the object as it is now. Pure. */
import { isRecord } from '../../base/is-record.js';
import { sameJson } from '../../base/same-json.js';

const namesIn = (list: unknown) => (Array.isArray(list) ? list.map((one) => isRecord(one) && one['name']) : []);

/** Lists of named items, such as containers, that have the same items in the same order. */
function areAligned(lists: readonly unknown[]): boolean {
  const names = namesIn(lists[0]);
  return names.length > 0 && names.every(Boolean) && lists.every((one) => sameJson(namesIn(one), names));
}

/** Where both have changed a field, the result has the user's value, and `conflicts` has its path. */
export function withEdit(opened: unknown, edited: unknown, live: unknown): { value: unknown; conflicts: string[] } {
  const conflicts: string[] = [];
  function merge(all: readonly unknown[], path: string): unknown {
    const [base, mine, theirs] = all;
    if (sameJson(mine, base)) return theirs;
    if (sameJson(theirs, base) || sameJson(theirs, mine)) return mine;
    const at = (key: string) =>
      all.map((one) => (Object.hasOwn(one ?? {}, key) ? Reflect.get(one as object, key) : undefined));
    if (areAligned(all)) return namesIn(mine).map((name, index) => merge(at(`${index}`), `${path}[${String(name)}]`));
    if (isRecord(mine) && isRecord(theirs) && isRecord(base ?? {})) {
      const fields = Object.keys({ ...theirs, ...mine }).map((key) => [key, merge(at(key), `${path}.${key}`)] as const);
      return Object.fromEntries(fields.filter(([, value]) => value !== undefined));
    }
    conflicts.push(path);
    return mine;
  }
  return { value: merge([opened, edited, live], ''), conflicts };
}
