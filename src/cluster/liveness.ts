/** What controllers ask of the mesh: which nodes live, and where the API is served. Both from membership. */
import type { Stored } from '../api/object.js';
import { workerIdOf, meshAttributesOf } from '../api/workers/nodes.js';
import type { Clock } from '../base/clock.js';
import type { Logger } from '../base/log.js';
import { LEASES, NODES } from '../api/resource.js';
import type { Node } from '../api/types/core-v1.js';
import type { ApiEndpoint, ApiEndpoints, NodeLiveness } from '../control/controllers/index.js';
import type { NodeHeartbeats } from '../control/apiserver/reads/node-leases.js';
import { podNetworkAddress } from '../node/network/paths/status.js';
import { MachineWatch, type TcpProbe, type Silenced } from '../p2p/machine-watch.js';
import type { Member, MembershipView } from '../p2p/membership-view.js';
import type { ObjectReader } from '../store/object-store.js';
import type { NodeRenewals } from './node-renewals.js';
import type { PathSummary } from './network/path-summary.js';
import { internalIps } from '../api/cloud-nodes.js';
import { internalIp } from '../node/network/peers.js';
import { KUBELET_LABEL } from '../api/skein/node-kinds.js';

/** What a peer spreads about itself with its heartbeats. */
export interface PeerAttributes {
  /** The address at which its API, kubelet and pods are reached. */
  readonly address: string;
  /** Absent of a witness, which serves neither. */
  readonly apiPort?: number;
  readonly kubeletPort?: number;
  readonly version: string;
  /** The peer only votes and keeps the log. */
  readonly witness?: boolean;
  /** Another machine holds the Node of this peer's name, so the peer represents no node. */
  readonly displaced?: boolean;
  /** The peer runs only the store and the API, so it takes no roles and no pods. */
  readonly safeMode?: boolean;
  /** The peer's machine shuts down, so it takes no roles. */
  readonly leaving?: boolean;
  /** Why its disk is unusable, or empty. This is no Node condition, because that disk may hold up all writes. */
  readonly diskFault?: string;
  /** The `DiskTrouble` of its store, or empty. */
  readonly storeTrouble?: string;
  /** The size of the objects that it has memory for. */
  readonly storeQuotaBytes?: number;
  /** A neighbour sees it at an address that its machine does not have. */
  readonly behindNat?: boolean;
  /** Silent peers whose machines answer this one. */
  readonly answering?: readonly string[];
  /** Read it with `summaryOf`. */
  readonly paths?: PathSummary;
}

export function attributesOf(member: Member): Partial<PeerAttributes> {
  return member.attributes as Partial<PeerAttributes>;
}

/** Undefined if its disk works, or if it is no longer heard. */
export function diskFaultOf(member: Member): string | undefined {
  const { diskFault } = attributesOf(member);
  return typeof diskFault === 'string' && diskFault !== '' && member.liveness !== 'dead' ? diskFault : undefined;
}

/** Its store knows of a full or hung disk at the first write, long before the next probe. */
function cannotWrite(member: Member): boolean {
  const { storeTrouble } = attributesOf(member);
  const hasStopped = (storeTrouble === 'full' || storeTrouble === 'hung') && member.liveness !== 'dead';
  return hasStopped || diskFaultOf(member) !== undefined;
}

/** The members that are nodes, or may be. */
const nodesOf = (membership: MembershipView) =>
  membership.members().filter((member) => attributesOf(member).displaced !== true);

/**
 * Returns a cached lookup of the members that represent a node, for callers that query many; it is rebuilt only after a
 * change.
 */
function holdersOf(membership: MembershipView): (name: string) => readonly Member[] {
  let known: Map<string, Member[]> | undefined;
  membership.onChange(() => {
    known = undefined;
  });
  return (name) => {
    if (!known) {
      known = new Map();
      for (const member of nodesOf(membership)) {
        const holders = known.get(member.name);
        if (holders) holders.push(member);
        else known.set(member.name, [member]);
      }
    }
    return known.get(name) ?? [];
  };
}

