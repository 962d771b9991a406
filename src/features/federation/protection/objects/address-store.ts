/** Keeps a namespace's {@link AddressBook} in a Secret beside its bundles, with which it is deleted. */
import { isNotFound } from '../../../../api/errors.js';
import { FENCING_NAMESPACE } from '../../../../api/federation/fencing.js';
import { SECRETS } from '../../../../api/resource.js';
import type { Client } from '../../../../client/client.js';
import type { AddressBook, Addresses } from './addresses.js';
import { saveSecret } from './bundle.js';

const KEY = 'addresses.json';
const MAX_BYTES = 512 * 1024;

const secretName = (namespace: string) => `protection-${namespace}.addresses`;

export async function loadAddresses(client: Client, namespace: string): Promise<AddressBook> {
  try {
    const { data } = await client.get(SECRETS, FENCING_NAMESPACE, secretName(namespace));
    return new Map(JSON.parse(Buffer.from(data?.[KEY] ?? '', 'base64').toString()) as [string, Addresses][]);
  } catch (error) {
    if (isNotFound(error)) return new Map();
    throw error;
  }
}

/**
 * What does not fit is left out: it must not keep a former home from stopping.
 * @param absent keys of objects that could not be created here since they returned. They keep their entries.
 */
export async function saveAddresses(
  client: Client,
  namespace: string,
  book: AddressBook,
  absent: ReadonlySet<string>,
): Promise<void> {
  const before = await loadAddresses(client, namespace);
  if (before.size + book.size === 0) return;
  let room = MAX_BYTES;
  const entries = [...new Map([...[...before].filter(([key]) => absent.has(key)), ...book])].filter((entry) => {
    const bytes = Buffer.byteLength(JSON.stringify(entry)) + 1;
    if (bytes > room) return false;
    room -= bytes;
    return true;
  });
  const data = { [KEY]: Buffer.from(JSON.stringify(entries)).toString('base64') };
  await saveSecret(client, namespace, secretName(namespace), data);
}
