/** X25519 keys in WireGuard's text form: 32 bytes in base64. */
import { createPrivateKey, createPublicKey, diffieHellman, type KeyObject } from 'node:crypto';
import { readFile, rename, writeFile } from 'node:fs/promises';
import type { Random } from '../../../base/random.js';

export type PublicKey = string & { readonly parsed: 'PublicKey' };

export interface KeyPair {
  readonly publicKey: PublicKey;
  readonly privateKey: KeyObject;
}

const KEY_BYTES = 32;
/** The DER that precedes a raw key (RFC 8410). */
const PKCS8 = Buffer.from('302e020100300506032b656e04220420', 'hex');
const SPKI = Buffer.from('302a300506032b656e032100', 'hex');

const isKey = (text: unknown): text is string =>
  typeof text === 'string' && /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/.test(text);

export const parsePublicKey = (text: unknown): PublicKey | undefined => (isKey(text) ? (text as PublicKey) : undefined);

function keyPairOf(secret: Uint8Array): KeyPair {
  const privateKey = createPrivateKey({ key: Buffer.concat([PKCS8, secret]), format: 'der', type: 'pkcs8' });
  const der = createPublicKey(privateKey).export({ format: 'der', type: 'spki' });
  return { privateKey, publicKey: der.subarray(SPKI.length).toString('base64') as PublicKey };
}

export const newKeyPair = (random: Random): KeyPair => keyPairOf(random.bytes(KEY_BYTES));

/** Reads the private key that `wg` is given by path, or writes a new one where it is missing or damaged. */
export async function loadKeyPair(path: string, random: Random): Promise<KeyPair> {
  const stored = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
    return '';
  });
  if (isKey(stored.trim())) return keyPairOf(Buffer.from(stored, 'base64'));
  const secret = Buffer.from(random.bytes(KEY_BYTES));
  await writeFile(`${path}.new`, `${secret.toString('base64')}\n`, { mode: 0o600, flush: true });
  await rename(`${path}.new`, path);
  return keyPairOf(secret);
}

/** Undefined for a public key of low order, which would give a secret that everybody knows. */
export function sharedSecret({ privateKey }: KeyPair, other: PublicKey): Buffer | undefined {
  try {
    const key = Buffer.concat([SPKI, Buffer.from(other, 'base64')]);
    return diffieHellman({ privateKey, publicKey: createPublicKey({ key, format: 'der', type: 'spki' }) });
  } catch {
    return undefined;
  }
}
