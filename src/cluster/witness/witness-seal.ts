/**
 * What a witness gets to see of the cluster's state: everything but what is secret. In messages to it the content of
 * Secrets, of what merges overrode, and of answers to requests is encrypted with a key that only full peers can derive.
 * It keeps that as it comes; when a peer needs it back, because nobody else has it, it is read again. Which messages
 * pass at all is in witness-messages.ts.
 *
 * The same content is encrypted to the same text, so that the witness can tell what a write changed as any other peer
 * does.
 */
import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto';
import { DerivedKeys, type SecretSource } from '../../base/derived-keys.js';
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
import type { Message } from '../../store/replication/messages.js';
import { laterStamp } from '../../store/stamp.js';
import { ciphertextOf, isSecret, sealedObject, withValue, type EncodedRecord } from './secret-records.js';
import { filtered, FROM_WITNESS, toWitness, type MessageOf } from './witness-messages.js';

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const CLOSED_BODY = 'sealed ';
/** No message begins so: msgpack has arrays at 0x90 and above. */
const WRAPPED = Buffer.from([0]);

interface SealedObject extends KubeObject {
  readonly sealed: string;
}

export class WitnessSeal {
  private readonly keys: DerivedKeys<{ readonly key: Buffer; readonly nonceKey: Buffer }>;
  private readonly outgoing = toWitness({
    frame: (bytes) => this.closedFrame(bytes),
    record: (bytes) => this.closedRecord(bytes),
  });

  constructor(clusterSecret: SecretSource) {
    this.keys = new DerivedKeys(clusterSecret, (secret) => {
      const derive = (use: string) => Buffer.from(hkdfSync('sha256', secret, new Uint8Array(0), use, 32));
      return { key: derive('skein witness seal v1'), nonceKey: derive('skein witness nonce v1') };
    });
  }

  /** A message of a full peer as a witness may have it; undefined when it may not. */
  closed(bytes: Uint8Array): Uint8Array | undefined {
    return rewritten(bytes, (message) => filtered(this.outgoing, message));
  }

  /** Converts a witness's message to the form that a full peer reads; undefined when a witness may not send it. */
  opened(bytes: Uint8Array): Uint8Array | undefined {
    return rewritten(bytes, (sent) => {
      const message = filtered(FROM_WITNESS, sent);
      return message?.t === 'sync-offer' ? this.openedOffer(message) : message;
    });
  }

  wrapped(bytes: Uint8Array): Uint8Array {
    return Buffer.concat([WRAPPED, this.encryptBytes(bytes)]);
  }

  /** Undefined unless a full peer wrapped it. */
  unwrapped(bytes: Uint8Array): Uint8Array | undefined {
    return bytes[0] === WRAPPED[0] ? orUndefined(() => this.decryptBytes(Buffer.from(bytes.subarray(1)))) : undefined;
  }

  private closedFrame(bytes: Uint8Array): Uint8Array {
    const { epoch, previous, entries, replies } = unseal(bytes) as Frame;
    const frame: Required<Frame> = {
      epoch,
      previous,
      entries: entries.map((entry) => this.closedEntry(entry)),
      replies: replies.map((reply): LoggedReply =>
        reply.body === undefined ? reply : { ...reply, body: `${CLOSED_BODY}${this.encrypt(reply.body)}` },
      ),
    };
    return seal(frame, formatOf(bytes));
  }

  private closedEntry(entry: Entry): Entry {
    switch (entry.op) {
      case 'put':
        return isSecret(entry.key) ? { ...entry, value: this.closedValue(entry.value) } : entry;
      case 'merge':
        return { ...entry, record: this.closedRecord(entry.record) };
      case 'delete':
      case 'reign':
        return entry;
    }
  }

  private closedRecord(bytes: Uint8Array): Uint8Array {
    const record = unseal(bytes) as EncodedRecord;
    if (!isSecret(record.key)) return bytes;
    return withValue(bytes, record, record.value === undefined ? undefined : this.closedValue(record.value));
  }

  /** A secret object counts only if a full peer sealed it. For any other the witness is sent the sequencer's. */
  private openedOffer(offer: MessageOf<'sync-offer'>): Message {
    const wants = [...offer.wants];
    const records = offer.records.flatMap((bytes) => {
      const record = unseal(bytes) as EncodedRecord;
      const { key, value, parts } = record;
      if (value === undefined || !isSecret(key)) return [bytes];
      const opened = orUndefined(() => (ciphertextOf(value) ? this.openedValue(value) : undefined));
      if (opened === undefined) {
        wants.push(key);
        return [];
      }
      const { document: _, ...rest } = record;
      return [seal({ ...rest, value: opened, pending: [[laterStamp(parts.metadata, parts.spec)]] }, formatOf(bytes))];
    });
    return {
      ...offer,
      records,
      wants,
      replies: offer.replies.flatMap((reply) => orUndefined(() => this.openedReply(reply)) ?? []),
    };
  }

  private openedReply(reply: LoggedReply): LoggedReply {
    const { body } = reply;
    if (body === undefined) return reply;
    if (body.startsWith(CLOSED_BODY)) return { ...reply, body: this.decrypt(body.slice(CLOSED_BODY.length)) };
    return { ...reply, body: this.openedValue(body) };
  }

  private closedValue(text: string): string {
    const object = parseJson(text) as KubeObject;
    const { apiVersion: _version, kind: _kind, metadata, ...content } = object;
    const { name: _name, namespace: _namespace, uid: _uid, resourceVersion: _revision, ...more } = metadata;
    return sealedObject(object, this.encrypt(stringifyJson({ ...content, metadata: more })));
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
    const { key, nonceKey } = this.keys.active;
    const nonce = createHmac('sha256', nonceKey).update(bytes).digest().subarray(0, NONCE_BYTES);
    const cipher = createCipheriv('aes-256-gcm', key, nonce);
    return Buffer.concat([nonce, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
  }

  private decryptBytes(bytes: Buffer): Buffer {
    for (const { key } of this.keys.trusted) {
      const opened = orUndefined(() => {
        const decipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, NONCE_BYTES));
        decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
        return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]);
      });
      if (opened) return opened;
    }
    throw new Error('not sealed with a trusted key');
  }
}

/** What cannot be read, checked or decrypted does not pass. */
function orUndefined<T>(compute: () => T): T | undefined {
  try {
    return compute();
  } catch {
    return undefined;
  }
}

const rewritten = (bytes: Uint8Array, change: (message: Message) => Message | undefined) =>
  orUndefined(() => {
    const [format, message] = unpack(bytes) as [number, Message];
    const changed = change(message);
    return changed && pack([format, changed]);
  });
