/**
 * Wires what follows a node's paths, on a peer as on a worker: the addresses of other nodes, its condition, its labels
 * and metrics.
 */
import type { Cancel } from '../../base/clock.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import type { Node } from '../../api/types/core-v1.js';
import { createEventRecorder, nodeReference } from '../../client/event-recorder.js';
import type { Informer } from '../../client/informer.js';
import { LanLabeler, networksOf } from './lan-labeler.js';
import { usesTunnel, type NodeAddresses } from './node-addresses.js';
import { pathMetrics } from './path-metrics.js';
import { PathMonitor, type PathMonitorDeps } from './path-monitor.js';
import { PortForwarder } from './port-forwarder.js';
import type { MachineAddress } from '../../platform/host/machine-address.js';
import type { RouteMode } from '../../node/network/model.js';
import { podNetworkAddress, type PathStatus, type PathView } from '../../node/network/paths/status.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';

export interface NodePathsParts extends Pick<PathMonitorDeps, 'membership' | 'publish'> {
  readonly config: {
    readonly apiPort: number;
    readonly kubeletPort: number;
    readonly listenAddress?: string | undefined;
    readonly podNetwork: RouteMode;
    readonly runtime: string;
  };
  readonly nodeName: string;
  /** Where the kubelet listens. */
  readonly listenHost: string;
  readonly address: Pick<MachineAddress, 'own'>;
  readonly addresses: NodeAddresses;
}

export interface NodePaths {
  /** None while this machine has no pod network. */
  readonly paths: () => readonly PathStatus[];
  /** What runs while it has one. `nodes` is started by the caller. */
  readonly forNode: (deps: NodeDeps & { readonly nodes: Informer<Node> }, view: PathView) => Service;
}

const ALL_ADDRESSES = '0.0.0.0';
/**
 * The refresh interval in milliseconds, for changes that no event reports: a Node's address, or a connection that
 * replaced a relayed one.
 */
const REFRESH_MS = 5_000;
const NO_PATHS: Pick<PathView, 'paths'> = { paths: () => [] };

/** Pods of the runtimes `process` and `fake` have no network of their own, so there is no tunnel to reach them by. */
export const alwaysEncrypts = ({ podNetwork, runtime }: NodePathsParts['config']): boolean =>
  podNetwork === 'wireguard' && runtime !== 'process' && runtime !== 'fake';

export function createNodePaths(parts: NodePathsParts): NodePaths {
  const { config, nodeName, listenHost, addresses, membership, publish } = parts;
  let current = NO_PATHS;

  function follow({ log, clock, nodes }: Parameters<NodePaths['forNode']>[0], view: PathView): Service {
    const forwarders = [
      { host: listenHost, port: config.kubeletPort },
      { host: config.listenAddress ?? ALL_ADDRESSES, port: config.apiPort },
    ].flatMap((server) => (server.host === ALL_ADDRESSES ? [] : [new PortForwarder(log, server)]));
    let cancels: Cancel[] = [];
    const update = () => {
      addresses.update(view);
      const node = nodes.get('', nodeName);
      // This also applies on a shared link, because the other node may not see the link as shared.
      const own = node && view.paths().some(usesTunnel) ? podNetworkAddress(node) : undefined;
      if (own !== undefined) for (const forwarder of forwarders) forwarder.listenAt(own);
    };
    return {
      name: 'network/addresses',
      start: () => {
        current = view;
        cancels = [view.onPathChange(update), membership.onChange(update), clock.interval(REFRESH_MS, update)];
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
    paths: () => current.paths(),
    forNode(deps, view) {
      const events = createEventRecorder(deps, { component: 'skein', host: nodeName });
      const monitor = new PathMonitor(
        {
          ...deps,
          view,
          membership,
          publish,
          nodeEvent: (type, reason, message) => events.event(nodeReference(nodeName), type, reason, message),
        },
        nodeName,
      );
      const networks = () => networksOf(parts.address.own);
      const labeler = new LanLabeler({ ...deps, view, addresses, networks }, nodeName);
      return new ServiceGroup('sites', [follow(deps, view), monitor, labeler, pathMetrics(deps, view)], deps.log);
    },
  };
}
