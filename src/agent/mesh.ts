/** This peer's place in the mesh: transport, membership, and the exchange of addresses. */
import { join } from 'node:path';
import { CAPABILITIES } from '../api/capabilities.js';
import type { Service } from '../base/lifecycle.js';
import type { PodAnswers } from '../control/controllers/index.js';
import { probeTcp } from '../p2p/libp2p/tcp-probe.js';
import { Libp2pTransport } from '../p2p/libp2p/transport.js';
import type { TcpProbe } from '../p2p/machine-watch.js';
import { Membership } from '../p2p/membership.js';
import { MeshDirectory } from '../p2p/mesh-directory.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';
import { PeerExchange, type Announcement, type GossipedState } from '../p2p/peer-exchange.js';
import type { PeerId, Transport } from '../p2p/transport.js';
import type { MeshSecret } from '../p2p/libp2p/identity.js';
import { instanceInHello, verifyHello, membershipHello } from '../security/ca/hello.js';
import type { NodeIdentity } from '../security/ca/identity-store.js';
import { fileAddressBook } from '../p2p/address-book.js';
import type { Replica } from '../store/replication/replica.js';
import type { ComponentBase } from './base.js';
import type { AgentConfig } from './config.js';
import type { PeerAllowlist } from '../cluster/peer-allowlist.js';
import { Isolation } from '../cluster/isolation.js';
import type { Enrolment } from './identity.js';
import type { PeerAttributes } from '../cluster/liveness.js';
import type { MachineAddress } from '../host/machine-address.js';
import { readMachineInstance } from '../host/machine-instance.js';
import { createPodAnswers } from '../cluster/remote-readiness.js';

/** How this peer meets the others. */
export interface MeshView {
  readonly transport: Transport;
  readonly membership: Membership;
  /** Asks a machine, not its agent, for a sign of life. */
  readonly tcpProbe: TcpProbe;
  /** Asks a pod on another machine whether it serves. */
  readonly podAnswers: PodAnswers;
}

export interface Mesh extends MeshView {
  readonly transport: Libp2pTransport;
  /** What the pod network and status use of it. */
  readonly peerMesh: PeerMesh;
  /** In the order to start them: who listens comes before what speaks. */
  readonly services: readonly Service[];
  /** Tells the others what is new about this peer. */
  describe(change: Partial<PeerAttributes>): void;
  /** Tells the others where this machine is now. */
  announce(): void;
  /** From now on this peer gossips that replica's sequencer and state digest. */
  gossipState(replica: Pick<Replica, 'leader' | 'position'>): void;
  /** For `skein status`. */
  warnings(): readonly string[];
  /** Aborts when the mesh stops. */
  readonly stopped: AbortSignal;
  /** Cuts this peer off from all others for a time. */
  isolate(seconds: number): void;
  /** For new connections: the keys that this peer shows, and those that it accepts, the oldest first. */
  useKeys(own: MeshKeySet & Pick<NodeIdentity, 'membership'>, trusted: readonly MeshKeySet[]): void;
}

interface MeshKeySet {
  readonly caCertPem: string;
  readonly clusterSecret: MeshSecret;
}

/** What the mesh has to know of who this peer is. */
export interface MeshEnrolment extends Pick<Enrolment, 'peers' | 'joinedFrom'> {
  readonly identity: Pick<NodeIdentity, 'nodeName' | 'peerKey' | 'membership' | 'clusterId' | 'caCertPem'> & {
    readonly clusterSecret: MeshSecret;
  };
}

