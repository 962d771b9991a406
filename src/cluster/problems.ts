/** This peer's list of problems (ADR 68). It reads only local state, so it works without a sequencer. */
import { NODE_FAULTS } from '../api/problems/node-faults.js';
import { named, problem, type Problem, type World } from '../api/problems/problem.js';
import { allRules, type Rule } from '../api/problems/rules.js';
import type { Clock } from '../base/clock.js';
import { TenantWork, type TenantWorkDeps } from '../client/tenant-work.js';
import type { Member } from '../p2p/membership-view.js';
import type { ObjectReader } from '../store/object-store.js';
import type { Replica } from '../store/replication/replica.js';
import { REVOKED_PEERS } from '../store/replication/revoked-peer.js';
import { attributesOf, diskFaultOf } from './liveness.js';
import { majorityState } from './majority-state.js';

export type ProblemStore = ObjectReader & Pick<Replica, 'registry' | 'view'>;

/** Any user can ask for the list, so a result is reused for this many times as long as it took, up to a limit. */
const REUSE_FACTOR = 20;
const MAX_REUSE_MS = 10_000;

/** Returns a function that lists the problems, the worst first. Nothing is computed until it is called. */
export function problemLister(
  deps: TenantWorkDeps & { readonly clock: Clock },
  store: ProblemStore,
  local?: Rule,
  witnesses: () => NonNullable<World['witnesses']> = () => [],
): () => readonly Problem[] {
  const { clock } = deps;
  const tenants = new TenantWork(deps, 'problems');
  const rules = allRules(local);
  let last: readonly Problem[] = [];
  let untilMs = -Infinity;
  return () => {
    const beganMs = clock.monotonicMs();
    if (beganMs < untilMs) return last;
    last = rules({ ...worldOf(store, clock.nowMs()), tenants, witnesses: witnesses() });
    const endedMs = clock.monotonicMs();
    untilMs = endedMs + Math.min((endedMs - beganMs) * REUSE_FACTOR, MAX_REUSE_MS);
    return last;
  };
}

export function worldOf(store: ProblemStore, nowMs: number): World {
  const { view, registry } = store;
  const peers = registry?.peers ?? [];
  const present = new Set(peers.filter(({ id }) => view?.members.includes(id) ?? true).map(({ name }) => name));
  return {
    nowMs,
    list: (resource, namespace) => store.list(resource, namespace),
    missing: peers.filter(({ name }) => name !== '' && !present.has(name)),
    removed: store
      .list(REVOKED_PEERS)
      .map(({ node }) => node)
      .filter((node) => !peers.some(({ name }) => name === node)),
    majority: view && majorityState(registry, view.voters),
  };
}

const STORE_TROUBLES = new Map([
  ['hung', 'Its store finishes no write, so it takes no part in the cluster until the disk works again.'],
  ['full', 'Its store has no room, so it takes no part in the cluster until there is.'],
  ['failed', 'A write to its store failed, so its agent stopped. Its log has the error.'],
]);

/** The disks that peers and witnesses report with their heartbeats. */
export function diskProblems(members: readonly Member[]): Problem[] {
  const [severity, summary, remedy] = NODE_FAULTS.DiskUnusable;
  return members.flatMap((member) => {
    const { witness, storeTrouble = '' } = attributesOf(member);
    // An agent whose disk has failed says so last. Any other trouble may have ended since the peer was heard.
    const trouble = member.liveness !== 'dead' || storeTrouble === 'failed' ? storeTrouble : '';
    const cause = diskFaultOf(member) ?? STORE_TROUBLES.get(trouble);
    const about = named(witness ? 'Witness' : 'Node', member.name);
    if (cause !== undefined) return problem({ rule: 'NodeDiskUnusable', about, severity, summary, cause, remedy });
    if (trouble !== 'slow') return [];
    return problem({
      rule: 'NodeDiskSlow',
      about,
      severity: 'warning',
      summary: 'has a disk that is too slow for the store',
      cause: 'A write took more than 10 s within the last minute. Its roles move to other peers, if there are any.',
      remedy: 'Find what keeps the disk of the data directory busy, or give that directory a disk of its own.',
    });
  });
}
