/** What `skein status` shows, as JSON. */
import { warningTexts, type PeerWarnings } from '../api/problems/peer.js';
import type { Member, MembershipView } from '../p2p/membership-view.js';
import type { Refusal } from '../p2p/libp2p/refusals.js';
import { FORMATS } from '../api/formats.js';
import { holderOf, type PeerRegistry } from '../store/replication/peer-registry.js';
import type { Replica } from '../store/replication/replica.js';
import { attributesOf } from '../cluster/liveness.js';
import { majorityState, withoutMajority } from '../cluster/majority-state.js';
import { takenText } from '../cluster/node-name-claim.js';

interface StatusSources {
  readonly transport: { refusals(): readonly Refusal[] };
  readonly membership: MembershipView;
}

export function describeStatus(
  clusterId: string,
  replica: Replica,
  sources: StatusSources,
  nowMs: number,
  otherWarnings: readonly string[],
) {
  const { membership } = sources;
  const view = replica.view;
  const members = membership.members();
  const majority = majorityState(replica.registry, view?.voters ?? []);
  const warnings = [
    ...otherWarnings,
    ...(view ? [] : ['no sequencer is reachable: reads may be stale, writes wait']),
    ...(view && !majority.held ? [`${withoutMajority(majority)}: Leases and StatefulSets are read-only`] : []),
    ...warningTexts([memberWarnings(replica, sources)]),
  ];
  return {
    cluster: { id: clusterId },
    self: { id: membership.self.id, name: membership.self.name },
    mode: replica.currentMode,
    leader: replica.leader,
    view: view ?? null,
    majority,
    registered: replica.registry?.peers ?? [],
    level: replica.level,
    revision: replica.revision,
    head: replica.position.head.revision,
    peers: members.map((member) => ({
      id: member.id,
      name: member.name,
      liveness: member.liveness,
      /** How long it has been so, in milliseconds. */
      sinceMs: Math.max(0, Math.round(nowMs - member.sinceMs)),
      ...(member.id === membership.self.id ? { formats: FORMATS } : member.formats && { formats: member.formats }),
      ...attributesOf(member),
    })),
    warnings,
  };
}

export function memberWarnings(replica: Replica, { transport, membership }: StatusSources): PeerWarnings {
  const members = membership.members();
  const missing = members.filter(({ liveness }) => liveness === 'dead');
  const heard = members.filter(({ liveness }) => liveness !== 'dead');
  const answering = new Set(heard.flatMap((member) => attributesOf(member).answering ?? []));
  return {
    PeerRefused: transport.refusals().map(refusalText),
    NodeNameTaken: displacedText(replica.registry),
    SafeMode: heard.filter((member) => attributesOf(member).safeMode).map(safeModeText),
    PeerUnresponsive: missing.filter(({ name }) => answering.has(name)).map((member) => missingText(member, true)),
    repeated: missing.filter(({ name }) => !answering.has(name)).map((member) => missingText(member, false)),
  };
}

function displacedText(registry: PeerRegistry | undefined): string[] {
  return (registry?.peers ?? []).flatMap((peer) => {
    const holder = registry && holderOf(registry, peer);
    return holder ? [`peer ${peer.id} is no node: ${takenText(peer.name, holder)}`] : [];
  });
}

const safeModeText = ({ name }: Member) => `peer ${name} is in safe mode: it runs no controllers, scheduler or kubelet`;

function missingText(member: Member, answers: boolean): string {
  const { name } = member;
  if (attributesOf(member).witness) return `witness ${name} is unreachable: it does not count for a majority now`;
  return answers
    ? `peer ${name} is unresponsive, but its machine answers: its pods stay there for now`
    : `peer ${name} is unreachable: if it is running, it may be accepting writes (a network partition)`;
}

function refusalText({ peer, name, address, reason, by }: Refusal): string {
  const who = `${name ?? peer} (${address})`;
  return by === 'self' ? `peer ${who} is refused: ${reason}` : `peer ${who} refuses this one: ${reason}`;
}
