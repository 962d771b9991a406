/**
 * Wires what a cluster across sites needs above the pod network: how nodes are reached, and what is reported about
 * their paths.
 */
import type { Node } from '../../api/types/core-v1.js';
import type { TlsMaterial } from '../../base/tls.js';
import type { MeshMember } from '../../node/network/paths/mesh.js';
import type { Mesh } from '../mesh.js';
import { NodeAddresses } from './node-addresses.js';
import { NodeServers } from './node-servers.js';
import { PathReports } from './path-reports.js';
import { PathTester } from './path-tester.js';
import type { MachineAddress } from '../../platform/host/machine-address.js';
import type { ObjectReader } from '../../store/object-store.js';
import type { ComponentBase } from '../../client/component.js';
import { alwaysEncrypts, createNodePaths, type NodePaths, type NodePathsParts } from './node-paths.js';

export interface Sites extends Pick<NodePaths, 'forNode'> {
  readonly addresses: NodeAddresses;
  readonly servers: NodeServers;
  /** Must be started before the mesh. */
  readonly reports: PathReports;
  /** Lines for `skein status`. */
  warnings(): string[];
}

export interface SitesParts {
  readonly mesh: Mesh;
  readonly objects: ObjectReader;
  readonly workers: { named(name: string): Pick<MeshMember, 'observedHosts'> | undefined };
  readonly certificates: { readonly tls: TlsMaterial };
  readonly address: Pick<MachineAddress, 'own'>;
}

/** `listenHost` is where the kubelet listens. */
export function createSites(
  base: ComponentBase,
  parts: SitesParts,
  config: NodePathsParts['config'],
  listenHost: string,
): Sites {
  const { mesh, objects, certificates } = parts;
  const { membership, transport } = mesh;
  const nodeName = membership.self.name;
  const nodeOf = (name: string) =>
    objects.get({ group: '', resource: 'nodes', namespace: '', name }) as Node | undefined;
  const remoteHostOf = (name: string) => {
    const peer = transport.peers().find((one) => one.name === name);
    return peer ? (transport.pathOf(peer.id)?.remoteHost ?? 'relayed') : parts.workers.named(name)?.observedHosts[0];
  };
  const addresses = new NodeAddresses({
    nodeOf,
    remoteHostOf,
    self: { name: nodeName, encrypts: alwaysEncrypts(config) },
  });
  const servers = new NodeServers({ clock: base.clock, addresses, membership, nodeOf, certificates });
  const tester = new PathTester({ ...base, nodeName, servers, objects });
  const current = createNodePaths({
    ...parts,
    config,
    nodeName,
    listenHost,
    addresses,
    membership,
    publish: (paths) => mesh.describe({ paths }),
  });
  const ownPaths = (test: boolean) => (test ? tester.test(current.paths()) : Promise.resolve(current.paths()));

  return {
    addresses,
    servers,
    reports: new PathReports({ ...base, membership, transport, ownPaths }),
    warnings: () => {
      const live = new Set(membership.members().flatMap(({ name, liveness }) => (liveness === 'alive' ? [name] : [])));
      return current
        .paths()
        .filter(({ node, reachable }) => reachable === false && live.has(node))
        .map(
          ({ node, reason }) => `the pods of ${node} are unreachable from ${nodeName}${reason ? `: ${reason}` : ''}`,
        );
    },
    forNode: current.forNode,
  };
}
