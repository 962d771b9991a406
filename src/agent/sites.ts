/** Wires what a cluster across sites needs above the pod network: how nodes are reached, and what is reported about their paths. */
import type { Cancel } from '../base/clock.js';
import { ServiceGroup, type Service } from '../base/lifecycle.js';
import type { Node } from '../api/types/core-v1.js';
import { createEventRecorder } from '../client/event-recorder.js';
import type { Informer } from '../client/informer.js';
import { LinkLabeler, networksOf } from '../cluster/network/link-labeler.js';
import { isTunneled, NodeAddresses } from '../cluster/network/node-addresses.js';
import { NodeServers } from '../cluster/network/node-servers.js';
import { pathMetrics } from '../cluster/network/path-metrics.js';
import { PathMonitor } from '../cluster/network/path-monitor.js';
import { PathReports } from '../cluster/network/path-reports.js';
import { PathTester } from '../cluster/network/path-tester.js';
import { PortForwarder } from '../cluster/network/port-forwarder.js';
import type { MachineAddress } from '../host/machine-address.js';
import { podNetworkAddress, type PathView } from '../node/network/paths/status.js';
import type { Certificates } from '../security/identity/certificates.js';
import type { ObjectReader } from '../store/object-store.js';
import type { ComponentBase } from './base.js';
import type { AgentConfig } from './config.js';
import { nodeReference } from './eviction.js';
import type { NodeDeps } from './kubelet.js';
import type { Mesh } from './mesh.js';

export interface Sites {
  readonly addresses: NodeAddresses;
  readonly servers: NodeServers;
  /** To be started before the mesh. */
  readonly reports: PathReports;
  /** Lines for `skein status`. */
  warnings(): string[];
  /** What runs while this machine has a pod network. `nodes` is started by the caller. */
  forNode(deps: NodeDeps & { readonly nodes: Informer<Node> }, view: PathView): Service;
}

export interface SitesParts {
  readonly mesh: Mesh;
  readonly objects: ObjectReader;
  readonly certificates: Pick<Certificates, 'tls'>;
  readonly address: Pick<MachineAddress, 'own'>;
}

const ALL_ADDRESSES = '0.0.0.0';
/** For changes that no event reports: a Node's address, a connection that replaced a relayed one. In milliseconds. */
const REFRESH_MS = 5_000;
const NO_PATHS: Pick<PathView, 'paths'> = { paths: () => [] };

/** `listenHost` is where the kubelet listens. */
export function createSites(base: ComponentBase, parts: SitesParts, config: AgentConfig, listenHost: string): Sites {
  const { mesh, objects, certificates } = parts;
  const { membership, transport } = mesh;
  const nodeName = membership.self.name;
  const nodeOf = (name: string) =>
    objects.get({ group: '', resource: 'nodes', namespace: '', name }) as Node | undefined;
  const remoteHostOf = (name: string) => {
    const peer = transport.peers().find((one) => one.name === name);
    return peer && (transport.pathOf(peer.id)?.remoteHost ?? 'relayed');
  };
  const addresses = new NodeAddresses({ nodeOf, remoteHostOf });
  const servers = new NodeServers({ addresses, membership, nodeOf, certificates });
  const tester = new PathTester({ ...base, nodeName, servers, objects });
  let current = NO_PATHS;
  const ownPaths = (test: boolean) => (test ? tester.test(current.paths()) : Promise.resolve(current.paths()));

  function follow(view: PathView, nodes: Informer<Node>): Service {
    const forwarders = [
      { host: listenHost, port: config.kubeletPort },
      { host: config.listenAddress ?? ALL_ADDRESSES, port: config.apiPort },
    ].flatMap((server) => (server.host === ALL_ADDRESSES ? [] : [new PortForwarder(base.log, server)]));
    let cancels: Cancel[] = [];
    const update = () => {
      addresses.update(view);
      const node = nodes.get('', nodeName);
      const own = node && view.paths().some(isTunneled) ? podNetworkAddress(node) : undefined;
      if (own !== undefined) for (const forwarder of forwarders) forwarder.listenAt(own);
    };
    return {
      name: 'network/addresses',
      start: () => {
        current = view;
        cancels = [view.onPathChange(update), membership.onChange(update), base.clock.interval(REFRESH_MS, update)];
        update();
        return Promise.resolve();
      },
      stop: () => {
        for (const cancel of cancels.splice(0)) cancel();
        for (const forwarder of forwarders) forwarder.close();
        addresses.update((current = NO_PATHS));
        return Promise.resolve();
      },
    };
  }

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
    forNode(deps, view) {
      const events = createEventRecorder(deps, { component: 'skein', host: nodeName });
      const monitor = new PathMonitor(
        {
          ...deps,
          view,
          membership,
          publish: (paths) => mesh.describe({ paths }),
          nodeEvent: (type, reason, message) => events.event(nodeReference(nodeName), type, reason, message),
        },
        nodeName,
      );
      const networks = () => networksOf(parts.address.own);
      const labeler = new LinkLabeler({ ...deps, view, addresses, networks }, nodeName);
      return new ServiceGroup('sites', [follow(view, deps.nodes), monitor, labeler, pathMetrics(deps, view)], deps.log);
    },
  };
}