/** Finds out what is left of those who are not heard, and of nodes that this peer has never heard. */
export function createMachineWatch(
  { clock, log }: { readonly clock: Clock; readonly log: Logger },
  {
    membership,
    tcpProbe,
    renewals,
  }: {
    readonly membership: MembershipView;
    readonly tcpProbe: TcpProbe;
    readonly renewals?: Pick<NodeRenewals, 'renewedMs'>;
  },
  reader: Pick<ObjectReader, 'list' | 'get'>,
): MachineWatch {
  const withoutRenewal = nodesWithoutRenewal(clock, reader, renewals);
  const watch = new MachineWatch({
    clock,
    log,
    tcpProbe,
    silenced() {
      const members = nodesOf(membership);
      const heard = new Set(members.filter(({ liveness }) => liveness === 'alive').map(({ name }) => name));
      const nodes = reader.list(NODES);
      const nodeOf = ({ name }: Member) => nodes.find(({ metadata }) => metadata.name === name);
      const silent = members.filter(({ name }) => !heard.has(name)).map((one) => silencedMember(one, nodeOf(one)));
      const known = new Set(members.map(({ name }) => name));
      const unheard = withoutRenewal(nodes.filter(({ metadata }) => !known.has(metadata.name)));
      const hasNat = members.some((member) => attributesOf(member).behindNat === true);
      return [...silent, ...unheard.map((node) => silencedNode(node, hasNat || isBehindNat(node)))];
    },
    heardOf: () =>
      new Set(
        membership
          .members()
          .filter(({ id, liveness }) => liveness === 'alive' && id !== membership.self.id)
          .flatMap((member) => attributesOf(member).answering ?? []),
      ),
    tell(answering) {
      const own = membership.members().find(({ id }) => id === membership.self.id)?.attributes ?? {};
      membership.setAttributes({ ...own, answering });
    },
  });
  // This is registered before the membership starts, so that the watch checks before other listeners learn of a death.
  membership.onChange(() => watch.look());
  return watch;
}

/** Two missed renewals, and half the time after which the node counts as lost. */
const OVERDUE_MS = 25_000;

/**
 * Leaves out the nodes that live by their Lease and have renewed it lately, by this machine's clock: there may be a
 * thousand.
 */
function nodesWithoutRenewal(
  clock: Clock,
  reader: Pick<ObjectReader, 'get'>,
  renewals: Pick<NodeRenewals, 'renewedMs'> | undefined,
): (nodes: readonly Stored<Node>[]) => Stored<Node>[] {
  let seen = new Map<string, { readonly version: string; readonly atMs: number }>();
  return (nodes) => {
    const before = seen;
    const nowMs = clock.monotonicMs();
    seen = new Map();
    return nodes.filter(({ metadata: { name, labels } }) => {
      if (labels?.[KUBELET_LABEL] === undefined) return true;
      const key = { group: LEASES.group, resource: LEASES.resource, namespace: 'kube-node-lease', name };
      const version = `${reader.get(key)?.metadata.resourceVersion} ${renewals?.renewedMs(name)}`;
      const last = before.get(name);
      const atMs = last && last.version === version ? last.atMs : nowMs;
      seen.set(name, { version, atMs });
      return nowMs - atMs >= OVERDUE_MS;
    });
  };
}

function isBehindNat(node: Node): boolean {
  const { observed } = meshAttributesOf(node);
  return workerIdOf(node) !== undefined && typeof observed === 'string' && observed !== internalIp(node);
}

/** @param node its Node object, if there is one. */
function silencedMember(member: Member, node: Node | undefined): Silenced {
  const { name, reachableAt, slackMs = 0, closedWhileHeard = false } = member;
  const { address, apiPort, kubeletPort } = attributesOf(member);
  if (reachableAt) {
    // From here, the node's own address may be another machine's, and its public one is a router's. The tunnel outlives
    // the agent.
    const inside = node && podNetworkAddress(node);
    const tunnel = inside === undefined ? [] : [`${inside}:${kubeletPort}`];
    return { name, addresses: [...tunnel, ...reachableAt], slackMs, presumedUp: closedWhileHeard };
  }
  const ports = address === undefined ? [] : [kubeletPort, apiPort].map((port) => `${address}:${port}`);
  return { name, addresses: [...member.addresses.slice(0, 2), ...ports], slackMs };
}

