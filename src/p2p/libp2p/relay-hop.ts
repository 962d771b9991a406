/**
 * The relay's side of libp2p's circuit relay v2 (libp2p/specs, relay/circuit-v2.md): a CONNECT on the hop protocol is
 * passed to its destination on the stop protocol, and the two streams are joined.
 *
 * The library's server is not used. It has no backpressure, and keeps all that the source sends in memory until the
 * circuit ends.
 */
import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import protobuf from 'protobufjs/minimal.js';

const { Reader, Writer } = protobuf;

/** Field numbers and values of `HopMessage`, `StopMessage` and `Peer`. */
const TYPE = 1;
const PEER = 2;
const PEER_ID = 1;
const HOP = { connect: 1, status: 2, statusField: 5 };
const STOP = { connect: 0, statusField: 4 };
const STATUS = { ok: 100, noReservation: 204, unexpected: 401 };
const [VARINT, BYTES] = [0, 2];
const MAX_MESSAGE_BYTES = 4_096;

export interface Hop {
  /** The multihash of the peer that asks. */
  readonly source: Uint8Array;
  /** Opens a stream of the stop protocol to that peer; undefined when it is not connected. */
  openStop(destination: Uint8Array): Promise<Duplex> | undefined;
  /** Ends the negotiation, not the circuit. */
  readonly signal: AbortSignal;
}

/** Resolves or rejects when the circuit ends. */
export async function relay(from: Duplex, hop: Hop): Promise<void> {
  let to: Duplex | undefined;
  try {
    const request = fieldsOf(await readMessage(from, hop.signal));
    const peer = request.get(PEER);
    const destination = peer instanceof Uint8Array ? fieldsOf(peer).get(PEER_ID) : undefined;
    if (request.get(TYPE) !== HOP.connect || !(destination instanceof Uint8Array))
      return await refuse(from, STATUS.unexpected, hop.signal);
    to = await hop.openStop(destination);
    if (!to) return await refuse(from, STATUS.noReservation, hop.signal);
    to.write(stopConnect(hop.source));
    const answer = fieldsOf(await readMessage(to, hop.signal));
    if (answer.get(STOP.statusField) !== STATUS.ok) throw new Error('the destination refused the circuit');
    from.write(hopStatus(STATUS.ok));
    await Promise.all([pipeline(from, to), pipeline(to, from)]);
  } finally {
    from.destroy();
    to?.destroy();
  }
}

const tag = (field: number, wireType: number) => field * 8 + wireType;

function hopStatus(status: number): Uint8Array {
  const message = Writer.create().fork().uint32(tag(TYPE, VARINT)).uint32(HOP.status);
  return message.uint32(tag(HOP.statusField, VARINT)).uint32(status).ldelim().finish();
}

function stopConnect(source: Uint8Array): Uint8Array {
  const peer = Writer.create().uint32(tag(PEER_ID, BYTES)).bytes(source).finish();
  const message = Writer.create().fork().uint32(tag(TYPE, VARINT)).uint32(STOP.connect);
  return message.uint32(tag(PEER, BYTES)).bytes(peer).ldelim().finish();
}

/** Resolves when the other side has closed too: a reset could overtake the answer. */
async function refuse(stream: Duplex, status: number, signal: AbortSignal): Promise<void> {
  await finished(stream.resume().end(hopStatus(status)), { signal });
}

/** The numbers and byte strings of a message. Throws when it is malformed. */
function fieldsOf(message: Uint8Array): Map<number, number | Uint8Array> {
  const fields = new Map<number, number | Uint8Array>();
  const reader = Reader.create(message);
  while (reader.pos < reader.len) {
    const key = reader.uint32();
    if (key % 8 === VARINT) fields.set(key >>> 3, reader.uint32());
    else if (key % 8 === BYTES) fields.set(key >>> 3, reader.bytes());
    else reader.skipType(key % 8);
  }
  return fields;
}

/** Reads one message that is prefixed with its length as a varint. What follows stays in the stream. */
async function readMessage(stream: Duplex, signal: AbortSignal): Promise<Uint8Array> {
  const ended = new Promise((resolve) => stream.once('end', resolve).once('close', resolve));
  const read = async (count: number): Promise<Buffer> => {
    const bytes = Buffer.alloc(count);
    for (let have = 0; have < count;) {
      // Takes what there is: while bytes are left in the stream, `readable` fires again at once.
      const part = stream.read(Math.min(count - have, stream.readableLength || 1)) as Buffer | null;
      if (part) have += part.copy(bytes, have);
      else if (stream.destroyed || stream.readableEnded) throw new Error('the stream ended within a message');
      else await Promise.race([once(stream, 'readable', { signal }), ended]);
    }
    return bytes;
  };
  const low = (await read(1)).readUInt8();
  const length = low < 128 ? low : low - 128 + (await read(1)).readUInt8() * 128;
  if (length === 0 || length > MAX_MESSAGE_BYTES) throw new Error(`a message of ${length} bytes`);
  return read(length);
}
