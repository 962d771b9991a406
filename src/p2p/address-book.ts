/** Known peers in a file, so that a machine that boots finds the others. */
import { readFile, writeFile } from 'node:fs/promises';
import { renameForGood } from '../base/directories.js';
import { errorText, type Logger } from '../base/log.js';
import type { AddressBook, AddressBookEntry } from './libp2p/admission.js';

function isEntry(value: unknown): value is AddressBookEntry {
  const { id = '', addresses } = (value ?? {}) as { id?: unknown; addresses?: unknown };
  return typeof id === 'string' && Array.isArray(addresses) && addresses.every((one) => typeof one === 'string');
}

export function fileAddressBook(path: string, log: Logger): AddressBook {
  return {
    async load() {
      try {
        // An editor may have put a byte order mark before it.
        const entries: unknown = JSON.parse((await readFile(path, 'utf8')).trimStart());
        if (Array.isArray(entries) && entries.every(isEntry)) return entries;
        throw new Error('it is no list of peers with their addresses');
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
          log.warn('the address book cannot be read; peers will be discovered again', {
            path,
            error: errorText(error),
          });
        }
        return [];
      }
    },
    async save(entries) {
      await writeFile(`${path}.new`, JSON.stringify(entries), { mode: 0o600, flush: true });
      await renameForGood(`${path}.new`, path);
    },
  };
}
