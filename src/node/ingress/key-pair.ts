/** Parses a TLS Secret. HAProxy gets what OpenSSL re-encodes from it, never the Secret's own bytes. Pure. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import type { Secret } from '../../api/types/core-v1.js';
import { isHostname } from './emitter.js';

export interface KeyPair {
  /** Certificate, chain and key. */
  readonly pem: string;
  readonly keyType: string;
  /** The DNS names that the certificate is for. */
  readonly names: readonly string[];
}

type Parsed = KeyPair | { readonly problem: string };

const MAX_BYTES = 64 * 1024;
/** A handshake with a larger key takes HAProxy's CPU for a noticeable part of a second. */
const MAX_KEY_BITS = 8192;
const BEGIN = '-----BEGIN CERTIFICATE-----';

/** Informers replace a Secret when it changes, so its identity is the cache key. */
const cache = new WeakMap<Secret, Parsed>();

export const secretText = (secret: Secret, key: string): string =>
  Buffer.from(secret.data?.[key] ?? '', 'base64').toString('utf8');

export function readKeyPair(secret: Secret): Parsed {
  const parsed = cache.get(secret) ?? parse(secretText(secret, 'tls.crt'), secretText(secret, 'tls.key'));
  cache.set(secret, parsed);
  return parsed;
}

function parse(certificates: string, keyText: string): Parsed {
  if (certificates.length + keyText.length > MAX_BYTES) return { problem: `is larger than ${MAX_BYTES / 1024} KiB` };
  const blocks = certificates.split(BEGIN).slice(1);
  const [leaf, ...chain] = blocks.map((block) => orUndefined(() => new X509Certificate(BEGIN + block)));
  const key = orUndefined(() => createPrivateKey(keyText));
  if (!leaf || !key) return { problem: 'has no valid certificate and key in tls.crt and tls.key' };
  if (chain.includes(undefined)) return { problem: 'has an invalid certificate in the chain in tls.crt' };
  if ((key.asymmetricKeyDetails?.modulusLength ?? 0) > MAX_KEY_BITS) {
    return { problem: `has a key of more than ${MAX_KEY_BITS} bits` };
  }
  if (!orUndefined(() => leaf.checkPrivateKey(key)))
    return { problem: 'has a key that does not match its certificate' };
  return {
    pem: [leaf, ...chain, key.export({ type: 'pkcs8', format: 'pem' })].join(''),
    keyType: key.asymmetricKeyType ?? '',
    names: namesOf(leaf),
  };
}

/** A certificate with an empty subject has none, whatever the type says. */
function namesOf({ subjectAltName = '', subject = '' }: Partial<X509Certificate>): string[] {
  const names = [...subjectAltName.split(', '), ...subject.split('\n')].flatMap(
    (entry) => /^(?:DNS:|CN=)(.+)$/.exec(entry)?.[1]?.toLowerCase() ?? [],
  );
  return [...new Set(names)].filter(isHostname);
}

/** OpenSSL reports malformed input by throwing. */
function orUndefined<T>(parseIt: () => T): T | undefined {
  try {
    return parseIt();
  } catch {
    return undefined;
  }
}
