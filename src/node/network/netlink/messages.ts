/**
 * Pure: the messages of rtnetlink(7) by which a pod is connected, and what the kernel replies. For little-endian
 * machines.
 */
import { parseIp } from '../../../base/ipv4.js';
import { parseIp6 } from '../../../base/ipv6.js';

const HEADER_BYTES = 16;
const TYPE = { error: 2, newLink: 16, getLink: 18, newAddress: 20, newRoute: 24 } as const;
const [REQUEST, ACKNOWLEDGE, EXCLUSIVE, CREATE] = [0x1, 0x4, 0x200, 0x400];
const LINK = { address: 1, name: 3, mtu: 4, master: 10, info: 18, namespacePid: 19 } as const;
const INFO = { kind: 1, data: 2, portData: 5 } as const;
const VETH_PEER = 1;
const HAIRPIN = 4;
const UP = 1;
const ADDRESS = { address: 1, local: 2 } as const;
const NO_DAD = 2;
const ROUTE = { destination: 1, device: 4, gateway: 5 } as const;
const [MAIN_TABLE, AT_BOOT, UNICAST] = [254, 3, 1];
const SCOPE = { universe: 0, link: 253 } as const;
const [IPV4, IPV6] = [2, 10];

export interface Message {
  /** What it does, in the words of `ip`. */
  readonly text: string;
  readonly bytes: Buffer;
}

const aligned = (length: number) => (length + 3) & ~3;

function word(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

const name = (text: string) => Buffer.from(`${text}\0`);

function attribute(type: number, ...parts: readonly Buffer[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 4);
  return Buffer.concat([word(length + type * 0x10000), ...parts], aligned(length));
}

function message(text: string, type: number, flags: number, ...parts: readonly Buffer[]): Message {
  const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), ...parts]);
  bytes.writeUInt32LE(bytes.length, 0);
  bytes.writeUInt16LE(type, 4);
  bytes.writeUInt16LE(REQUEST | ACKNOWLEDGE | flags, 6);
  return { text, bytes };
}

/** The beginning of all that is about a device: it is known by its name, and these flags are set. */
const device = (deviceName: string, flags = 0) =>
  Buffer.concat([Buffer.alloc(8), word(flags), word(flags), attribute(LINK.name, name(deviceName))]);

function addressOf(text: string): { readonly family: number; readonly bytes: Buffer } {
  const number = parseIp(text) ?? parseIp6(text);
  if (number === undefined) throw new Error(`not an address: ${text}`);
  const [family, digits] = typeof number === 'number' ? [IPV4, 8] : [IPV6, 32];
  return { family, bytes: Buffer.from(number.toString(16).padStart(digits, '0'), 'hex') };
}

/** The reply contains the link's index. */
export const showLink = (link: string): Message => message(`link show ${link}`, TYPE.getLink, 0, device(link));

export interface VethPair {
  readonly name: string;
  readonly mtu: number;
  /** The index of the bridge that this end is a port of. */
  readonly bridge: number;
  /** The other end, in the namespace of a process. */
  readonly peer: { readonly name: string; readonly hardwareAddress: string; readonly pid: number };
}

/** Creates a veth pair with this end up. */
export function addVeth({ name: link, mtu, bridge, peer }: VethPair): Message {
  const other = attribute(
    VETH_PEER,
    device(peer.name),
    attribute(LINK.address, Buffer.from(peer.hardwareAddress.replaceAll(':', ''), 'hex')),
    attribute(LINK.mtu, word(mtu)),
    attribute(LINK.namespacePid, word(peer.pid)),
  );
  return message(
    `link add ${link} type veth`,
    TYPE.newLink,
    CREATE | EXCLUSIVE,
    device(link, UP),
    attribute(LINK.mtu, word(mtu)),
    attribute(LINK.master, word(bridge)),
    attribute(LINK.info, attribute(INFO.kind, name('veth')), attribute(INFO.data, other)),
  );
}

export function setHairpin(link: string): Message {
  const port = attribute(INFO.portData, attribute(HAIRPIN, Buffer.of(1)));
  return message(`link set ${link} hairpin on`, TYPE.newLink, 0, device(link), attribute(LINK.info, port));
}

export const setUp = (link: string): Message => message(`link set ${link} up`, TYPE.newLink, 0, device(link, UP));

/** Adds the address of one host, in either family; one of IPv6 can be used at once. */
export function addAddress(index: number, address: string): Message {
  const { family, bytes } = addressOf(address);
  return message(
    `addr add ${address}`,
    TYPE.newAddress,
    CREATE | EXCLUSIVE,
    Buffer.of(family, bytes.length * 8, family === IPV6 ? NO_DAD : 0, SCOPE.universe),
    word(index),
    attribute(ADDRESS.local, bytes),
    attribute(ADDRESS.address, bytes),
  );
}

function route(text: string, index: number, [family, bits, scope]: readonly [number, number, number], to: Buffer) {
  const head = Buffer.of(family, bits, 0, 0, MAIN_TABLE, AT_BOOT, scope, UNICAST, 0, 0, 0, 0);
  return message(text, TYPE.newRoute, CREATE | EXCLUSIVE, head, to, attribute(ROUTE.device, word(index)));
}

/** Adds a route to a host at the other end of the device. */
export function addNeighbour(index: number, address: string): Message {
  const { family, bytes } = addressOf(address);
  const scope = family === IPV4 ? SCOPE.link : SCOPE.universe;
  return route(`route add ${address}`, index, [family, bytes.length * 8, scope], attribute(ROUTE.destination, bytes));
}

export function addDefaultRoute(index: number, gateway: string): Message {
  const { family, bytes } = addressOf(gateway);
  return route(`route add default via ${gateway}`, index, [family, 0, SCOPE.universe], attribute(ROUTE.gateway, bytes));
}

export interface Reply {
  /** An error number; 0 when it was done. */
  readonly error: number;
  /** The index of the requested device. */
  readonly index: number | undefined;
}

/** Returns one reply for each message, in their order. */
export function repliesIn(bytes: Buffer): Reply[] {
  const replies: Reply[] = [];
  let index: number | undefined;
  for (let at = 0; at + HEADER_BYTES + 8 <= bytes.length;) {
    const type = bytes.readUInt16LE(at + 4);
    if (type === TYPE.newLink) index = bytes.readInt32LE(at + HEADER_BYTES + 4);
    if (type === TYPE.error) {
      replies.push({ error: Math.abs(bytes.readInt32LE(at + HEADER_BYTES)), index });
      index = undefined;
    }
    at += Math.max(HEADER_BYTES, aligned(bytes.readUInt32LE(at)));
  }
  return replies;
}
