/**
 * What a witness gets to see of the cluster's state: everything but what is secret. In messages to it the content of Secrets, of what merges
 * overrode, and of answers to requests is encrypted with a key that only full peers can derive. It keeps that as it comes; when a peer
 * needs it back, because nobody else has it, it is read again.
 *
 * The same content is encrypted to the same text, so that the witness can tell what a write changed as any other peer does.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto';
import { parseJson, stringifyJson } from '../../base/json.js';
import type { KubeObject } from '../../api/object.js';
import {
  formatOf,
  pack,
  seal,
  unpack,
  unseal,
  type Entry,
  type Frame,
  type LoggedReply,
} from '../../store/log-entry.js';
import { parseKey } from '../../store/object-store.js';
import { CONFLICT_KIND } from '../../store/replication/conflict-log.js';
import type { Message } from '../../store/replication/messages.js';
import { laterStamp, type Stamp } from '../../store/stamp.js';

const SECRET_KINDS: ReadonlySet<string> = new Set(['/secrets', CONFLICT_KIND]);
const isSecret = (key: string): boolean => {
  const { group, resource } = parseKey(key);
  return SECRET_KINDS.has(`${group}/${resource}`);
};

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const CLOSED_BODY = 'sealed ';
/** No message begins so: msgpack has arrays at 0x90 and above. */
const WRAPPED = Buffer.from([0]);

interface SealedObject extends KubeObject {
  readonly sealed: string;
}

/** A record as it is on the wire and on disk; see `encodeRecord`. */
interface EncodedRecord {
  readonly key: string;
  readonly parts: { readonly metadata: Stamp; readonly spec: Stamp };
  readonly value?: string;
  readonly document?: Uint8Array;
  readonly pending: readonly (readonly [Stamp, string?])[];
}

export class WitnessSeal {
  private readonly key: Buffer;
  private readonly nonceKey: Buffer;

  constructor(clusterSecret: Uint8Array) {
    const derive = (use: string) => Buffer.from(hkdfSync('sha256', clusterSecret, new Uint8Array(0), use, 32));
    this.key = derive('skein witness seal v1');
    this.nonceKey = derive('skein witness nonce v1');
  }

  /** A message of a full peer as a witness may have it. */
  closed(bytes: Uint8Array): Uint8Array {
    return rewritten(bytes, (message) => {
      if (message.t === 'append' && message.frame) return { ...message, frame: this.closedFrame(message.frame) };
      if (message.t !== 'sync-install') return message;
      const { pasts: _, ...rest } = message;
      return { ...rest, records: message.records.map((record) => this.closedRecord(record)) };
    });
  }

  /** What a witness says, as a full peer understands it. */
  opened(bytes: Uint8Array): Uint8Array {
    return rewritten(bytes, (message) =>
      message.t === 'sync-offer'
        ? {
            ...message,
            records: message.records.map((record) => this.openedRecord(record)),
            replies: message.replies.map((reply) => this.openedReply(reply)),
          }
        : message,
    );
  }

  wrapped(bytes: Uint8Array): Uint8Array {
    return Buffer.concat([WRAPPED, this.encryptBytes(bytes)]);
  }

  unwrapped(bytes: Uint8Array): Uint8Array {
    return bytes[0] === WRAPPED[0] ? this.decryptBytes(Buffer.from(bytes.subarray(1))) : bytes;
  }

  private closedFrame(bytes: Uint8Array): Uint8Array {
    const frame = unseal(bytes) as Frame;
    const entries = frame.entries.map((entry): Entry => {
      if (entry.op === 'put' && isSecret(entry.key)) return { ...entry, value: this.closedValue(entry.value) };
      return entry.op === 'merge' ? { ...entry, record: this.closedRecord(entry.record) } : entry;
    });
    const replies = frame.replies.map((reply): LoggedReply =>
      reply.body === undefined ? reply : { ...reply, body: `${CLOSED_BODY}${this.encrypt(reply.body)}` },
    );
    return seal({ ...frame, entries, replies }, formatOf(bytes));
  }

  private closedRecord(bytes: Uint8Array): Uint8Array {
    const record = unseal(bytes) as EncodedRecord;
    if (record.value === undefined || !isSecret(record.key)) return bytes;
    const { document: _, ...rest } = record;
    return seal({ ...rest, value: this.closedValue(record.value), pending: [] }, formatOf(bytes));
  }

  private openedRecord(bytes: Uint8Array): Uint8Array {
    const record = unseal(bytes) as EncodedRecord;
    if (record.value === undefined || !isSecret(record.key)) return bytes;
    const { parts } = record;
    const pending = [[laterStamp(parts.metadata, parts.spec)]];
    return seal({ ...record, value: this.openedValue(record.value), pending }, formatOf(bytes));
  }

  private openedReply(reply: LoggedReply): LoggedReply {
    const { body } = reply;
    if (body === undefined) return reply;
    if (body.startsWith(CLOSED_BODY)) return { ...reply, body: this.decrypt(body.slice(CLOSED_BODY.length)) };
    return { ...reply, body: this.openedValue(body) };
  }

  /** Who it is stays readable: the store goes by it. */
  private closedValue(text: string): string {
    const { apiVersion, kind, metadata, ...content } = parseJson(text) as KubeObject;
    const { name, namespace, uid, resourceVersion, ...more } = metadata;
    const sealed = this.encrypt(stringifyJson({ ...content, metadata: more }));
    return stringifyJson({ apiVersion, kind, metadata: { name, namespace, uid, resourceVersion }, sealed });
  }

  private openedValue(text: string): string {
    const { sealed, metadata, ...rest } = (parseJson(text) ?? {}) as SealedObject;
    if (typeof sealed !== 'string') return text;
    const content = parseJson(this.decrypt(sealed)) as KubeObject;
    return stringifyJson({ ...rest, ...content, metadata: { ...metadata, ...content.metadata } });
  }

  private encrypt(text: string): string {
    return this.encryptBytes(Buffer.from(text)).toString('base64');
  }

  private decrypt(text: string): string {
    return this.decryptBytes(Buffer.from(text, 'base64')).toString('utf8');
  }

  private encryptBytes(bytes: Uint8Array): Buffer {
    const nonce = createHmac('sha256', this.nonceKey).update(bytes).digest().subarray(0, NONCE_BYTES);
    const cipher = createCipheriv('aes-256-gcm', this.key, nonce);
    return Buffer.concat([nonce, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
  }

  private decryptBytes(bytes: Buffer): Buffer {
    const decipher = createDecipheriv('aes-256-gcm', this.key, bytes.subarray(0, NONCE_BYTES));
    decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
    return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]);
  }
}

function rewritten(bytes: Uint8Array, change: (message: Message) => Message): Uint8Array {
  const [format, message] = unpack(bytes) as [number, Message];
  const changed = change(message);
  return changed === message ? bytes : pack([format, changed]);
}
