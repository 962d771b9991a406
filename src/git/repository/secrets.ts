/** A commit with its secrets decrypted: dotenv files of SOPS, and each `NAME.age`, which also appears as `NAME`. */
import { armor, Decrypter, identityToRecipient } from 'age-encryption';
import { decodeText } from '../../base/text.js';
import { MAX_FILE_BYTES } from '../../compose/read/budget.js';
import { DecryptionError, decryptSops, isSopsFile } from './sops.js';
import type { Directory, Entry, File } from './tree.js';

export const MAX_ENCRYPTED_FILES = 500;
/** Each recipient in a header costs a key exchange. This has room for about forty. */
const MAX_HEADER_BYTES = 4_096;

export async function decryptTree(root: Directory, identity: string): Promise<Directory> {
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

  async function decrypt(file: File, isAge: boolean): Promise<File> {
    try {
      if (++count > MAX_ENCRYPTED_FILES)
        throw new DecryptionError(`the commit has more than ${MAX_ENCRYPTED_FILES} encrypted files`);
      if (file.content.length > MAX_FILE_BYTES) throw new DecryptionError('it is larger than 1 MiB');
      if (isAge) {
        const content = Buffer.from(await unwrap(file.content));
        return { ...file, content, secrets: [content.toString()] };
      }
      const { text, secrets } = await decryptSops(decodeText(file.content), recipient, unwrap);
      return { ...file, content: Buffer.from(text), secrets };
    } catch (error) {
      return {
        ...file,
        error: error instanceof DecryptionError ? error.message : `it is damaged, or not encrypted for ${recipient}`,
      };
    }
  }

  async function walk(directory: Directory): Promise<Directory> {
    const entries = new Map<string, Entry>(directory.entries);
    for (const [name, entry] of directory.entries) {
      if (entry.kind === 'directory') entries.set(name, await walk(entry));
      if (entry.kind !== 'file') continue;
      if (/[^.]\.age$/.test(name)) {
        const decrypted = await decrypt(entry, true);
        entries.set(name, decrypted).set(name.slice(0, -'.age'.length), decrypted);
      } else if (isSopsFile(entry.content)) entries.set(name, await decrypt(entry, false));
    }
    return { kind: 'directory', entries };
  }
  return walk(root);
}
