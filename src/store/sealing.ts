/**
 * Encrypts what of a store holds Secrets: AES-256-GCM, bound to the value's key in the store. A sealed value is
 * `marker (1 byte), nonce (12), tag (16), ciphertext`; the others are as they were, so that disks stay small and can be
 * looked into.
 *
 * A store with a key says so in its own note (`m/meta`), in a form that builds without this take for a newer format and
 * refuse.
 */
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from 'node:crypto';
import { DiskUnavailable } from './disk.js';
import { FIRST_FORMAT } from '../api/formats.js';
import { seal, unseal, UnreadableData } from './log-entry.js';
import { META } from './replication/storage.js';

/** No format of a plain value has this number. */
const SEALED = 0xe5;
const NONCE = 12;
const TAG = 16;
const HEAD = 1 + NONCE + TAG;
/** Builds without keys do not know this format. Those that do, refuse the field `sealed`. */
const GUARD_FORMAT = 2;

interface Guard {
  readonly format: number;
  readonly sealed: Uint8Array;
  /** Tells a wrong key at once. */
  readonly check: Uint8Array;
}

/** The store is encrypted, and this is not its key. It is whole. */
export class WrongKey extends DiskUnavailable {}

/** How Secrets are called: in keys of the store and of log entries, and in JSON. */
const PATH = Buffer.from('/secrets/');
const KIND = Buffer.from('"Secret"');
const isNameByte = (byte: number) =>
  (byte >= 0x61 && byte <= 0x7a) || (byte >= 0x41 && byte <= 0x5a) || (byte >= 0x30 && byte <= 0x39);
/** The msgpack marker for a string of 32 to 255 bytes; the length follows it. */
const SHORT_TEXT = 0xd9;

/**
 * True for every value that may hold something of a Secret; sometimes for another. `/var/run/secrets/` of each pod is
 * none.
 */
export function holdsSecrets(key: string, value: Uint8Array): boolean {
  if (key.includes('//secrets/')) return true;
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
  for (let at = bytes.indexOf(PATH); at >= 0; at = bytes.indexOf(PATH, at + 1)) {
    if (!isNameByte(bytes[at - 1] ?? 0) || bytes[at - 2] === SHORT_TEXT) return true;
  }
  return bytes.includes(KIND);
}

export class Sealing {
  private readonly secret: Uint8Array;
  private readonly readable: readonly Uint8Array[];

  /** With `next`, values are written with that key and read with either. */
  constructor(secret: Uint8Array, next?: Uint8Array) {
    this.secret = next ?? secret;
    this.readable = next ? [next, secret] : [secret];
  }

  /** The value in clear text if it is encrypted with the key that is being replaced. */
  outdated(key: string, value: Uint8Array): Uint8Array | undefined {
    const [, old] = this.readable;
    return old && key !== META && value[0] === SEALED ? decrypt(old, key, value) : undefined;
  }

  /** How a value is written. */
  close(key: string, value: Uint8Array): Uint8Array {
    if (key === META) {
      return seal({ format: GUARD_FORMAT, sealed: value, check: checkOf(this.secret) } satisfies Guard, FIRST_FORMAT);
    }
    return holdsSecrets(key, value) ? this.encrypt(key, value) : value;
  }

  /** The inverse, also of what was written without a key. Throws `UnreadableData`. */
  open(key: string, value: Uint8Array): Uint8Array {
    if (key === META) return this.openGuard(value);
    if (value[0] !== SEALED) return value;
    for (const secret of this.readable) {
      const opened = decrypt(secret, key, value);
      if (opened) return opened;
    }
    throw new UnreadableData('an encrypted value is damaged');
  }

  private openGuard(value: Uint8Array): Uint8Array {
    const guard = guardIn(value);
    if (!guard) return value;
    if (!this.readable.some((secret) => checkOf(secret).equals(guard.check)))
      throw new WrongKey('the store was encrypted with another key');
    return guard.sealed;
  }

  private encrypt(key: string, value: Uint8Array): Uint8Array {
    const nonce = randomBytes(NONCE);
    const cipher = createCipheriv('aes-256-gcm', this.secret, nonce);
    cipher.setAAD(Buffer.from(key));
    const body = cipher.update(value);
    cipher.final();
    return Buffer.concat([Buffer.from([SEALED]), nonce, cipher.getAuthTag(), body]);
  }
}

const checkOf = (secret: Uint8Array) => createHmac('sha256', secret).update('skein store').digest().subarray(0, 8);

function decrypt(secret: Uint8Array, key: string, value: Uint8Array): Uint8Array | undefined {
  if (value.length < HEAD) return undefined;
  const cipher = createDecipheriv('aes-256-gcm', secret, value.subarray(1, 1 + NONCE));
  cipher.setAAD(Buffer.from(key));
  cipher.setAuthTag(value.subarray(1 + NONCE, HEAD));
  const plain = cipher.update(value.subarray(HEAD));
  try {
    cipher.final();
    return plain;
  } catch {
    // error-exempt: only a wrong tag fails here, and Node.js gives that error no code.
    return undefined;
  }
}

/** Undefined for the note of a store without a key, or one that cannot be read. */
export function guardIn(value: Uint8Array): Guard | undefined {
  try {
    const content = unseal(value, { oldest: FIRST_FORMAT, newest: FIRST_FORMAT }) as Partial<Guard> | null;
    return content?.sealed && content.check ? (content as Guard) : undefined;
  } catch (error) {
    if (error instanceof UnreadableData) return undefined;
    throw error;
  }
}
