/** Whether this partition holds a majority of the registered peers, for warnings, status and refusals. */
import type { View } from '../store/replication/view.js';
import type { PeerRegistry } from '../store/replication/peer-registry.js';
import { holdsMajority } from '../store/replication/quorum.js';

export interface MajorityState {
  readonly registered: number;
  readonly present: number;
  readonly held: boolean;
}

export function majorityState(registry: PeerRegistry | undefined, voters: readonly string[]): MajorityState {
  const peers = registry?.peers ?? [];
  const present = peers.filter(({ id }) => voters.includes(id)).length;
  return { registered: peers.length, present, held: holdsMajority(registry, voters) };
}

export const withoutMajority = ({ present, registered }: MajorityState): string =>
  `this part of the cluster has ${present} of ${registered} registered peers, which is not a majority`;

/** Returns the warning that writes carry on a side without a majority. */
/** The view, if it has a majority of the registered peers. */
export function majorityView(registry: PeerRegistry | undefined, view: View | undefined) {
  if (!registry || !view || !majorityState(registry, view.voters).held) return undefined;
  return {
    id: `${view.epoch.n} ${view.epoch.leader} ${view.version}`,
    members: registry.peers.flatMap(({ id, name }) => (view.members.includes(id) ? name : [])),
    confirmsReads: view.strict === true,
  };
}

export const readOnlyWarning = (state: ReturnType<typeof majorityState>): string | undefined =>
  state.held
    ? undefined
    : `${withoutMajority(state)}: Leases, StatefulSets and objects with the majority policy are read-only`;
