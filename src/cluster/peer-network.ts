/**
 * Joins the store to the mesh: the replica's `PeerNetwork` made of a transport and a membership. Where only the link to
 * a peer is broken, messages take the way over a third one that vouches for it, one hop; their order is kept as long as
 * the way stays the same.
 */
import type { VersionRange } from '../base/version-range.js';
import { registeredMinorOf } from '../api/previous-release.js';
import type { MembershipView } from '../p2p/membership-view.js';
import type { PeerId, Transport } from '../p2p/transport.js';
import { FIRST_FORMAT, FORMATS } from '../api/formats.js';
import { pack, unpack } from '../store/log-entry.js';
import type { PeerNetwork } from '../store/replication/context.js';

const CHANNEL = 'store';
/** Messages for others, and from others: packed `[from, to, message]`. */
const DETOUR_CHANNEL = 'store-detour';
const SILENT: VersionRange = Object.freeze({ oldest: FIRST_FORMAT, newest: FIRST_FORMAT });

type Detoured = readonly [from: PeerId, to: PeerId, message: Uint8Array];

/**
 * Filters messages between a full peer and a witness: what the witness may see, and what it sends back. Undefined means
 * that the message is dropped.
 */
export interface MessageSeal {
  closed(message: Uint8Array): Uint8Array | undefined;
  opened(message: Uint8Array): Uint8Array | undefined;
  /** A message between full peers that a witness passes on; and as it was. */
  wrapped(message: Uint8Array): Uint8Array;
  unwrapped(message: Uint8Array): Uint8Array | undefined;
}

/**
 * Has to be made before the membership starts: it knows of a connection before anybody speaks of the peer.
 * @param seal absent on a witness itself, and where there are none.
 */
export function createPeerNetwork(
  transport: Transport,
  membership: MembershipView,
  own: VersionRange = FORMATS,
  seal?: MessageSeal,
): PeerNetwork {
  const self = transport.self.id;
  const formats = new Map<string, VersionRange>();
  /** What peers proved when they connected: kept, for messages may take another way later. */
  const proved = new Map<string, boolean>([[self, transport.self.witness === true]]);
  transport.subscribe({
    onConnected: (peer) => {
      formats.set(peer.id, peer.formats ?? SILENT);
      proved.set(peer.id, peer.witness === true);
    },
    onDisconnected: ({ id }) => formats.delete(id),
  });
  const isWitness = (peer: string) =>
    proved.get(peer) ?? membership.members().some(({ id, witness }) => id === peer && witness === true);
  return {
    self,
    isWitness,
    declinesRoles: (peer) =>
      membership
        .members()
        .some(
          ({ id, attributes }) => id === peer && (attributes['safeMode'] === true || attributes['leaving'] === true),
        ),
    send(to, content) {
      const toWitness = isWitness(to);
      const message = seal && toWitness ? seal.closed(content) : content;
      if (!message) return false;
      const via = membership.detour(to as PeerId);
      if (via === undefined) return transport.send(to as PeerId, CHANNEL, message);
      const passed = seal && !toWitness && isWitness(via) ? seal.wrapped(message) : message;
      return transport.send(via, DETOUR_CHANNEL, pack([self, to, passed]));
    },
    onMessage(listener) {
      const opened = (from: string, via: string, message: Uint8Array) => {
        if (!seal) return message;
        if (isWitness(from)) return seal.opened(message);
        // Unless a full peer wrapped it, a witness could speak in that peer's name.
        return isWitness(via) ? seal.unwrapped(message) : message;
      };
      const handler = (from: string, sent: Uint8Array, via = from) => {
        const message = opened(from, via, sent);
        if (message) listener(from, message);
      };
      const stops = [
        transport.onMessage(CHANNEL, handler),
        transport.onMessage(DETOUR_CHANNEL, (sender, envelope) => {
          const [from, to, message] = unpack(envelope) as Detoured;
          // A message is forwarded one hop only, from its author to its recipient. Messages from unknown or dead peers
          // are ignored.
          if (to !== self && from === sender) transport.send(to, DETOUR_CHANNEL, envelope);
          else if (to === self && membership.alive().includes(from)) handler(from, message, sender);
        }),
      ];
      return () => stops.forEach((stop) => stop());
    },
    alive: () => membership.alive(),
    isStopped(peer) {
      const member = membership.members().find(({ id, liveness }) => id === peer && liveness === 'dead');
      // A machine that shuts down may be off before it can refuse a connection.
      return member?.stopped === true || (member?.closedWhileHeard === true && member.attributes['leaving'] === true);
    },
    nameOf: (peer) => membership.members().find(({ id }) => id === peer)?.name,
    formatsOf: (peer) => (peer === self ? own : formats.get(peer)),
    kubernetesOf: (peer) => {
      // A dead peer's last report may be older than the registry's entry.
      const member = membership.members().find(({ id, liveness }) => id === peer && liveness !== 'dead');
      return registeredMinorOf(member?.attributes['version']);
    },
    rttMs: (peer) => {
      // Whole milliseconds keep a peer's reports equal at rest, so that the transport need not send them again.
      const ms = membership.shortestRttMs?.(peer as PeerId);
      return ms === undefined ? undefined : Math.ceil(ms);
    },
    busyMs: (peer) => membership.busyMs?.(peer as PeerId) ?? 0,
    onChange: (listener) => membership.onChange(listener),
  };
}
