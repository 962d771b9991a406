/**
 * Probes on the wire: a MAC, then JSON, then spaces up to the size that is being tested. Pure.
 *
 * Pods and strangers on the link can send to the probe ports, and a probe can move traffic, so each is authenticated
 * with a key that only the two agents have, for as long as both run.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { isRecord } from '../../../base/is-record.js';
import type { Carrier } from '../model.js';
import { parseEndpoint, type Endpoint } from '../wireguard/endpoints.js';
import { isMtu } from './mesh.js';
import { parsePath, type Path } from './pair.js';

export interface Probe {
  readonly type: 'ping' | 'pong';
  /** The monotonic time of the ping's sender, which the pong returns. */
  readonly sentMs: number;
  /** The size of the IP packet of a padded ping, which the pong returns. */
  readonly size?: number | undefined;
  /** The leader's choice, with the start of its probe key: a relay may deliver one from before a restart. */
  // On the wire, `turn` is the pair's `switchCount`.
  readonly use?: { readonly path: Path; readonly turn: number; readonly run: string } | undefined;
  /** Asks the receiver to forward it to that node; if `strict`, only over encrypted paths. */
  readonly to?: { readonly node: string; readonly strict: boolean } | undefined;
  /** Set by the relay. */
  readonly from?: Forwarded | undefined;
}

export interface Forwarded {
  readonly node: string;
  /** Where the relay's WireGuard sees that node: behind a NAT, the mapping to aim at. */
  readonly endpoint: Endpoint | undefined;
  /** The lower of the relay's two paths. */
  readonly mtu: number | undefined;
  readonly encrypted: boolean;
}

export interface ProbeContext {
  readonly key: Buffer;
  readonly sender: string;
  readonly carrier: Carrier;
}

const MAC_BYTES = 16;
const IP_AND_UDP_BYTES = 28;

const macOf = ({ key, sender, carrier }: ProbeContext, body: Uint8Array) =>
  createHmac('sha256', key).update(`skein probe ${sender} ${carrier}\n`).update(body).digest().subarray(0, MAC_BYTES);

export function encodeProbe(context: ProbeContext, probe: Probe): Buffer {
  const length = probe.type === 'ping' ? (probe.size ?? 0) - IP_AND_UDP_BYTES - MAC_BYTES : 0;
  const body = Buffer.from(JSON.stringify(probe).padEnd(length));
  return Buffer.concat([macOf(context, body), body]);
}

/** Undefined for anything that is not a well-formed probe of that sender. */
export function decodeProbe(context: ProbeContext, packet: Buffer): Probe | undefined {
  const body = packet.subarray(MAC_BYTES);
  if (body.length === 0 || !timingSafeEqual(packet.subarray(0, MAC_BYTES), macOf(context, body))) return undefined;
  const value = parseJson(body);
  if (!isRecord(value)) return undefined;
  const { type, sentMs, size, use, to, from } = value;
  if ((type !== 'ping' && type !== 'pong') || typeof sentMs !== 'number') return undefined;
  return {
    type,
    sentMs,
    size: isMtu(size) ? size : undefined,
    use: isRecord(use) ? parseUse(use) : undefined,
    to: isRecord(to) ? { node: nameOf(to['node']), strict: to['strict'] !== false } : undefined,
    from: isRecord(from) ? parseForwarded(from) : undefined,
  };
}

export function parseJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(Buffer.from(bytes).toString());
  } catch {
    return undefined;
  }
}

const nameOf = (value: unknown) => (typeof value === 'string' ? value : '');

function parseUse({ path: text, turn, run }: Record<string, unknown>): Probe['use'] {
  const path = parsePath(text);
  return path && typeof turn === 'number' && typeof run === 'string' ? { path, turn, run } : undefined;
}

const parseForwarded = ({ node, endpoint, mtu, encrypted }: Record<string, unknown>): Forwarded => ({
  node: nameOf(node),
  endpoint: parseEndpoint(endpoint),
  mtu: isMtu(mtu) ? mtu : undefined,
  encrypted: encrypted === true,
});
