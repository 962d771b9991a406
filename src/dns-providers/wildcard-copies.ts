/**
 * Keeps a host resolvable while a record exists below it.
 *
 * A record at `_acme-challenge.shop.example.com` makes the name `shop.example.com` exist, and `*.example.com` then
 * answers neither for that name nor for those below it (RFC 4592, section 2.2.2). So each name that comes to exist gets
 * copies of the wildcard's records, for itself and as a wildcard of its own. TXT values beside the record list the
 * copies, so that whoever removes the last record there can remove exactly those. If nobody does, the host keeps
 * resolving.
 */
import { isWithin, type DnsProvider } from './settings.js';
import { ANSWER_TYPES, markerOf, type DnsZone, type RecordChange } from './zone.js';

const NOTE = 'skein-copy';
/** The maximum number of names to check, from the host upwards. */
const MAX_LEVELS = 8;

const ancestorOf = (host: string, level: number) => host.split('.').slice(level).join('.');

/**
 * The changes that keep `host` resolvable when a TXT record is added at `name`, one label below it. None if it needs no
 * wildcard.
 */
export async function planCopies(
  zone: DnsZone,
  { domains }: Pick<DnsProvider, 'domains'>,
  { host, name }: { readonly host: string; readonly name: string },
): Promise<RecordChange[]> {
  const notes: string[] = [];
  for (let level = 0; level < MAX_LEVELS; level++) {
    const ancestor = ancestorOf(host, level);
    if (level > 0 && !domains.some((domain) => isWithin(ancestor, domain))) break;
    const answers = await zone.wildcardFor(ancestor);
    if (answers.length === 0) break;
    notes.push(...answers.map(({ type, value }) => `${NOTE} ${level} ${type} ${value}`));
  }
  return notes.length === 0 ? [] : changesOf('add', { host, name }, notes);
}

/**
 * The changes that remove the copies. None while `name` has other TXT values, which keep the host's name in existence.
 */
export async function planCopyRemoval(
  zone: DnsZone,
  { host, name }: { readonly host: string; readonly name: string },
): Promise<RecordChange[]> {
  const values = await zone.read(name, 'TXT');
  if (values.length === 0 || !values.every((value) => value.startsWith(`${NOTE} `))) return [];
  const changes = changesOf('remove', { host, name }, values);
  // A protected namespace has written the host meanwhile, perhaps with the same addresses.
  const isPointed = async (one: string) =>
    (await zone.read(markerOf(one), 'TXT')).some((value) => value.startsWith('protection='));
  const kept: string[] = [];
  for (const one of [host, `*.${host}`]) if (await isPointed(one)) kept.push(one);
  return changes.filter((change) => !kept.includes(change.name));
}

function changesOf(
  action: 'add' | 'remove',
  { host, name }: { readonly host: string; readonly name: string },
  notes: readonly string[],
): RecordChange[] {
  const copies = notes.flatMap((note): RecordChange[] => {
    const [, level = '', given, value] = note.split(' ');
    const type = ANSWER_TYPES.find((one) => one === given);
    if (!type || !value || !/^\d$/.test(level)) return [];
    const owner = ancestorOf(host, Number(level));
    return [owner, `*.${owner}`].map((one) => ({ action, name: one, type, values: [value] }));
  });
  return [{ action, name, type: 'TXT', values: notes }, ...copies];
}
