/**
 * Who belongs to the cluster for good: the registered peers, of which a component must hold a majority to change what
 * must never exist twice. One record in the store, below no API kind, that only sequencers write.
 *
 * Peers come and go one at a time, and the next change waits until the last is on the disks of a majority: then any
 * majority of the peers before a change and any majority after it share a peer, so no two components hold one at once
 * (Ongaro, "Consensus: Bridging Theory and Practice", 2014, §4.1). `epoch` is the newest term that held a majority on
 * this line of the log. A term writes it before anything that needs the majority, and is bound to have merged what a
 * peer of every earlier majority holds; so of two lines the one with the higher epoch has all such writes that were
 * acknowledged.
 */
import type { VersionRange } from '../../base/version-range.js';
import type { KubeObject } from '../../api/object.js';
import { FIRST_FORMAT } from '../../api/formats.js';
import { compareEpochs, sameEpoch, type Epoch } from '../log-entry.js';
import { keyString, type ObjectKey, type Revision } from '../object-store.js';
import type { ObjectRecord } from '../record.js';
import { holdsMajority } from './quorum.js';

export interface RegisteredPeer {
  readonly id: string;
  /** The node's name; empty while it is not known. */
  readonly name: string;
  /** The newest format that the peer's build supports, as last reported; the first format when absent. */
  readonly newest?: number;
  /**
   * The Kubernetes minor version of the peer's build, as last reported. See `registeredMinorOf`.
   */
  readonly kubernetes?: number;
  /** The peer votes, and is not a node. */
  readonly witness?: true;
}

export interface PeerRegistry extends KubeObject {
  readonly peers: readonly RegisteredPeer[];
  readonly epoch: Epoch;
  /**
   * The format level: the format in which the log and records are written (`formats.ts`), which all
   * registered peers have reported supporting. It rises on request, and never decreases, because data written in it
   * remains. The first format when absent.
   */
  readonly level?: number;
  /**
   * Ids of peers whose name another one has: they came back after a new machine had taken their place, or came while
   * the other was there. The other is the node of that name; these are peers like all, until the name is theirs alone.
   */
  readonly displaced?: readonly string[];
}

/** How many of them are remembered; of the oldest nothing is expected any more. */
const MAX_DISPLACED = 256;

export const REGISTRY_OBJECT: ObjectKey = Object.freeze({
  group: 'internal.skein.dev',
  resource: 'peerregistries',
  namespace: '',
  name: 'peers',
});
export const REGISTRY_KEY = keyString(REGISTRY_OBJECT);

/** The peer that founds a cluster is alone. */
export const foundedRegistry = (peers: readonly RegisteredPeer[], epoch: Epoch): PeerRegistry => ({
  apiVersion: 'internal.skein.dev/v1',
  kind: 'PeerRegistry',
  metadata: { name: 'peers', uid: 'peers' },
  peers,
  epoch,
});

/**
 * How long a majority that was lost must be back before it counts: informers first have to deliver what the merge
 * undid.
 */
export const MAJORITY_SETTLE_MS = 3_000;

/** Whether the last change of the register is on the disks of a majority: the next may follow. */
export const isSettled = (registry: PeerRegistry, { majorityRevision }: MajorityStanding): boolean =>
  Number(registry.metadata.resourceVersion) <= majorityRevision;

/** See {@link PeerRegistry.level}. */
export const levelOf = (registry: PeerRegistry | undefined): number => registry?.level ?? FIRST_FORMAT;

/** What the register asks of the mesh. */
export interface PeerFacts {
  /** The node's name; undefined while it is not known. */
  readonly nameOf: (peer: string) => string | undefined;
  /** The formats that the build of a connected peer, or this one, knows; undefined of others. */
  readonly formatsOf: (peer: string) => VersionRange | undefined;
  /** See {@link RegisteredPeer.kubernetes}; undefined until the peer has reported it. */
  readonly kubernetesOf?: (peer: string) => number | undefined;
  readonly isWitness?: (peer: string) => boolean;
  /** Whether the peer must never be registered again. */
  readonly isRevoked: (peer: string) => boolean;
}

/** A sequencer's place among the registered peers. */
export interface MajorityStanding {
  readonly self: string;
  readonly epoch: Epoch;
  /** The peers whose log matches this sequencer's history. */
  readonly voters: readonly string[];
  /** The revision up to which the log is on the disks of a majority of the registered peers. */
  readonly majorityRevision: Revision;
}

const release = (kubernetes: number | undefined) => (kubernetes === undefined ? {} : { kubernetes });

const nameIn = (peers: readonly RegisteredPeer[], name: string) => peers.find((peer) => peer.name === name);

/**
 * The next step towards a registry that knows this term and its voters: one change, or undefined when there is nothing
 * to do yet. A peer that came again under the name of one that is not here takes its place, in two steps.
 */
