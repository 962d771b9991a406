/**
 * Encrypts a stream of bytes by a passphrase, for backups that leave the machines: AES-256-GCM, its key made by scrypt.
 *
 * ```
 * magic   "skein sealed 1\n", salt (16 bytes)
 * part    length (4 bytes, little-endian; the highest bit marks the last one), tag (16), ciphertext
 * ```
 * The nonce of a part is its number, and its length is authenticated: parts cannot be left out, moved or added.
 */
import { createCipheriv, createDecipheriv, randomBytes, scrypt } from 'node:crypto';
import { BackupUnreadable } from '../../store/backup/backup-file.js';

const MAGIC = Buffer.from('skein sealed 1\n');
const SALT = 16;
const TAG = 16;
const LAST = 0x8000_0000;
const MAX_PART = 128 * 1024 * 1024;
/** 64 MiB and a fraction of a second for each guess. */
const COST = { N: 2 ** 16, r: 8, p: 1, maxmem: 128 * 1024 * 1024 };

const keyOf = (passphrase: string, salt: Uint8Array) =>
  new Promise<Buffer>((resolve, reject) => {
    scrypt(passphrase, salt, 32, COST, (error, key) => (error ? reject(error) : resolve(key)));
  });

function nonceOf(part: number): Uint8Array {
  const nonce = new Uint8Array(12);
  new DataView(nonce.buffer).setBigUint64(4, BigInt(part));
  return nonce;
}

/** Closes chunk after chunk; `end` must be the last. */
class FileSealer {
  private part = 0;

  private constructor(
    private readonly key: Uint8Array,
    /** What the file begins with. */
    readonly head: Uint8Array,
  ) {}

  static async create(passphrase: string): Promise<FileSealer> {
    const salt = randomBytes(SALT);
    return new FileSealer(await keyOf(passphrase, salt), Buffer.concat([MAGIC, salt]));
  }

  add(chunk: Uint8Array, isLast = false): Uint8Array {
    const head = Buffer.alloc(4);
    head.writeUInt32LE(isLast ? chunk.length + LAST : chunk.length);
    const cipher = createCipheriv('aes-256-gcm', this.key, nonceOf(this.part++)).setAAD(head);
    const body = cipher.update(chunk);
    cipher.final();
    return Buffer.concat([head, cipher.getAuthTag(), body]);
  }

  end(): Uint8Array {
    return this.add(new Uint8Array(0), true);
  }
}

/** The bytes of a file with this content, which is encrypted if there is a passphrase. */
export async function* sealed(
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  passphrase: string | undefined,
): AsyncGenerator<Uint8Array> {
  if (passphrase === undefined) return yield* content;
  const sealer = await FileSealer.create(passphrase);
  yield sealer.head;
  for await (const chunk of content) yield sealer.add(chunk);
  yield sealer.end();
}

export const isSealed = (head: Buffer): boolean => head.subarray(0, MAGIC.length).equals(MAGIC);

/** The bytes of a file, decrypted where it is encrypted. Throws {@link BackupUnreadable}. */
export async function* openSealed(
  source: AsyncIterable<Uint8Array>,
  passphrase: string | undefined,
): AsyncGenerator<Uint8Array> {
  let rest = Buffer.alloc(0);
  let key: Buffer | undefined;
  let isPlain = false;
  let part = 0;
  let ended = false;
  for await (const chunk of source) {
    if (isPlain) {
      yield chunk;
      continue;
    }
    rest = Buffer.concat([rest, chunk]);
    if (!key) {
      if (rest.length < MAGIC.length + SALT) continue;
      isPlain = !isSealed(rest);
      if (isPlain) {
        yield rest;
        continue;
      }
      if (passphrase === undefined) {
        throw new BackupUnreadable('the backup is encrypted: name the file with its passphrase by --passphrase-file');
      }
      key = await keyOf(passphrase, rest.subarray(MAGIC.length, MAGIC.length + SALT));
      rest = rest.subarray(MAGIC.length + SALT);
    }
    for (;;) {
      if (rest.length < 4) break;
      const field = rest.readUInt32LE();
      const length = field % LAST;
      if (length > MAX_PART || ended) throw new BackupUnreadable('the backup is damaged: a chunk is invalid');
      const end = 4 + TAG + length;
      if (rest.length < end) break;
      yield decrypt(key, part++, rest.subarray(0, end));
      ended = field >= LAST;
      rest = rest.subarray(end);
    }
  }
  if (isPlain) return;
  if (!key) yield rest;
  else if (!ended || rest.length > 0) throw new BackupUnreadable('the backup is cut off in the middle');
}

function decrypt(key: Uint8Array, part: number, bytes: Buffer): Uint8Array {
  const cipher = createDecipheriv('aes-256-gcm', key, nonceOf(part)).setAAD(bytes.subarray(0, 4));
  cipher.setAuthTag(bytes.subarray(4, 4 + TAG));
  try {
    return Buffer.concat([cipher.update(bytes.subarray(4 + TAG)), cipher.final()]);
  } catch (cause) {
    const why = part === 0 ? 'this is not the passphrase of the backup' : 'the backup is damaged: a checksum is wrong';
    throw new BackupUnreadable(why, { cause });
  }
}
