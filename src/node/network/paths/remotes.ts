/** Keeps a {@link Remote} for each other node in step with the Node objects and the mesh. */
import { parseAddress, type IpAddress } from '../../../base/ip-address.js';
import type { ObservedRoute, Peer } from '../model.js';
import { isPrivate, type Surroundings } from '../wireguard/endpoints.js';
import { sharedSecret, type KeyPair } from '../wireguard/keys.js';
import {
  counterpartOf,
  MAX_ADDRESSES,
  membersByName,
  type Announcement,
  type MeshMember,
  type PathMesh,
} from './mesh.js';
import { MtuSearch } from './mtu-search.js';
import { isRelay, Pair, type Path } from './pair.js';
import { probeAddress } from './plan-probe-routes.js';
import { announcementOf, newRemote, type Remote } from './remote.js';
import type { SavedPath } from './saved-paths.js';
import { policyOf, type LanKind } from './policy.js';

export interface RemotesDeps {
  readonly mesh: Pick<PathMesh, 'peers' | 'isRemoved'>;
  readonly probeKeys: KeyPair;
  readonly saved: Map<string, SavedPath>;
  /** Called when a node's agent has restarted, or its address has changed. */
  readonly onNews: (remote: Remote) => void;
  readonly onGone: (remote: Remote) => void;
}

export interface Situation {
  readonly name: string;
  readonly says: Announcement;
  readonly around: Surroundings;
  /** The path that corresponds to the kernel's route to a node. */
  readonly pathInKernel: (peer: Peer) => Path | undefined;
}

/** For a node whose path was not saved, as after a kill, the kernel's route tells it. */
export function clearPathOf(route: ObservedRoute | undefined, vxlanDevice: string): Path | undefined {
  if (route?.gateway === undefined) return undefined;
  return route.dev === vxlanDevice ? 'vxlan' : 'direct';
}

function lanKindOf(address: IpAddress, { isOnLink, isOwn }: Surroundings): LanKind {
  if (!isOnLink(address) || isOwn(address)) return 'none';
  return isPrivate(address) ? 'private' : 'public';
}

export class Remotes {
  readonly byName = new Map<string, Remote>();
  private byId = new Map<string | undefined, Remote>();
  private byAddress = new Map<string, Remote>();
  private readonly keyedFor = new WeakMap<Remote, string | undefined>();
  /**
   * The highest switch count of any dropped pair; 0 if none was dropped. A new pair starts there, because the agent of
   * a Node that is deleted and registered again still ignores lower counts.
   */
  private lastSwitchCount = 0;

  constructor(private readonly deps: RemotesDeps) {}

  withId(id: string): Remote | undefined {
    return this.byId.get(id);
  }

  withProbeAddress(address: string): Remote | undefined {
    return this.byAddress.get(address);
  }

  update(peers: readonly Peer[], situation: Situation): void {
    const members = membersByName(this.deps.mesh.peers());
    const names = new Set(peers.map(({ name }) => name));
    for (const name of this.byName.keys()) if (!names.has(name)) this.drop(name);
    for (const peer of peers) {
      const member = members.get(peer.name);
      const knownId = (this.byName.get(peer.name) ?? this.deps.saved.get(peer.name))?.id;
      const isReplaced = member !== undefined && knownId !== undefined && member.id !== knownId;
      if (isReplaced) this.drop(peer.name);
      const remote = this.byName.get(peer.name) ?? this.create(peer, situation, isReplaced);
      this.refresh(remote, peer, member, situation);
    }
    const all = [...this.byName.values()];
    this.byId = new Map(all.map((remote) => [remote.id, remote]));
    this.byAddress = new Map(
      all.flatMap((remote) =>
        (['direct', 'wireguard'] as const).map((carrier) => [probeAddress(remote.peer.podCIDR, carrier), remote]),
      ),
    );
  }

  toSave(): SavedPath[] {
    return [...this.byName].map(([node, { id, says, pair, endpoint, mtus }]) => {
      const path = pair.current;
      return { node, id, says, path, endpoint, mtu: path && !isRelay(path) ? mtus.get(path)?.result : undefined };
    });
  }

  private create(peer: Peer, { name, pathInKernel }: Situation, isReplaced: boolean): Remote {
    const saved = this.deps.saved.get(peer.name);
    this.deps.saved.delete(peer.name);
    const path = isReplaced ? undefined : (saved?.path ?? pathInKernel(peer));
    const remote = newRemote(peer, new Pair(name < peer.name, path));
    if (remote.pair.leads) remote.pair.switchCount = this.lastSwitchCount;
    if (saved) Object.assign(remote, { id: saved.id, says: saved.says, endpoint: saved.endpoint });
    if (saved?.mtu && path && !isRelay(path)) remote.mtus.set(path, new MtuSearch(saved.mtu, saved.mtu));
    this.byName.set(peer.name, remote);
    return remote;
  }

  private refresh(remote: Remote, peer: Peer, member: MeshMember | undefined, situation: Situation): void {
    const hostsOf = () => [remote.peer.address, ...remote.observedHosts].join();
    const hosts = hostsOf();
    const heard = member ? counterpartOf(member) : peer.isForeign === true ? 'legacy' : undefined;
    remote.peer = peer;
    remote.id = member?.id ?? remote.id;
    remote.isWorker = member?.worker === true;
    remote.says = remote.id !== undefined && this.deps.mesh.isRemoved(remote.id) ? 'removed' : (heard ?? remote.says);
    remote.isRunning = typeof heard === 'object' && member?.liveness !== 'dead';
    remote.observedHosts = (member?.observedHosts ?? [])
      .slice(0, MAX_ADDRESSES)
      .flatMap((host) => parseAddress(host) ?? []);
    remote.link = lanKindOf(peer.address, situation.around);
    const probeKey = announcementOf(remote)?.probeKey;
    const hasRestarted = probeKey !== this.keyedFor.get(remote);
    if (hasRestarted) {
      this.keyedFor.set(remote, probeKey);
      remote.key = probeKey && sharedSecret(this.deps.probeKeys, probeKey);
      remote.pair.otherRestarted();
    }
    remote.pair.setPolicy(policyOf(situation, { name: peer.name, says: remote.says }, remote.link));
    if (hasRestarted || hosts !== hostsOf()) this.deps.onNews(remote);
  }

  private drop(name: string): void {
    const remote = this.byName.get(name);
    this.byName.delete(name);
    this.deps.saved.delete(name);
    if (!remote) return;
    if (remote.pair.leads) this.lastSwitchCount = Math.max(this.lastSwitchCount, remote.pair.switchCount);
    this.deps.onGone(remote);
  }
}
