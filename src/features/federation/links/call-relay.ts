/**
 * Carries calls between the peers of this cluster, so that one connection between two clusters serves all peers of
 * both. A peer announces the clusters that it is connected to in a mesh attribute, and the calls travel in mesh
 * streams, through relays if need be.
 */
import { createHash } from 'node:crypto';
import type { Duplex } from 'node:stream';
import type { MeshPeer, PeerMesh } from '../../../p2p/peer-mesh.js';
import { MAX_HEADER_BYTES } from './calls.js';
import { encodeMessage, readMessage, type Message } from './messages.js';

const ATTRIBUTE = 'links';
const PROTOCOL = 'link';

export type LinkMesh = Pick<PeerMesh, 'selfId' | 'peers' | 'onChange' | 'setAttribute' | 'openStream' | 'onStream'>;

/** The first message of a mesh stream. */
export interface Envelope {
  readonly clusterId: string;
  /** `out`: to be sent on to that cluster. `in`: it came from there, and is for the receiver. */
  readonly direction: 'in' | 'out';
  readonly header: object;
}

/** Attributes are small. */
const tagOf = (clusterId: string) => createHash('sha256').update(clusterId).digest('base64url').slice(0, 8);

export class CallRelay {
  private announced: string | undefined;

  /** Without a mesh this process is the only peer. */
  constructor(private readonly mesh: LinkMesh | undefined) {}

  listen(take: (envelope: Message, stream: Duplex) => void): () => void {
    const ignore = this.mesh?.onStream(PROTOCOL, (from, stream) => {
      // A witness is a member of the mesh, but must not speak for this cluster or for a linked one.
      if (!this.mesh?.peers().some(({ id, witness }) => id === from && !witness)) return void stream.destroy();
      readMessage(stream, 2 * MAX_HEADER_BYTES).then(
        (envelope) => take(envelope, stream),
        () => stream.destroy(),
      );
    });
    return () => ignore?.();
  }

  onChange(listener: () => void): () => void {
    return this.mesh?.onChange(listener) ?? (() => undefined);
  }

  announce(clusterIds: readonly string[]): void {
    const tags = clusterIds.map(tagOf).sort().join(' ');
    if (tags !== this.announced) this.mesh?.setAttribute(ATTRIBUTE, (this.announced = tags));
  }

  /** The other living peers that run links. */
  peers(): MeshPeer[] {
    return (this.mesh?.peers() ?? []).filter(
      ({ id, witness, liveness, attributes }) =>
        id !== this.mesh?.selfId && !witness && liveness !== 'dead' && typeof attributes[ATTRIBUTE] === 'string',
    );
  }

  /** The other peers that have a connection to that cluster, the healthy ones first. */
  to(clusterId: string): MeshPeer[] {
    const tag = tagOf(clusterId);
    return this.peers()
      .filter(({ attributes }) => String(attributes[ATTRIBUTE]).split(' ').includes(tag))
      .sort((a, b) => Number(b.liveness === 'alive') - Number(a.liveness === 'alive'));
  }

  async open(peer: MeshPeer, envelope: Envelope): Promise<Duplex> {
    if (!this.mesh) throw new Error('there are no other peers');
    const stream = await this.mesh.openStream(peer.id, PROTOCOL);
    stream.write(encodeMessage(envelope));
    return stream;
  }
}
