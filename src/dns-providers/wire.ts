/**
 * The parts of the DNS wire format that `dns-packet` lacks: updates (RFC 2136) and TSIG signatures (RFC 8945). Pure.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { encode } from 'dns-packet';
import { isDnsName, type TsigKey } from './settings.js';
import { DnsProviderError, type RecordChange, type RecordType } from './zone.js';

const HEADER_BYTES = 12;
const ADDITIONAL_COUNT_AT = 10;
const OPCODE_UPDATE = 5 << 11;
const TYPE = { A: 1, CNAME: 5, SOA: 6, TXT: 16, AAAA: 28, TSIG: 250 } as const;
const CLASS = { IN: 1, NONE: 254, ANY: 255 } as const;
/** How far the clocks of skein and the server may differ. */
const FUDGE_S = 300;
const NO_DATA = Buffer.alloc(0);

function uint(bytes: number, ...values: number[]): Buffer {
  const buffer = Buffer.alloc(bytes * values.length);
  values.forEach((value, i) => buffer.writeUIntBE(value, i * bytes, bytes));
  return buffer;
}

export const withLength = (data: Buffer) => Buffer.concat([uint(2, data.length), data]);

function wireName(name: string): Buffer {
  if (!isDnsName(name.replace(/(^|\.)\*\./, '$1x.'))) throw new DnsProviderError(`${name} is not a DNS name`);
  return Buffer.concat([
    ...name.split('.').flatMap((label) => [uint(1, label.length), Buffer.from(label)]),
    uint(1, 0),
  ]);
}

const record = (name: string, type: number, recordClass: number, ttl: number, data: Buffer) =>
  Buffer.concat([wireName(name), uint(2, type, recordClass), uint(4, ttl), withLength(data)]);

/** What follows the header, the root name and the 10 fixed bytes of a record. */
const dataOf = (type: RecordType, data: string) =>
  encode({ answers: [{ type, name: '.', data }] }).subarray(HEADER_BYTES + 11);

export const queryMessage = (id: number, name: string, type: RecordType) =>
  Buffer.concat([uint(2, id, 0, 1, 0, 0, 0), wireName(name), uint(2, TYPE[type], CLASS.IN)]);

/** A server silently ignores records for a name that has a CNAME, so the update requires that there is none. */
export function updateMessage(id: number, zone: string, ttl: number, changes: readonly RecordChange[]): Buffer {
  const names = new Set(changes.filter(({ type }) => type !== 'CNAME').map(({ name }) => name));
  const prerequisites = [...names].map((name) => record(name, TYPE.CNAME, CLASS.NONE, 0, NO_DATA));
  const updates = changes.flatMap(({ action, name, type, values }) => {
    const each = (recordClass: number, seconds: number) =>
      values.map((value) => record(name, TYPE[type], recordClass, seconds, dataOf(type, value)));
    if (action === 'remove') return each(CLASS.NONE, 0);
    return [...(action === 'replace' ? [record(name, TYPE[type], CLASS.ANY, 0, NO_DATA)] : []), ...each(CLASS.IN, ttl)];
  });
  return Buffer.concat([
    uint(2, id, OPCODE_UPDATE, 1, prerequisites.length, updates.length, 0),
    wireName(zone),
    uint(2, TYPE.SOA, CLASS.IN),
    ...prerequisites,
    ...updates,
  ]);
}

/** `times` is the time signed and the fudge; `rest` is the error and the other data with its length. */
const macOf = (key: TsigKey, signed: readonly Buffer[], times: Buffer, rest: Buffer) =>
  createHmac(key.hash, key.secret)
    .update(Buffer.concat([...signed, wireName(key.name), uint(2, CLASS.ANY), uint(4, 0)]))
    .update(Buffer.concat([wireName(`hmac-${key.hash}`), times, rest]))
    .digest();

export function sign(message: Buffer, key: TsigKey, nowMs: number): { readonly signed: Buffer; readonly mac: Buffer } {
  const times = Buffer.concat([uint(6, Math.floor(nowMs / 1000)), uint(2, FUDGE_S)]);
  const rest = uint(2, 0, 0);
  const mac = macOf(key, [message], times, rest);
  const data = Buffer.concat([wireName(`hmac-${key.hash}`), times, withLength(mac), message.subarray(0, 2), rest]);
  const signed = Buffer.concat([message, record(key.name, TYPE.TSIG, CLASS.ANY, 0, data)]);
  signed.writeUInt16BE(message.readUInt16BE(ADDITIONAL_COUNT_AT) + 1, ADDITIONAL_COUNT_AT);
  return { signed, mac };
}

export interface Reply {
  readonly rcode: number;
  readonly tsigError: number;
  /** Signed with the key, in answer to the request with this MAC. */
  readonly authentic: boolean;
}

/** Throws a RangeError if the message is cut short. */
export function readReply(message: Buffer, key: TsigKey, requestMac: Buffer): Reply {
  const rcode = message.readUInt16BE(2) & 0xf;
  const start = lastRecordOf(message);
  if (start === undefined || message.readUInt16BE(afterName(message, start)) !== TYPE.TSIG) {
    return { rcode, tsigError: 0, authentic: false };
  }
  const timesAt = afterName(message, afterName(message, start) + 10);
  const idAt = timesAt + 10 + message.readUInt16BE(timesAt + 8);
  const mac = message.subarray(timesAt + 10, idAt);
  const unsigned = Buffer.from(message.subarray(0, start));
  unsigned.writeUInt16BE(message.readUInt16BE(ADDITIONAL_COUNT_AT) - 1, ADDITIONAL_COUNT_AT);
  const times = message.subarray(timesAt, timesAt + 8);
  const expected = macOf(key, [withLength(requestMac), unsigned], times, message.subarray(idAt + 2));
  return {
    rcode,
    tsigError: message.readUInt16BE(idAt + 2),
    authentic: mac.length === expected.length && timingSafeEqual(mac, expected),
  };
}

/** Where the last additional record begins. */
function lastRecordOf(message: Buffer): number | undefined {
  const additional = message.readUInt16BE(ADDITIONAL_COUNT_AT);
  if (additional === 0) return undefined;
  let at = HEADER_BYTES;
  for (let left = message.readUInt16BE(4); left > 0; left--) at = afterName(message, at) + 4;
  for (let left = message.readUInt16BE(6) + message.readUInt16BE(8) + additional; left > 1; left--) {
    const lengthAt = afterName(message, at) + 8;
    at = lengthAt + 2 + message.readUInt16BE(lengthAt);
  }
  return at;
}

function afterName(message: Buffer, start: number): number {
  for (let at = start; ;) {
    const length = message.readUInt8(at);
    if (length === 0) return at + 1;
    // A pointer to an earlier name.
    if (length >= 0xc0) return at + 2;
    at += length + 1;
  }
}
