/**
 * Speaks nfnetlink_queue (linux/netfilter/nfnetlink_queue.h) through one run of holder.c. Packets stay in the kernel,
 * which limits each queue, and only their headers come here.
 */
import { spawn, type ChildProcessByStdio } from 'node:child_process';
import type { Readable, Writable } from 'node:stream';
import { getSystemErrorName } from 'node:util';
import { MAX_HELD_PACKETS } from '../../api/skein/sleep.js';
import type { Clock } from '../../base/clock.js';
import { formatIp6 } from '../../base/ipv6.js';

export interface Packet {
  readonly queue: number;
  readonly id: number;
  readonly source: string;
  /** Such as `80/TCP`; undefined if IPv6 extension headers hide it. */
  readonly port: string | undefined;
}

export interface HolderListener {
  onPacket(packet: Packet): void;
  /** The program has ended by itself, and the packets that it held are lost. */
  onEnd(why: string): void;
}

export class HolderError extends Error {
  readonly code = 'ERR_PACKET_HOLDER';
}

const MESSAGE = { error: 2, packet: 0x300, verdict: 0x301, config: 0x302 } as const;
const FLAG = { request: 1, ack: 4 } as const;
const CONFIG = { command: 1, params: 2, maxLength: 3 } as const;
const ATTRIBUTE = { packetHeader: 1, verdict: 2, payload: 10 } as const;
const [BIND, COPY_PACKET, ACCEPT] = [1, 2, 1];
/** `nlmsghdr` and `nfgenmsg`. */
const HEADER_BYTES = 20;
/** The longest IPv4 header, and the ports. */
const COPIED_BYTES = 64;
const ANSWER_MS = 30_000;
const PROTOCOLS: Readonly<Record<number, string>> = { 6: 'TCP', 17: 'UDP' };

const aligned = (length: number) => (length + 3) & ~3;

/** Netlink's own fields are in the machine's byte order, and netfilter's in that of the network. */
function attribute(type: number, ...words: number[]): Buffer {
  const bytes = Buffer.alloc(4 + 4 * words.length);
  bytes.writeUInt16LE(bytes.length, 0);
  bytes.writeUInt16LE(type, 2);
  words.forEach((word, index) => bytes.writeUInt32BE(word, 4 + 4 * index));
  return bytes;
}

function request(type: number, flags: number, queue: number, ...attributes: Buffer[]): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), ...attributes]);
  bytes.writeUInt32LE(bytes.length, 0);
  bytes.writeUInt16LE(type, 4);
  bytes.writeUInt16LE(FLAG.request | flags, 6);
  // The sequence number says which queue an acknowledgement is for.
  bytes.writeUInt32LE(flags & FLAG.ack ? queue : 0, 8);
  bytes.writeUInt16BE(queue, 18);
  return bytes;
}

function packetIn(message: Buffer): Packet {
  let id = 0;
  // A short packet reads as if zeros followed it.
  const ip = Buffer.alloc(COPIED_BYTES);
  for (let at = HEADER_BYTES; at < message.length; at += aligned(message.readUInt16LE(at))) {
    const type = message.readUInt16LE(at + 2);
    if (type === ATTRIBUTE.packetHeader) id = message.readUInt32BE(at + 4);
    if (type === ATTRIBUTE.payload) message.copy(ip, 0, at + 4, at + message.readUInt16LE(at));
  }
  const isIpv6 = ip.readUInt8(0) >> 4 === 6;
  const source = isIpv6 ? formatIp6(BigInt(`0x${ip.toString('hex', 8, 24)}`)) : ip.subarray(12, 16).join('.');
  const protocol = PROTOCOLS[ip.readUInt8(isIpv6 ? 6 : 9)];
  const port = ip.readUInt16BE((isIpv6 ? 40 : (ip.readUInt8(0) & 15) * 4) + 2);
  return { queue: message.readUInt16BE(18), id, source, port: protocol && `${port}/${protocol}` };
}

export class Holder {
  private readonly child: ChildProcessByStdio<Writable, Readable, null>;
  private readonly queues = new Map<number, PromiseWithResolvers<void>>();
  private rest: Buffer = Buffer.alloc(0);
  isOver = false;

  constructor(
    path: string,
    private readonly clock: Clock,
    private readonly listener: HolderListener,
  ) {
    this.child = spawn(path, [], { stdio: ['pipe', 'pipe', 'ignore'] });
    this.child.on('error', (error) => this.fail(error.message));
    this.child.on('close', (code, signal) => this.fail(signal ?? (code ? getSystemErrorName(-code) : 'end of input')));
    this.child.stdin.on('error', () => undefined);
    this.child.stdout.on('data', (data: Buffer) => this.read(data));
  }

  /** Takes a queue for as long as the program runs. Does nothing for one that it has. */
  bind(queue: number): Promise<void> {
    const known = this.queues.get(queue);
    if (known) return known.promise;
    const bound = Promise.withResolvers<void>();
    this.queues.set(queue, bound);
    const settings = [
      attribute(CONFIG.command, BIND << 24),
      attribute(CONFIG.params, COPIED_BYTES, COPY_PACKET << 24),
      attribute(CONFIG.maxLength, MAX_HELD_PACKETS),
    ];
    this.child.stdin.write(request(MESSAGE.config, FLAG.ack, queue, ...settings));
    return bound.promise.finally(this.clock.timer(ANSWER_MS, () => this.fail('no answer')));
  }

  release(packets: readonly Packet[]): void {
    const verdict = ({ queue, id }: Packet) =>
      request(MESSAGE.verdict, 0, queue, attribute(ATTRIBUTE.verdict, ACCEPT, id));
    if (packets.length > 0) this.child.stdin.write(Buffer.concat(packets.map(verdict)));
  }

  /** What has been released still reaches the kernel. */
  close(): void {
    this.isOver = true;
    this.child.stdin.end();
  }

  private fail(why: string): void {
    for (const bound of this.queues.values()) bound.reject(new HolderError(`the packet holder ended: ${why}`));
    if (this.isOver) return;
    this.isOver = true;
    this.child.kill('SIGKILL');
    this.listener.onEnd(why);
  }

  private read(data: Buffer): void {
    this.rest = Buffer.concat([this.rest, data]);
    while (this.rest.length >= HEADER_BYTES && this.rest.length >= aligned(this.rest.readUInt32LE(0))) {
      const message = this.rest.subarray(0, this.rest.readUInt32LE(0));
      this.rest = this.rest.subarray(aligned(message.length));
      const type = message.readUInt16LE(4);
      if (type === MESSAGE.packet) this.listener.onPacket(packetIn(message));
      if (type === MESSAGE.error) this.acknowledge(message.readUInt32LE(8), message.readInt32LE(16));
    }
  }

  /** A verdict fails if the kernel has dropped its packet already. Nothing waits for that answer. */
  private acknowledge(queue: number, error: number): void {
    const bound = this.queues.get(queue);
    if (error === 0) return bound?.resolve();
    this.queues.delete(queue);
    bound?.reject(new HolderError(`the kernel refused netfilter queue ${queue}: ${getSystemErrorName(error)}`));
  }
}
