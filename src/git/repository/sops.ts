/** Decrypts a dotenv file of SOPS, and checks its MAC, which detects added, removed and reordered values. */
import { createDecipheriv, createHash } from 'node:crypto';

export class DecryptionError extends Error {
  readonly code = 'ERR_DECRYPTION';
}

const tampered = () => new DecryptionError('its MAC is wrong, so it was changed without sops');

export const isSopsFile = (content: Buffer): boolean =>
  content.includes('sops_') && /^sops_(mac=ENC|age__list_)/m.test(content.toString('latin1'));

/** `context` is authenticated with the value. */
function decryptValue(value: string, key: Uint8Array, context: string): string {
  const [, ...fields] = /^ENC\[AES256_GCM,data:([^,]*),iv:([^,]+),tag:([^,]+),type:\w+\]$/.exec(value) ?? [];
  const [data, iv, tag] = fields.map((field) => Buffer.from(field, 'base64'));
  if (!data || !iv || !tag) throw tampered();
  try {
    const cipher = createDecipheriv('aes-256-gcm', key, iv, { authTagLength: 16 });
    cipher.setAAD(Buffer.from(context)).setAuthTag(tag);
    return Buffer.concat([cipher.update(data), cipher.final()]).toString();
  } catch {
    throw tampered();
  }
}

/**
 * Returns the variables as `sops decrypt` prints them, and the values that were encrypted. `unwrap` decrypts the data
 * key that the file has for the age recipient.
 */
export async function decryptSops(
  text: string,
  recipient: string,
  unwrap: (armored: string) => Promise<Uint8Array>,
): Promise<{ readonly text: string; readonly secrets: string[] }> {
  const pairs = text
    .split(/\r?\n/)
    .filter((line) => line.trim() !== '' && !line.startsWith('#'))
    .map((line) => {
      const equals = line.indexOf('=');
      if (equals < 0) throw tampered();
      return [line.slice(0, equals), line.slice(equals + 1).replaceAll('\\n', '\n')] as const;
    });
  const metadata = new Map(pairs.filter(([name]) => name.startsWith('sops_')));
  const [own] = [...metadata].find(([name, value]) => name.endsWith('__map_recipient') && value === recipient) ?? [];
  if (!own) throw new DecryptionError(`it is not encrypted for ${recipient}`);
  if (!own.startsWith('sops_age__')) throw new DecryptionError('several key groups are not supported');
  const key = await unwrap(metadata.get(own.replace(/recipient$/, 'enc')) ?? '');
  const coversAll = metadata.get('sops_mac_only_encrypted') !== 'true';
  const mac = createHash('sha512').update(coversAll ? '' : createHash('sha256').update('sops').digest());
  const [lines, secrets]: [string[], string[]] = [[], []];
  for (const [name, stored] of pairs.filter((pair) => !metadata.has(pair[0]))) {
    const isEncrypted = stored.startsWith('ENC[');
    const value = isEncrypted ? decryptValue(stored, key, `${name}:`) : stored;
    if (isEncrypted || coversAll) mac.update(value);
    if (isEncrypted) secrets.push(value, `${name}=${value}`);
    lines.push(`${name}=${value.replaceAll('\n', '\\n')}\n`);
  }
  const expected = decryptValue(metadata.get('sops_mac') ?? '', key, metadata.get('sops_lastmodified') ?? '');
  if (expected !== mac.digest('hex').toUpperCase()) throw tampered();
  return { text: lines.join(''), secrets };
}