export function createMesh(
  base: ComponentBase,
  config: AgentConfig,
  address: MachineAddress,
  listenHost: string,
  enrolment: MeshEnrolment,
  gate: PeerAllowlist,
  own: Omit<PeerAttributes, 'address'>,
): Mesh {
  const { identity, peers } = enrolment;
  let shown: Pick<NodeIdentity, 'membership'> = identity;
  let accepted: readonly MeshKeySet[] = [identity];
  const verify = (peerId: string, hello: Uint8Array, { caCertPem }: MeshKeySet) =>
    verifyHello({ clusterId: identity.clusterId, caCertPem }, peerId, hello, base.clock.nowMs());
  const instance = readMachineInstance();
  const isolation = new Isolation(base);
  const announced = () => [`${address.current}:${config.p2pPort}`];
  const ownHosts = () => address.all.filter((ip) => address.has(ip));
  const transport = new Libp2pTransport(base, {
    privateKey: identity.peerKey,
    name: identity.nodeName,
    witness: own.witness === true,
    listen: { host: listenHost, port: config.p2pPort },
    ...(config.p2pPort === 0 ? {} : { announce: announced() }),
    clusterSecret: identity.clusterSecret,
    mdns: config.mdns,
    book: fileAddressBook(join(config.dataDir, 'peers.json'), base.log),
    admission: {
      hello: (self) =>
        membershipHello(shown, self.addresses, gate.own, ownHosts(), {
          id: instance.id,
          uptimeMs: instance.uptimeMs(),
        }),
      instanceIn: instanceInHello,
      admit: (peerId, hello) => {
        const verdicts = accepted.map((keys) => verify(peerId, hello, keys));
        const verdict = verdicts.find(({ ok }) => ok) ?? verdicts[0] ?? { ok: false, reason: 'no CA is trusted' };
        if (!verdict.ok) return verdict;
        const { nodeName: name, addresses, hosts, formats, witness } = verdict;
        const peer = {
          id: peerId as PeerId,
          name,
          addresses,
          formats,
          ...(hosts && { hosts }),
          ...(witness ? { witness } : {}),
        };
        const reason = gate.refusal(verdict) ?? gate.denied(peer);
        return reason === undefined ? { ok: true, peer } : { ok: false, name, reason };
      },
      denied: (peer) => isolation.reason ?? gate.denied(peer),
    },
  });
  for (const { id, addresses } of peers) {
    transport.addAddresses({ ...(id === undefined ? {} : { id: id as PeerId }), addresses });
  }
  const membership = new Membership(base, transport);
  membership.setAttributes({ ...own, address: address.current, [CAPABILITIES.exactIntegers]: true });
  const describe = (change: Partial<PeerAttributes>) => {
    const present = membership.members().find(({ id }) => id === transport.self.id)?.attributes;
    membership.setAttributes({ ...present, ...change });
  };
  const announce = () => {
    if (config.p2pPort !== 0) transport.announce(announced());
    describe({ address: address.current });
  };
  const isolate = (seconds: number) => {
    isolation.begin(seconds);
    transport.enforceDenials();
  };
  const tcpProbe: TcpProbe = async (at, timeoutMs) =>
    isolation.reason === undefined && (await probeTcp(base.clock, at, timeoutMs)) !== 'silent';
  const peerMesh = new MeshDirectory({
    transport,
    membership,
    isRemoved: (id) => gate.isRevoked(id),
    isOwn: (ip) => address.has(ip),
  });
  gate.onRevoked(() => peerMesh.changed());
  let state = (): GossipedState | undefined => undefined;
  const publicAddresses = () => peerMesh.publicHosts.map((host) => `${host}:${config.p2pPort}`);
  const exchange = new PeerExchange(base, transport, { publicAddresses, state: () => state() });
  let announcedPublic = '';
  peerMesh.onChange(() => {
    if (publicAddresses().join() === announcedPublic) return;
    announcedPublic = publicAddresses().join();
    exchange.announce();
  });
  const ended = new AbortController();
  const end: Service = { name: 'mesh', start: () => Promise.resolve(), stop: () => Promise.resolve(ended.abort()) };
  const services = [membership, peerMesh, exchange, transport, end];
  return {
    transport,
    membership,
    peerMesh,
    tcpProbe,
    podAnswers: createPodAnswers(base.clock),
    services,
    announce,
    describe,
    isolate,
    useKeys(keys, trusted) {
      [shown, accepted] = [keys, trusted];
      transport.useSecrets(keys.clusterSecret, trusted[1]?.clusterSecret);
    },
    stopped: ended.signal,
    gossipState(replica) {
      state = () => stateOf(replica);
    },
    warnings: () => exchange.unconnected().map((other) => unconnectedText(other, state())),
  };
}

/** Two logs that end at the same revision of the same term are the same, and so is the state that follows from them. */
function stateOf({ leader, position }: Pick<Replica, 'leader' | 'position'>): GossipedState {
  const { epoch, revision } = position.applied;
  return { sequencer: leader, digest: `${epoch.n}/${epoch.leader}/${revision}` };
}

function unconnectedText(other: Announcement, own: GossipedState | undefined): string {
  const isSplit = other.sequencer !== own?.sequencer && other.digest !== own?.digest;
  return (
    `peer ${other.name} is heard of through others, but there is no direct or relayed connection to it` +
    (isSplit ? ': it follows another sequencer, and its state differs' : '')
  );
}
