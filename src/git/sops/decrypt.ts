/** Decrypts a file of SOPS, and checks its MAC, which detects added, removed and reordered values. */
import { createDecipheriv, createHash } from 'node:crypto';
import type { SopsFormat } from '../../compose/read/sops-format.js';
import { dotenv, ini } from './line-formats.js';
import { json, yaml } from './tree-formats.js';
import { DecryptionError, Leaf, tampered, type Branch, type Value } from './values.js';

const FORMATS = { dotenv, ini, json, yaml };

export interface Recipient {
  readonly name: string;
  /** Decrypts the data key that a file has for this age recipient. */
  readonly unwrap: (armored: string) => Promise<Uint8Array>;
}

/** `context` is authenticated with the value. */
function decryptValue(value: string, key: Uint8Array, context: string): Leaf {
  const [, data, iv, tag, type] =
    /^ENC\[AES256_GCM,data:([^,]*),iv:([^,]+),tag:([^,]+),type:(\w+)\]$/.exec(value) ?? [];
  if (data === undefined || !iv || !tag || !type) throw tampered();
  try {
    const cipher = createDecipheriv('aes-256-gcm', key, Buffer.from(iv, 'base64'), { authTagLength: 16 });
    cipher.setAAD(Buffer.from(context)).setAuthTag(Buffer.from(tag, 'base64'));
    return new Leaf(type, Buffer.concat([cipher.update(data, 'base64'), cipher.final()]));
  } catch {
    throw tampered();
  }
}

function dataKeyIn(metadata: ReadonlyMap<string, string>, { name, unwrap }: Recipient): Promise<Uint8Array> {
  const [own] = [...metadata].find(([key, value]) => key.endsWith('__map_recipient') && value === name) ?? [];
  if (!own) throw new DecryptionError(`it is not encrypted for ${name}`);
  if (!own.startsWith('age__')) throw new DecryptionError('several key groups are not supported');
  return unwrap(metadata.get(own.replace(/recipient$/, 'enc')) ?? '');
}

const isEncrypted = ({ text }: Leaf) => text.startsWith('ENC[AES256_GCM,');
/** A comment in a list is an item of it. */
const isComment = (value: Value) => value instanceof Leaf && isEncrypted(value) && value.text.endsWith('type:comment]');

/**
 * Returns what `sops decrypt` prints, except for comments, and the values that were encrypted. SOPS wraps a file of
 * any other format in JSON, and only the `name` tells that from a JSON file with the one key `data`.
 */
export async function decryptSops(
  { name, format, text }: { readonly name: string; readonly format: SopsFormat; readonly text: string },
  recipient: Recipient,
): Promise<{ readonly content: Buffer; readonly secrets: string[] }> {
  const { documents, metadata } = FORMATS[format].read(text);
  const key = await dataKeyIn(metadata, recipient);
  const coversAll = metadata.get('mac_only_encrypted') !== 'true';
  const mac = createHash('sha512').update(coversAll ? '' : createHash('sha256').update('sops').digest());
  const secrets: string[] = [];
  function decrypted(value: Value, path: string): Value {
    if (Array.isArray(value)) return value.filter((one) => !isComment(one)).map((one) => decrypted(one, path));
    if (!(value instanceof Leaf)) return value && decryptedBranch(value, path);
    const leaf = isEncrypted(value) ? decryptValue(value.text, key, path) : value;
    if (leaf !== value || coversAll) mac.update(leaf.bytes);
    if (leaf !== value) secrets.push(leaf.text, ...(format === 'dotenv' ? [`NAME=${leaf.text}`] : []));
    return leaf;
  }
  const decryptedBranch = (branch: Branch, path: string): Branch =>
    new Map(Array.from(branch, ([own, value]) => [own, decrypted(value, `${path}${own}:`)]));
  const plain = documents.map((one) => decryptedBranch(one, ''));
  const expected = decryptValue(metadata.get('mac') ?? '', key, metadata.get('lastmodified') ?? '');
  if (expected.text !== mac.digest('hex').toUpperCase()) throw tampered();
  const data = format === 'json' && !name.endsWith('.json') && plain[0]?.size === 1 && plain[0].get('data');
  return { content: data instanceof Leaf ? data.bytes : Buffer.from(FORMATS[format].write(plain)), secrets };
}
