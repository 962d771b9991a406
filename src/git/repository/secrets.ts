/** A commit with its secrets decrypted: the files of SOPS, and each `NAME.age`, which also appears as `NAME`. */
import { armor, Decrypter, identityToRecipient } from 'age-encryption';
import { matchesWildcard } from '../../base/wildcards.js';
import { decodeText } from '../../base/text.js';
import { MAX_FILE_BYTES } from '../../compose/read/budget.js';
import { sopsFormatOf, type SopsFormat } from '../../compose/read/sops-format.js';
import { decryptSops } from '../sops/decrypt.js';
import { DecryptionError } from '../sops/values.js';
import type { Directory, Entry, File } from './tree.js';

export const MAX_ENCRYPTED_FILES = 500;
/** Each recipient in a header costs a key exchange. This has room for about forty. */
const MAX_HEADER_BYTES = 4_096;

/** The files whose paths match one of the `kept` patterns stay encrypted. */
export async function decryptTree(root: Directory, identity: string, kept: readonly string[] = []): Promise<Directory> {
  const recipient = await identityToRecipient(identity);
  const decrypter = new Decrypter();
  decrypter.addIdentity(identity);
  let count = 0;

  function unwrap(content: Buffer | string): Promise<Uint8Array> {
    const text = content.toString().trim();
    const bytes = Buffer.from(text.startsWith('-----BEGIN') ? armor.decode(text) : content);
    if (!bytes.subarray(0, MAX_HEADER_BYTES).includes('\n--- '))
      throw new DecryptionError('it is not a file of age, or has too many recipients');
    return decrypter.decrypt(bytes);
  }

  async function decrypt(file: File, name: string, format: SopsFormat | 'age'): Promise<File> {
    try {
      if (++count > MAX_ENCRYPTED_FILES)
        throw new DecryptionError(`the commit has more than ${MAX_ENCRYPTED_FILES} encrypted files`);
      if (file.content.length > MAX_FILE_BYTES) throw new DecryptionError('it is larger than 1 MiB');
      if (format === 'age') {
        const content = Buffer.from(await unwrap(file.content));
        return { ...file, content, secrets: [content.toString()] };
      }
      const text = decodeText(file.content);
      return { ...file, ...(await decryptSops({ name, format, text }, { name: recipient, unwrap })) };
    } catch (error) {
      return {
        ...file,
        error: error instanceof DecryptionError ? error.message : `it is damaged, or not encrypted for ${recipient}`,
      };
    }
  }

  async function walk(directory: Directory, prefix: string): Promise<Directory> {
    const entries = new Map<string, Entry>(directory.entries);
    for (const [name, entry] of directory.entries) {
      if (entry.kind === 'directory') entries.set(name, await walk(entry, `${prefix}${name}/`));
      if (entry.kind !== 'file' || kept.some((pattern) => matchesWildcard(pattern, prefix + name))) continue;
      const format = /[^.]\.age$/.test(name) ? 'age' : sopsFormatOf(entry.content);
      if (!format) continue;
      const decrypted = await decrypt(entry, name, format);
      entries.set(name, decrypted);
      if (format === 'age') entries.set(name.slice(0, -'.age'.length), decrypted);
    }
    return { kind: 'directory', entries };
  }
  return walk(root, '');
}