export function nextRegistry(
  registry: PeerRegistry | undefined,
  standing: MajorityStanding,
  { nameOf, formatsOf, kubernetesOf, isRevoked, isWitness }: PeerFacts,
): PeerRegistry | undefined {
  const { self, epoch, voters } = standing;
  if (!registry) {
    const level = formatsOf(self)?.newest;
    const founder = { id: self, name: nameOf(self) ?? '', ...release(kubernetesOf?.(self)) };
    // A new cluster has no release to go back to.
    return level
      ? { ...foundedRegistry([{ ...founder, newest: level }], epoch), level }
      : foundedRegistry([founder], epoch);
  }
  if (!holdsMajority(registry, voters)) return undefined;
  if (!sameEpoch(registry.epoch, epoch)) return { ...registry, epoch };
  if (!isSettled(registry, standing)) return undefined;
  const { peers } = registry;
  const barred = peers.find(({ id }) => isRevoked(id));
  if (barred) return { ...registry, peers: peers.filter((peer) => peer !== barred) };
  const newcomer = voters.find((peer) => !isRevoked(peer) && !peers.some(({ id }) => id === peer));
  if (newcomer === undefined)
    return nextNames(registry, nameOf) ?? nextReleases(registry, kubernetesOf) ?? nextFormats(registry, formatsOf);
  const name = nameOf(newcomer) ?? '';
  const former = name === '' ? undefined : nameIn(peers, name);
  const isBack = registry.displaced?.includes(newcomer) === true;
  if (former && !voters.includes(former.id) && !isBack) {
    return displace({ ...registry, peers: peers.filter((peer) => peer !== former) }, former.id);
  }
  // A voter has read the log, so it knows the level even if it has just disconnected.
  const newest = formatsOf(newcomer)?.newest ?? levelOf(registry);
  const witness = isWitness?.(newcomer) ? ({ witness: true } as const) : {};
  // The newcomer is assumed to match this peer until it reports otherwise, so that a join does not briefly disable
  // features.
  const kubernetes = release(kubernetesOf?.(newcomer) ?? kubernetesOf?.(self));
  const grown = [...peers, { id: newcomer, name, newest, ...kubernetes, ...witness }].toSorted((a, b) =>
    a.id < b.id ? -1 : 1,
  );
  return former ? displace({ ...registry, peers: grown }, newcomer) : { ...registry, peers: grown };
}

const displace = (registry: PeerRegistry, id: string): PeerRegistry => ({
  ...registry,
  displaced: [...(registry.displaced ?? []).filter((other) => other !== id), id].slice(-MAX_DISPLACED),
});

/** The registered peer that is the node of this one's name instead of it; undefined when this one is. */
export function holderOf(registry: PeerRegistry, self: { readonly id: string; readonly name: string }) {
  const others = registry.peers.filter(({ id, name }) => name === self.name && id !== self.id);
  return registry.displaced?.includes(self.id) ? others[0] : undefined;
}

/** Notes what machines are called now, and whose name is its own again. */
function nextNames(registry: PeerRegistry, nameOf: PeerFacts['nameOf']): PeerRegistry | undefined {
  const peers = registry.peers.map((peer) => {
    const name = nameOf(peer.id) || peer.name;
    return name === peer.name ? peer : { ...peer, name };
  });
  if (peers.some((peer, i) => peer !== registry.peers[i])) return { ...registry, peers };
  const isAlone = (id: string) => {
    const own = peers.find((peer) => peer.id === id);
    return own !== undefined && !peers.some((peer) => peer !== own && peer.name === own.name);
  };
  const displaced = registry.displaced?.filter((id) => !isAlone(id)) ?? [];
  return displaced.length === (registry.displaced?.length ?? 0) ? undefined : { ...registry, displaced };
}

/** Notes which Kubernetes releases the peers' builds have now. */
function nextReleases(registry: PeerRegistry, kubernetesOf: PeerFacts['kubernetesOf']): PeerRegistry | undefined {
  const peers = registry.peers.map((peer) => {
    const kubernetes = kubernetesOf?.(peer.id) ?? peer.kubernetes;
    return kubernetes === peer.kubernetes ? peer : { ...peer, ...release(kubernetes) };
  });
  return peers.some((peer, i) => peer !== registry.peers[i]) ? { ...registry, peers } : undefined;
}

/** Notes which formats the peers' builds know now. */
function nextFormats(registry: PeerRegistry, formatsOf: PeerFacts['formatsOf']): PeerRegistry | undefined {
  const known = ({ newest = FIRST_FORMAT }: RegisteredPeer) => newest;
  const peers = registry.peers.map((peer) => {
    const newest = formatsOf(peer.id)?.newest ?? known(peer);
    return newest === known(peer) ? peer : { ...peer, newest };
  });
  return peers.some((peer, i) => peer !== registry.peers[i]) ? { ...registry, peers } : undefined;
}

/**
 * Determines which of two log histories has all acknowledged writes that needed a majority: positive for the first.
 * Returns zero when their newest majority was in the same term; the stamps then decide.
 */
export function compareLines(a: PeerRegistry | undefined, b: PeerRegistry | undefined): number {
  if (!a || !b) return Number(a !== undefined) - Number(b !== undefined);
  return compareEpochs(a.epoch, b.epoch);
}

export const registryOf = (record: ObjectRecord | undefined) => record?.value as PeerRegistry | undefined;
