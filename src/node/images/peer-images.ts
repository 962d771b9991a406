/**
 * Images that other nodes have. A node without an image asks its peers before a registry, so that a cluster needs no
 * registry and an image crosses the outside link once.
 */
import type { Readable } from 'node:stream';
import { errorText, type Logger } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import { NodeCallError, type NodeCalls } from '../../client/node-calls/calls.js';
import type { Allowed } from './pull-records.js';

/** An image that at least one peer has. */
export interface PeerImage {
  readonly reference: string;
  readonly id: string;
  readonly sizeBytes: number;
  /** Whose credentials let a pod use it. */
  readonly allowed?: Allowed;
  /** Its names by digest, as far as the peers know them. */
  readonly digests?: readonly string[];
  /** The peers that have it, in the order to ask them. */
  readonly peers: readonly string[];
}

export interface PeerImages {
  /**
   * Finds the peers that have an image; undefined when no reachable peer does. Does not throw for unreachable peers.
   */
  find(reference: string): Promise<PeerImage | undefined>;
  /** Opens the image's `docker save` archive. Throws when no peer sends it. */
  open(source: PeerImage): Promise<Readable>;
}

export interface PeerImageClient {
  /** The {@link peerLabel} of each peer to ask, without this node. */
  peers(): readonly string[];
  /** `linux/amd64`; absent: any image will do. */
  readonly platform?: string;
  readonly calls: NodeCalls;
}

/**
 * Labels are compared to decide which node keeps an image, so all nodes must order them alike. The name distinguishes
 * two sites' nodes that have the same address.
 */
export const peerLabel = ({ name, server }: { readonly name: string; readonly server: string }): string =>
  `${server}/${name}`;
const nodeIn = (label: string) => label.slice(label.lastIndexOf('/') + 1);

/** The most peers queried for one image: a sample is enough, and a query costs each of them an engine call. */
const MAX_PEERS_ASKED = 16;

/** {@link PeerImages} over the `images` methods. */
export class HttpPeerImages implements PeerImages {
  constructor(
    private readonly client: PeerImageClient,
    private readonly deps: { readonly random: Random; readonly log: Logger },
  ) {}

  async find(reference: string): Promise<PeerImage | undefined> {
    // A random order spreads the load of a rollout over all that have the image.
    const asked = shuffled(this.client.peers(), this.deps.random).slice(0, MAX_PEERS_ASKED);
    const answers = await Promise.all(asked.map((peer) => this.ask(peer, reference)));
    const holders = answers.filter((answer) => answer !== undefined);
    const first = holders[0];
    if (!first) return undefined;
    const same = holders.filter((holder) => holder.id === first.id);
    const allowed = same.every((holder) => holder.allowed)
      ? { allowed: same.flatMap((holder) => holder.allowed ?? []) }
      : {};
    return {
      reference,
      id: first.id,
      sizeBytes: first.sizeBytes,
      digests: same.flatMap((holder) => holder.digests ?? []),
      peers: same.map((holder) => holder.peer),
      ...allowed,
    };
  }

  async open(source: PeerImage): Promise<Readable> {
    const failures: string[] = [];
    for (const peer of source.peers) {
      try {
        return (await this.client.calls.call(nodeIn(peer), 'images.save', { ref: source.reference })).content;
      } catch (error) {
        failures.push(`${peer}: ${errorText(error)}`);
      }
    }
    throw new Error(`no peer sent image "${source.reference}": ${failures.join('; ')}`);
  }

  private async ask(peer: string, ref: string) {
    const { calls, platform } = this.client;
    try {
      return { ...(await calls.call(nodeIn(peer), 'images.status', { ref, platform })), peer };
    } catch (error) {
      if (!(error instanceof NodeCallError))
        this.deps.log.debug('peer could not be asked for an image', { peer, reference: ref, error: errorText(error) });
      return undefined;
    }
  }
}

function shuffled<T>(values: readonly T[], random: Random): T[] {
  return values
    .map((value) => ({ value, rank: random.next() }))
    .toSorted((a, b) => a.rank - b.rank)
    .map(({ value }) => value);
}
