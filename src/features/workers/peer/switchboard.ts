/**
 * A peer's part in the workers' pod network: it passes their messages on, and shows its own pod network peers and
 * workers as one mesh.
 */
import { parseEnvelope, type Envelope } from '../../../api/workers/protocol.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import type { PathMesh } from '../../../node/network/paths/mesh.js';
import type { PeerMesh } from '../../../p2p/peer-mesh.js';
import type { WorkerDirectory, WorkerMember } from './directory.js';
import { WorkerChannels } from './channels.js';

const CHANNEL = 'worker-message';
/** For this long after a worker's message came through a peer, messages to that worker go only through that peer. */
const ROUTE_MS = 2_000;

export interface SwitchboardDeps {
  readonly clock: Clock;
  readonly peerMesh: PeerMesh;
  readonly workers: WorkerDirectory;
  /** False when the worker's feed is not from this peer. */
  readonly deliver: (worker: WorkerMember, envelope: Envelope) => boolean;
}

export class Switchboard {
  private readonly channels: WorkerChannels;
  private readonly routes = new WeakMap<WorkerMember, { readonly peer: string; readonly atMs: number }>();

  constructor(private readonly deps: SwitchboardDeps) {
    this.channels = new WorkerChannels(deps.peerMesh.selfId, (envelope) => this.forward(envelope));
  }

  listen(): Cancel {
    const { clock, peerMesh, workers, deliver } = this.deps;
    return peerMesh.onMessage(CHANNEL, (peer, bytes) => {
      const envelope = decode(bytes);
      if (!envelope) return;
      const [sender, receiver] = [workers.withId(envelope.from), workers.withId(envelope.to)];
      if (!sender && envelope.from !== peer) return;
      if (sender) this.routes.set(sender, { peer, atMs: clock.monotonicMs() });
      if (receiver) deliver(receiver, envelope);
      else if (sender && envelope.to === peerMesh.selfId) this.channels.receive(envelope);
    });
  }

  /** Forwards an envelope from this peer, or from a worker whose feed it serves. */
  forward(envelope: Envelope): boolean {
    const { clock, peerMesh, workers, deliver } = this.deps;
    const send = (peer: string) => peerMesh.send(peer, CHANNEL, Buffer.from(JSON.stringify(envelope)));
    const receiver = workers.withId(envelope.to);
    if (envelope.to === peerMesh.selfId) {
      this.channels.receive(envelope);
      return true;
    }
    const peers = () => peerMesh.peers().filter(({ witness, connection }) => !witness && connection);
    if (!receiver) return peers().some(({ id }) => id === envelope.to) && send(envelope.to);
    if (deliver(receiver, envelope)) return true;
    const route = this.routes.get(receiver);
    if (route && clock.monotonicMs() - route.atMs < ROUTE_MS) return send(route.peer);
    return peers().filter(({ id }) => send(id)).length > 0;
  }

  /** The mesh for this peer's pod network. */
  get mesh(): PathMesh {
    const { peerMesh, workers } = this.deps;
    const { channels } = this;
    const wayTo = (id: string) => (workers.withId(id) ? channels : peerMesh);
    const both =
      (...cancels: Cancel[]) =>
      () =>
        cancels.forEach((cancel) => cancel());
    return {
      peers: () => workers.beside(peerMesh.peers()),
      onChange: (listener) => both(peerMesh.onChange(listener), workers.onChange(listener)),
      setAttribute: (key, value) => peerMesh.setAttribute(key, value),
      isRemoved: (id) => peerMesh.isRemoved(id),
      send: (to, channel, message) => wayTo(to).send(to, channel, message),
      openStream: (to, protocol) => wayTo(to).openStream(to, protocol),
      onMessage: (channel, handler) => both(peerMesh.onMessage(channel, handler), channels.onMessage(channel, handler)),
      onStream: (protocol, handler) => both(peerMesh.onStream(protocol, handler), channels.onStream(protocol, handler)),
    };
  }
}

function decode(bytes: Uint8Array): Envelope | undefined {
  try {
    return parseEnvelope(JSON.parse(Buffer.from(bytes).toString()));
  } catch {
    return undefined;
  }
}
