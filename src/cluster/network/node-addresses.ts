/**
 * The one place that decides at which address this machine reaches another node.
 *
 * A node's InternalIP is its machine's own address. At another site it may be private, and may belong to a different
 * machine here: two homes can both have a 192.168.1.10. Such a node is reached at its address in the pod network,
 * through the tunnel. Either way TLS verifies which node answered. Host-network pods may speak without TLS, so they are
 * reached through the tunnel wherever there is one.
 */
import { Agent, type AgentOptions } from 'node:https';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import type { Cancel } from '../../base/clock.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { podNetworkAddress, type PathStatus, type PathView } from '../../node/network/paths/status.js';
import { internalIp } from '../../node/network/peers.js';

export interface NodeAddressesDeps {
  readonly nodeOf: (name: string) => Node | undefined;
  /**
   * The address at the other end of the agents' connection: `relayed` if a third peer carries it, undefined without
   * one.
   */
  readonly remoteHostOf: (name: string) => string | undefined;
  /** This node, and whether all its pod traffic is encrypted, so that no path need be known to avoid an InternalIP. */
  readonly self?: { readonly name: string; readonly encrypts: boolean };
}

const NODE_USER = 'system:node:';
/** A node's server closes an idle connection after 5 s. */
const IDLE_MS = 4_000;

/**
 * Options of a TLS client. The server name also keeps pooled connections and sessions of two nodes with one address
 * apart.
 */
export const verifiedAs = (node: string) => ({ servername: node, checkServerIdentity: checkNode });

/** TLS passes the server name as `node`. */
function checkNode(node: string, certificate: PeerCertificate): Error | undefined {
  // A certificate also lists its machine's host name, which may be another node's name.
  const holder: unknown = certificate.subject?.CN ?? '';
  if (typeof holder !== 'string') return new Error('the certificate has several common names');
  if (!holder.startsWith(NODE_USER)) return checkServerIdentity(node, certificate);
  if (holder === NODE_USER + node) return undefined;
  return new Error(`node ${holder.slice(NODE_USER.length)} answers at this address, not ${node}`);
}

/** Newer versions of Node.js keep a connection open only if its agent has the same check as the request. */
export const nodeConnectionPool = (options: AgentOptions = { keepAlive: true, timeout: IDLE_MS }): Agent =>
  new Agent({ ...options, checkServerIdentity: checkNode });

export const usesTunnel = ({ path }: PathStatus): boolean =>
  path === 'wireguard' || path === 'relay' || path === 'stream';

/** The node is on another link, and the route to its pods does not depend on its InternalIP. */
export const isTunneled = (path: PathStatus): boolean => !path.sameLink && usesTunnel(path);

interface Mapping {
  readonly internal: string | undefined;
  readonly podNetwork: string | undefined;
  /** Whether the agent's own servers are reached through the tunnel. */
  readonly tunneled: boolean;
  /** Its InternalIP does not lead to the node from here, or leads past the tunnel. */
  readonly hidden: boolean;
}

export class NodeAddresses {
  private mappings: ReadonlyMap<string, Mapping> = new Map();
  /** Kept while a node is not connected, so that a restart of its agent changes no address. */
  private remoteHosts: ReadonlyMap<string, string | undefined> = new Map();
  private readonly listeners = new Set<() => void>();

  constructor(private readonly deps: NodeAddressesDeps) {}

  /**
   * Where a node's kubelet and API server are reached; `announced` is the address of its machine. Use
   * {@link verifiedAs} there.
   */
  serverHost(node: string, announced: string): string {
    const mapping = this.mappings.get(node);
    return (mapping?.tunneled ? mapping.podNetwork : undefined) ?? announced;
  }

  /**
   * Where to connect for `address` on that node: it changes only if it is the node's own, as that of a host-network pod
   * is.
   */
  endpointHost(node: string, address: string): string {
    const mapping = this.mappings.get(node);
    const { self } = this.deps;
    if (!mapping?.hidden && !(self?.encrypts && node !== self.name)) return address;
    const { internal, podNetwork } = mapping ?? this.addressesOf(node);
    return (internal === address ? podNetwork : undefined) ?? address;
  }

  /** The pod with the address at which it is reached from here. */
  reachablePod(pod: Pod): Pod {
    const podIP = pod.status?.podIP && this.endpointHost(pod.spec?.nodeName ?? '', pod.status.podIP);
    return !podIP || podIP === pod.status?.podIP ? pod : { ...pod, status: { ...pod.status, podIP } };
  }

  /** The agents' connection shows that the node's InternalIP is its real address as seen from here. */
  isDirect(node: string): boolean {
    const internal = this.mappings.get(node)?.internal;
    return internal !== undefined && this.remoteHosts.get(node) === internal;
  }

  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Must be called when paths, connections or Nodes' addresses have changed. */
  update(view: Pick<PathView, 'paths'>): void {
    const paths = view.paths();
    const { remoteHosts, mappings: before } = this;
    this.remoteHosts = new Map(paths.map(({ node }) => [node, this.deps.remoteHostOf(node) ?? remoteHosts.get(node)]));
    this.mappings = new Map(paths.map((path) => [path.node, this.mappingOf(path)]));
    if (redirections(before) === redirections(this.mappings)) return;
    for (const listener of this.listeners) listener();
  }

  private addressesOf(name: string): Pick<Mapping, 'internal' | 'podNetwork'> {
    const node = this.deps.nodeOf(name);
    return { internal: node && internalIp(node), podNetwork: node && podNetworkAddress(node) };
  }

  private mappingOf(path: PathStatus): Mapping {
    const { internal, podNetwork } = this.addressesOf(path.node);
    const isUnrouted = !path.sameLink && (path.path === 'none' || path.reachable === false);
    return {
      internal,
      podNetwork,
      // With a broken tunnel the machine's address is the better chance for logs and exec.
      tunneled: isTunneled(path) && path.reachable !== false,
      hidden: usesTunnel(path) || (isUnrouted && this.remoteHosts.get(path.node) !== internal),
    };
  }
}

const redirections = (mappings: ReadonlyMap<string, Mapping>): string =>
  JSON.stringify([...mappings].filter(([, { tunneled, hidden }]) => tunneled || hidden));
