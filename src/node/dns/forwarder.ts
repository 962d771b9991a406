/**
 * Hands questions about other zones to other resolvers, as they came and over the same transport. Each question
 * gets a socket (so a port) and an id of its own, which is what makes forged replies hard (RFC 5452). Bounded in number
 * and time.
 */
import { createSocket } from 'node:dgram';
import { connect } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { FairPool, type Holder } from '../../base/fair-pool.js';
import type { Random } from '../../base/random.js';
import { FrameReader, framed } from './tcp-frame.js';

export interface Address {
  readonly ip: string;
  readonly port: number;
}

export interface ForwarderOptions {
  /** How long one resolver may take, in milliseconds. */
  readonly timeoutMs: number;
  /** Most questions under way; further ones are refused at once. */
  readonly maxInFlight: number;
}

interface Flight extends Holder {
  isEvicted: boolean;
  giveUp?: () => void;
}

export class Forwarder {
  private readonly inFlight = new FairPool(() => this.options.maxInFlight);
  private readonly open = new Set<() => void>();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly random: Random },
    private readonly options: ForwarderOptions,
  ) {}

  /**
   * Queries the resolvers in turn and returns the first reply that is not SERVFAIL or REFUSED, or else the last reply;
   * undefined when none replies. When too many queries are in flight, the caller with the most loses its newest.
   */
  async ask(
    servers: readonly Address[],
    query: Buffer,
    transport: 'udp' | 'tcp',
    caller = '',
  ): Promise<Buffer | undefined> {
    const flight: Flight = {
      caller,
      isEvicted: false,
      size: () => 1,
      evict() {
        flight.isEvicted = true;
        flight.giveUp?.();
      },
    };
    this.inFlight.charge(flight);
    try {
      let failure: Buffer | undefined;
      for (const address of servers) {
        const reply = flight.isEvicted ? undefined : await this.askOne(query, transport, address, flight);
        if (reply && !isFailure(reply)) return reply;
        failure = reply ?? failure;
      }
      return failure;
    } finally {
      this.inFlight.release(flight);
    }
  }

  /** Gives up everything under way. */
  stop(): void {
    for (const close of this.open) close();
  }

  private async askOne(
    query: Buffer,
    transport: 'udp' | 'tcp',
    address: Address,
    flight: Flight,
  ): Promise<Buffer | undefined> {
    const asked = Buffer.from(query);
    asked.writeUInt16BE(this.deps.random.int(65_536), 0);
    const result = Promise.withResolvers<Buffer | undefined>();
    // This ignores its arguments: whatever error a socket reports, the next resolver is tried.
    const giveUp = () => result.resolve(undefined);
    const judge = (reply: Buffer) => {
      if (answers(reply, asked)) result.resolve(reply);
    };
    const exchange = transport === 'udp' ? exchangeUdp : exchangeTcp;
    const close = exchange(asked, address, judge, giveUp);
    const cancel = this.deps.clock.timer(this.options.timeoutMs, giveUp);
    this.open.add((flight.giveUp = giveUp));
    const reply = await result.promise;
    this.open.delete(giveUp);
    cancel();
    close();
    if (!reply) return undefined;
    const out = Buffer.from(reply);
    query.copy(out, 0, 0, 2);
    return out;
  }
}

const [SERVFAIL, REFUSED] = [2, 5];
const isFailure = (reply: Buffer) => [SERVFAIL, REFUSED].includes(reply.readUInt8(3) & 0x0f);

/** Whether this is a response to that very question. */
function answers(reply: Buffer, query: Buffer): boolean {
  if (reply.length < 12 || reply.readUInt16BE(0) !== query.readUInt16BE(0) || (reply.readUInt8(2) & 0x80) === 0) {
    return false;
  }
  // A refusal may leave the question out.
  if (reply.readUInt16BE(4) === 0) return true;
  let end = 12;
  while (end < query.length && query[end] !== 0) end += (query[end] as number) + 1;
  const question = (bytes: Buffer) =>
    bytes
      .subarray(12, end + 5)
      .toString('latin1')
      .toLowerCase();
  return question(reply) === question(query);
}

function exchangeUdp(query: Buffer, { ip, port }: Address, judge: (reply: Buffer) => void, finish: () => void) {
  const socket = createSocket(ip.includes(':') ? 'udp6' : 'udp4');
  socket.on('error', finish);
  socket.on('message', judge);
  // On a connected socket the kernel drops datagrams from other senders, and reports an unreachable port. A callback of
  // `connect` would also be called after a failure, such as a missing route.
  socket.once('connect', () => {
    socket.send(query, (error) => {
      if (error) finish();
    });
  });
  socket.connect(port, ip);
  return () => socket.close();
}

function exchangeTcp(query: Buffer, { ip, port }: Address, judge: (reply: Buffer) => void, finish: () => void) {
  const socket = connect(port, ip);
  const reader = new FrameReader();
  socket.on('error', finish);
  socket.on('close', finish);
  socket.on('data', (chunk: Buffer) => {
    for (const frame of reader.push(chunk)) judge(frame);
  });
  socket.write(framed(query));
  return () => socket.destroy();
}
