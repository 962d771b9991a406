/** This peer's place in the mesh: transport, membership, and the exchange of addresses. */
import { join } from 'node:path';
import { diskProbe } from '../platform/host/disk-probe.js';
import { EventLoopLoad } from '../base/event-loop-load.js';
import type { Service } from '../base/lifecycle.js';
import { gossipedStateOf, unconnectedText, type Mesh } from '../cluster/mesh.js';
import { meshAdmission, type MeshEnrolment } from '../cluster/joining/mesh-admission.js';
import { probeTcp } from '../p2p/libp2p/tcp-probe.js';
import { Libp2pTransport } from '../p2p/libp2p/transport.js';
import type { TcpProbe } from '../p2p/machine-watch.js';
import { Membership } from '../p2p/membership.js';
import { heapPauseMs } from '../platform/host/heap-pauses.js';
import { MeshDirectory } from '../p2p/mesh-directory.js';
import { PeerExchange, type GossipedState } from '../p2p/peer-exchange.js';
import type { PeerId } from '../p2p/transport.js';
import { instanceInHello } from '../security/ca/hello.js';
import { fileAddressBook } from '../p2p/address-book.js';
import type { ComponentBase } from '../client/component.js';
import type { AgentConfig } from './config.js';
import type { PeerAllowlist } from '../cluster/peer-allowlist.js';
import { Isolation } from '../cluster/isolation.js';
import type { PeerAttributes } from '../cluster/liveness.js';
import type { MachineAddress } from '../platform/host/machine-address.js';
import { NodeRenewals } from '../cluster/node-renewals.js';
import { createPodAnswers } from '../cluster/remote-readiness.js';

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
  const admission = meshAdmission(identity, address, gate);
  const isolation = new Isolation(base);
  const announced = () => [`${address.current}:${config.p2pPort}`];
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
      hello: admission.hello,
      instanceIn: instanceInHello,
      admit: admission.admit,
      denied: (peer) => isolation.reason ?? gate.denied(peer),
    },
  });
  for (const { id, addresses } of peers) {
    transport.addAddresses({ ...(id === undefined ? {} : { id: id as PeerId }), addresses });
  }
  const load = new EventLoopLoad();
  const membership = new Membership(base, transport, { pauseMs: () => heapPauseMs(), load });
  membership.setAttributes({ ...own, address: address.current });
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
  const disk = diskProbe(base.clock, config.dataDir, (diskFault = '') => describe({ diskFault }));
  const renewals = new NodeRenewals(base.clock, peerMesh);
  const services = [membership, peerMesh, renewals, exchange, transport, disk, end];
  return {
    transport,
    membership,
    peerMesh,
    renewals,
    load,
    tcpProbe,
    hasLink: () => address.hasLink,
    podAnswers: createPodAnswers(base.clock),
    services,
    announce,
    describe,
    isolate,
    useKeys(keys, trusted) {
      admission.useKeys(keys, trusted);
      transport.useSecrets(keys.clusterSecret, trusted[1]?.clusterSecret);
    },
    stopped: ended.signal,
    gossipState(replica) {
      state = () => gossipedStateOf(replica);
    },
    warnings: () => exchange.unconnected().map((other) => unconnectedText(other, state())),
  };
}