/** @param hasNat a node's own address may then be that of another machine at this site. */
function silencedNode(node: Stored<Node>, hasNat: boolean): Silenced {
  const { metadata, status } = node;
  const port = status?.daemonEndpoints?.kubeletEndpoint?.Port;
  // The node's IPv6 address belongs to the pod network, so it says nothing about the machine.
  const own = internalIps(node).filter((address) => !address.includes(':'));
  const hosts = hasNat ? [podNetworkAddress(node) ?? []].flat() : own;
  const addresses = port === undefined ? [] : hosts.map((host) => `${host}:${port}`);
  return { name: metadata.name, addresses, presumedUp: hasNat };
}

export function createNodeLiveness(
  membership: MembershipView,
  watch: MachineWatch,
  renewals?: NodeRenewals,
): NodeLiveness {
  const holders = holdersOf(membership);
  const alive = (name: string) => {
    const found = holders(name);
    return found.length === 0 ? undefined : found.some(({ liveness }) => liveness !== 'dead');
  };
  const hasDiskFault = (name: string) => holders(name).some(cannotWrite);
  const states = () => new Map(membership.members().map(({ name }) => [name, `${alive(name)} ${hasDiskFault(name)}`]));
  return {
    isAlive: alive,
    hasDiskFault,
    traceOf: (name) => watch.traceOf(name),
    ...(renewals && { renewals }),
    onChange(listener) {
      const unwatch = watch.onChange(listener);
      let known = states();
      const leave = membership.onChange(() => {
        const now = states();
        const names = [...new Set([...known.keys(), ...now.keys()])].filter(
          (name) => known.get(name) !== now.get(name),
        );
        known = now;
        for (const name of names) listener(name);
      });
      return () => {
        unwatch();
        leave();
      };
    },
  };
}

/** How often a kubelet of Kubernetes renews its Lease, in milliseconds. Peers hear of each other more often. */
const RENEWAL_MS = 10_000;

export function createNodeHeartbeats(
  membership: MembershipView,
  clock: Clock,
  renewals?: NodeRenewals,
): NodeHeartbeats {
  const holders = holdersOf(membership);
  return {
    ...(renewals && { renewals }),
    heardMs(node) {
      const nowMs = clock.nowMs();
      // All peers show the same renewal times for a live peer.
      const renewal = Math.floor(nowMs / RENEWAL_MS) * RENEWAL_MS;
      const times = holders(node).map(({ liveness, sinceMs }) =>
        liveness === 'alive' ? renewal : Math.round(nowMs - (clock.monotonicMs() - sinceMs)),
      );
      return times.length === 0 ? undefined : Math.max(...times);
    },
  };
}

/** `hostOf` may name another address than the announced one, or none. */
export function createApiEndpoints(
  membership: MembershipView,
  hostOf: (member: Member, announced: string) => string | undefined = (_member, announced) => announced,
): ApiEndpoints {
  const current = (): ApiEndpoint[] =>
    membership
      .members()
      .filter(({ liveness }) => liveness !== 'dead')
      .flatMap((member) => {
        const { address: announced, apiPort } = attributesOf(member);
        const address = announced === undefined ? undefined : hostOf(member, announced);
        // Endpoints cannot name loopback addresses: agents that are only reachable there publish none.
        const reachable = address !== undefined && !address.startsWith('127.');
        return reachable && apiPort !== undefined ? [{ ip: address, port: apiPort }] : [];
      });
  return {
    current,
    onChange(listener) {
      let known = JSON.stringify(current());
      return membership.onChange(() => {
        const now = JSON.stringify(current());
        if (now === known) return;
        known = now;
        listener();
      });
    },
  };
}

/** Names of the nodes whose every known peer is dead. Cached, because every write asks. */
export const deadNodes = (membership: MembershipView) => nodesWhere(membership, ({ liveness }) => liveness === 'dead');

/** Names of the nodes on which no kubelet runs now: dead, or in safe mode. */
export const nodesWithoutKubelet = (membership: MembershipView) =>
  nodesWhere(membership, (member) => member.liveness === 'dead' || attributesOf(member).safeMode === true);

function nodesWhere(membership: MembershipView, holds: (member: Member) => boolean): () => ReadonlySet<string> {
  let known: ReadonlySet<string> | undefined;
  membership.onChange(() => {
    known = undefined;
  });
  return () => {
    if (known) return known;
    const members = nodesOf(membership);
    const names = new Set(members.filter(holds).map(({ name }) => name));
    for (const member of members) if (!holds(member)) names.delete(member.name);
    known = names;
    return names;
  };
}
