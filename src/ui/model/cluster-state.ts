/** The peers, their roles and the cluster's partitions, from the reports of the reachable peers. */
import type { BackupHealth } from '../../api/backups/summary.js';

export interface Peer {
  readonly id: string;
  readonly name: string;
  readonly address?: string;
  readonly apiPort?: number;
  readonly liveness: string;
  readonly sinceMs: number;
  readonly version?: string;
}

/** The fields of `GET /skein/v1/status` that are used here. */
export interface Status {
  readonly self: { readonly id: string; readonly name: string };
  readonly leader: string | null;
  readonly view: {
    readonly epoch: { readonly n: number; readonly leader: string };
    readonly members: readonly string[];
    readonly roles: Readonly<Record<string, { readonly holder: string | null; readonly epoch: number }>>;
  } | null;
  readonly majority: { readonly held: boolean };
  readonly revision: number;
  readonly peers: readonly Peer[];
  readonly backups?: readonly BackupHealth[];
}

export interface Part {
  /** The one that orders the writes of this part; its name. */
  readonly leader: string | undefined;
  readonly epoch: number;
  readonly members: readonly string[];
  readonly held: boolean;
  readonly revision: number;
  /** Roles by the name of the peer that has them. */
  readonly roles: Readonly<Record<string, readonly string[]>>;
}

export interface ClusterState {
  /** The partitions, that of the current peer first. More than one means that the cluster is split. */
  readonly parts: readonly Part[];
  /** The peers that are in no reachable partition. */
  readonly missing: readonly Peer[];
  readonly peers: readonly Peer[];
  readonly backups: readonly BackupHealth[];
}

/** @param answers the report of each peer that responded, the current peer first */
export function clusterState(answers: readonly Status[]): ClusterState {
  const names = new Map(answers.flatMap(({ peers }) => peers.map(({ id, name }) => [id, name] as const)));
  const nameOf = (id: string) => names.get(id) ?? id;
  const parts = new Map<string, Part>();
  for (const { view, majority, revision } of answers) {
    if (!view) continue;
    // A peer that has not learned of a change yet reports the old partition, so the newest epoch wins.
    const key = view.epoch.leader;
    const known = parts.get(key);
    if (known && known.epoch >= view.epoch.n) continue;
    const roles: Record<string, string[]> = {};
    // The holder of the role `api` is the leader.
    for (const [role, { holder }] of Object.entries(view.roles))
      if (holder && role !== 'api') (roles[nameOf(holder)] ??= []).push(role);
    parts.set(key, {
      leader: nameOf(view.epoch.leader),
      epoch: view.epoch.n,
      members: view.members.map(nameOf).toSorted(),
      held: majority.held,
      revision,
      roles,
    });
  }
  const apart = disjoint([...parts.values()]);
  const placed = new Set(apart.flatMap(({ members }) => members));
  const peers = [
    ...new Map(
      answers.toReversed().flatMap(({ peers: told }) => told.map((peer) => [peer.name, peer] as const)),
    ).values(),
  ];
  return {
    parts: apart,
    missing: peers.filter(({ name }) => !placed.has(name)),
    peers: peers.toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    backups: answers[0]?.backups ?? [],
  };
}

/** If two partitions claim the same peer, the newer one is right and the other is outdated. */
function disjoint(parts: readonly Part[]): Part[] {
  return parts.filter(
    (part) =>
      !parts.some((other) => other.epoch > part.epoch && other.members.some((member) => part.members.includes(member))),
  );
}
