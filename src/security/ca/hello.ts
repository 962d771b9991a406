/** What peers say to each other when they connect, by which each finds out whether the other belongs to the cluster. */
import { parseRange, type VersionRange } from '../../base/version-range.js';
import type { NodeIdentity } from './identity-store.js';
import { checkMembership } from './membership-record.js';

/** Which formats a peer's build knows, and the level of the cluster as the peer has it. */
export interface PeerFormats {
  readonly formats: VersionRange;
  readonly level: number;
}

/** One boot of the peer's machine. */
interface HelloInstance {
  readonly id: string;
  readonly uptimeMs: number;
}

/** What a hello that names no formats is taken for. */
const UNSAID: PeerFormats = { formats: { oldest: 1, newest: 1 }, level: 1 };

/**
 * What peers say to each other when they connect; JSON with the membership record in base64. Every build can read the
 * hello of every other: fields are added, and none is ever changed.
 */
export function membershipHello(
  identity: Pick<NodeIdentity, 'membership'>,
  addresses: readonly string[],
  { formats, level }: PeerFormats = UNSAID,
  hosts?: readonly string[],
  instance?: HelloInstance,
): Uint8Array {
  const record = Buffer.from(identity.membership).toString('base64');
  return Buffer.from(
    JSON.stringify({
      version: 1,
      record,
      addresses,
      formats: [formats.oldest, formats.newest],
      level,
      hosts,
      instance,
    }),
  );
}

/** Undefined for a hello without one, and for a hello that {@link verifyHello} refuses as unreadable. */
export function instanceInHello(hello: Uint8Array): HelloInstance | undefined {
  try {
    const { id, uptimeMs } = (JSON.parse(Buffer.from(hello).toString()) as { instance: Record<string, unknown> })
      .instance;
    return typeof id === 'string' && typeof uptimeMs === 'number' ? { id, uptimeMs } : undefined;
  } catch {
    return undefined;
  }
}

/** Judges a hello of a peer whose id the connection has proved. */
export function verifyHello(
  identity: Pick<NodeIdentity, 'clusterId' | 'caCertPem'>,
  peerId: string,
  hello: Uint8Array,
):
  | ({
      readonly ok: true;
      readonly nodeName: string;
      readonly addresses: readonly string[];
      /** The IP addresses of its machine. */
      readonly hosts?: readonly string[];
      readonly witness?: true;
    } & PeerFormats)
  | { readonly ok: false; readonly reason: string } {
  let record: Uint8Array;
  let addresses: readonly string[];
  let said: PeerFormats & { readonly hosts?: readonly string[] };
  try {
    const fields = JSON.parse(Buffer.from(hello).toString()) as Readonly<Record<string, unknown>>;
    const { record: text, addresses: places, level, hosts } = fields;
    if (typeof text !== 'string' || !Array.isArray(places)) throw new Error('fields are missing');
    record = Buffer.from(text, 'base64');
    addresses = places.filter((address) => typeof address === 'string').slice(0, 16);
    said = {
      formats: parseRange(fields['formats']) ?? UNSAID.formats,
      level: typeof level === 'number' ? level : UNSAID.level,
      ...(Array.isArray(hosts) ? { hosts: hosts.filter((host) => typeof host === 'string').slice(0, 64) } : {}),
    };
  } catch {
    return { ok: false, reason: 'its hello cannot be read' };
  }
  const check = checkMembership(identity.caCertPem, record, { clusterId: identity.clusterId, peerId });
  if (!check.ok) return check;
  const { nodeName, witness } = check.record;
  return { ok: true, nodeName, addresses, ...(witness ? { witness } : {}), ...said };
}
