/**
 * Gossip on top of gossipsub, with what it lacks: an envelope with a nonce (it drops repeated payloads) and the
 * sender's id (as the sender claims it: every peer that gets this far is admitted), duplicate removal across both ways
 * of delivery, and direct delivery over streams where gossipsub has no way yet or any more (it loses early messages in
 * small clusters, and everything beyond its message limit, without a word). It also stops sending to a peer when the
 * older of two connections to it is aborted, so each way of delivery forwards what came by the other.
 */
import type { GossipSub } from '@libp2p/gossipsub';
import type { Stream } from '@libp2p/interface';
import type { Random } from '../../base/random.js';
import type { PeerId } from '../transport.js';
import type { Node } from './node.js';

/** The channel of envelopes that are delivered directly. */
export const GOSSIP_CHANNEL = 'skein.gossip';
const NONCE_BYTES = 12;
/** Larger messages go over streams at once: gossipsub's own limit is about four times this. */
const MAX_GOSSIP_BYTES = 1024 * 1024;

export interface GossipOptions {
  /** How many envelopes are remembered to drop duplicates. */
  readonly maxSeen: number;
  /** With up to this many peers, each one that gossipsub has not reached is sent the message directly. */
  readonly directUpTo: number;
}

type Handler = (from: PeerId | undefined, message: Uint8Array) => void;

export class Gossip {
  private readonly handlers = new Map<string, Set<Handler>>();
  private readonly seen = new Set<string>();
  private pubsub: GossipSub | undefined;

  constructor(
    private readonly self: PeerId,
    private readonly random: Random,
    private readonly options: GossipOptions,
    private readonly direct: {
      peers(): readonly PeerId[];
      send(to: PeerId, envelope: Uint8Array): void;
      failed(error: unknown): void;
      handlerFailed(topic: string, error: unknown): void;
    },
  ) {}

  /** Begins to use gossipsub, for the topics that have handlers already, too. */
  attach(node: Node): void {
    const { pubsub } = node.services;
    this.pubsub = pubsub;
    pubsub.addEventListener('message', ({ detail: { topic, data } }) => {
      const from = this.deliver(data)?.from;
      if (from !== undefined) this.fillIn(data, new Set([from, ...withinReach(node, topic)]));
    });
    for (const topic of this.handlers.keys()) pubsub.subscribe(topic);
  }

  detach(): void {
    this.pubsub = undefined;
  }

  on(topic: string, handler: Handler): () => void {
    const present = this.handlers.get(topic);
    if (present) present.add(handler);
    else {
      this.handlers.set(topic, new Set([handler]));
      this.pubsub?.subscribe(topic);
    }
    return () => this.handlers.get(topic)?.delete(handler);
  }

  publish(topic: string, message: Uint8Array): void {
    if (!this.pubsub) return;
    const nonce = this.random.bytes(NONCE_BYTES);
    this.remember(Buffer.from(nonce).toString('latin1'));
    const envelope = encode(nonce, this.self, topic, message);
    if (envelope.length > MAX_GOSSIP_BYTES) this.sendTo(this.direct.peers(), envelope);
    else this.spread(topic, envelope, []);
  }

  /** An envelope from a stream. Malformed ones are dropped. */
  receive(envelope: Uint8Array): void {
    const decoded = this.deliver(envelope);
    if (decoded && this.handlers.has(decoded.topic) && envelope.length <= MAX_GOSSIP_BYTES)
      this.spread(decoded.topic, envelope, [decoded.from]);
  }

  /** `informed` are the peers that have the envelope already. */
  private spread(topic: string, envelope: Uint8Array, informed: readonly PeerId[]): void {
    this.pubsub?.publish(topic, envelope).then(
      ({ recipients }) => this.fillIn(envelope, new Set([...informed, ...recipients.map(String)])),
      (error: unknown) => {
        this.direct.failed(error);
        this.fillIn(envelope, new Set(informed));
      },
    );
  }

  /** Calls the handlers. Undefined if the envelope is malformed or a duplicate. */
  private deliver(envelope: Uint8Array): Envelope | undefined {
    const decoded = decode(envelope);
    if (!decoded || !this.remember(decoded.nonce)) return undefined;
    for (const handler of this.handlers.get(decoded.topic) ?? []) {
      try {
        handler(decoded.from, decoded.message);
      } catch (error) {
        // Thrown from an event listener of gossipsub, it would end the process.
        this.direct.handlerFailed(decoded.topic, error);
      }
    }
    return decoded;
  }

  private fillIn(envelope: Uint8Array, reached: ReadonlySet<string>): void {
    const peers = this.direct.peers();
    if (reached.size > 0 && peers.length > this.options.directUpTo) return;
    const missed = peers.filter((peer) => !reached.has(peer));
    this.sendTo(missed.slice(0, this.options.directUpTo), envelope);
  }

  private sendTo(peers: readonly PeerId[], envelope: Uint8Array): void {
    for (const peer of peers) this.direct.send(peer, envelope);
  }

  /** False when it was known already. */
  private remember(nonce: string): boolean {
    if (this.seen.has(nonce)) return false;
    this.seen.add(nonce);
    if (this.seen.size > this.options.maxSeen) {
      for (const oldest of this.seen) {
        this.seen.delete(oldest);
        break;
      }
    }
    return true;
  }
}

/** The subscribers to which gossipsub has a stream. It opens no new one on a connection that it has seen before. */
function withinReach(node: Node, topic: string): string[] {
  const { pubsub } = node.services;
  const carriesGossip = ({ direction, protocol }: Stream) =>
    direction === 'outbound' && pubsub.protocols.includes(protocol);
  return pubsub
    .getSubscribers(topic)
    .filter((peer) => node.getConnections(peer).some(({ streams }) => streams.some(carriesGossip)))
    .map(String);
}

interface Envelope {
  readonly nonce: string;
  readonly from: PeerId;
  readonly topic: string;
  readonly message: Uint8Array;
}

/** Layout: nonce, then sender and topic each with a length byte before it, then the message. */
function encode(nonce: Uint8Array, from: string, topic: string, message: Uint8Array): Uint8Array {
  const [sender, name] = [Buffer.from(from), Buffer.from(topic)];
  if (sender.length > 255 || name.length > 255) throw new Error('the name of a topic may have 255 bytes');
  return Buffer.concat([nonce, Uint8Array.of(sender.length), sender, Uint8Array.of(name.length), name, message]);
}

function decode(envelope: Uint8Array): Envelope | undefined {
  const bytes = Buffer.from(envelope.buffer, envelope.byteOffset, envelope.length);
  const fromEnd = NONCE_BYTES + 1 + (bytes[NONCE_BYTES] ?? 0);
  const topicEnd = fromEnd + 1 + (bytes[fromEnd] ?? 0);
  if (topicEnd > bytes.length) return undefined;
  return {
    nonce: bytes.toString('latin1', 0, NONCE_BYTES),
    from: bytes.toString('utf8', NONCE_BYTES + 1, fromEnd) as PeerId,
    topic: bytes.toString('utf8', fromEnd + 1, topicEnd),
    message: new Uint8Array(bytes.buffer, bytes.byteOffset + topicEnd, bytes.length - topicEnd),
  };
}
