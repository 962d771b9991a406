/** What becomes of the records that a peer brings to a synchronisation: the sequencer's judgement, before anything is written. */
import { conflictsAtHome } from '../crdt/conflicts.js';
import { mergeRecords } from '../crdt/merge.js';
import type { KindPolicy } from '../kind-policy.js';
import { keyString, parseKey } from '../object-store.js';
import { afterDelete, type ObjectRecord } from '../record.js';
import { laterStamp, type Stamp } from '../stamp.js';
import type { MergeReport } from './conflict-log.js';
import type { ReplicaContext } from './context.js';
import { compareLines, REGISTRY_KEY, registryOf } from './peer-registry.js';
import type { LeaderTerm } from './leader-term.js';
import { wasForgotten } from './watermark.js';

/** What is known of the peer and its part of the cluster. */
export interface SyncPeer {
  /** Until when the peer had everything in common with somebody here. */
  common: Stamp;
  readonly buried: (readonly [key: string, version: Stamp])[];
  /** Objects that were deleted here while the peer was away longer than deletions are remembered. */
  dropped: number;
  /** Names of the nodes in the part that the peer comes from, and in this one when the session began. */
  theirHomes: ReadonlySet<string>;
  readonly ourHomes: ReadonlySet<string>;
  /** The peer's registry, when it is another. */
  registry: ObjectRecord | undefined;
}

export class SyncMerger {
  constructor(
    private readonly context: ReplicaContext,
    private readonly term: LeaderTerm,
  ) {}

  /** What changes here by the peer's records. */
  merge(
    offered: readonly ObjectRecord[],
    newcomer: SyncPeer,
  ): { readonly changed: readonly ObjectRecord[]; readonly reports: readonly MergeReport[] } {
    const { state, policies, stamps } = this.context;
    const changed: ObjectRecord[] = [];
    const reports: MergeReport[] = [];
    const parts = { ours: [...newcomer.ourHomes], theirs: [...newcomer.theirHomes] };
    const lines = this.linesOf(newcomer);
    for (const theirs of offered) {
      stamps.observe(theirs.version);
      const { group, resource } = parseKey(theirs.key);
      const ours = state.table.record(theirs.key);
      const policy = policies.policyOf(group, resource);
      if (!ours && !theirs.value && !policy.tombstones) continue;
      if (!ours && wasForgotten(theirs.version, newcomer.common, state.collectedUpTo, policy.tombstones)) {
        if (theirs.value) newcomer.dropped += 1;
        continue;
      }
      if (ours && this.isMajorityOnly(ours, theirs, policy)) {
        const newer = lines === 0 ? compareDecisions(theirs, ours) : -lines;
        if (newer > 0) changed.push(theirs);
        else if (newer < 0 && wasShownLater(ours, theirs)) changed.push(ours);
        if (newer !== 0) continue;
      }
      const merged =
        ours && this.livesHere(ours, policy, newcomer)
          ? {
              record: ours,
              conflicts: conflictsAtHome({ ours, theirs, since: newcomer.common }, policy.withoutGuesses),
            }
          : mergeRecords(ours, theirs, policy, stamps.next(), newcomer.common);
      if (merged.record !== ours || wasShownLater(ours, theirs)) changed.push(merged.record);
      const { conflicts } = merged;
      if (conflicts.length > 0)
        reports.push({ key: theirs.key, parts, conflicts, isDerived: policy.isDerived ?? false });
    }
    return { changed, reports };
  }

  /** Tombstones of what was deleted in the peer's part longer ago than that part remembers, and was not written here since. */
  buriedNow({ buried }: SyncPeer): ObjectRecord[] {
    const { state, stamps } = this.context;
    return buried.flatMap(([key, version]) => {
      const ours = state.table.record(key);
      if (!ours?.value || ours.version !== version || this.term.isPending(key)) return [];
      return [afterDelete(ours, ours.revision, stamps.next())];
    });
  }

  /** Positive when this line has what a majority wrote, negative when the peer's has; zero when both come from one term. */
  linesOf({ registry }: SyncPeer): number {
    return registry ? compareLines(this.term.registry, registryOf(registry)) : 0;
  }

  /**
   * Of what only a majority changes there are no two versions to merge: one line has the newest, and what the other has
   * besides was never acknowledged. What a node says of a pod that it runs is no such change, nor is a status: any part of the
   * cluster writes it, so it does not tell which is the newest.
   */
  private isMajorityOnly(ours: ObjectRecord, theirs: ObjectRecord, policy: KindPolicy): boolean {
    if (ours.key === REGISTRY_KEY) return true;
    if (policy.homeOf && ours.value && theirs.value && ours.birth === theirs.birth) return false;
    const { policies, state } = this.context;
    return [ours, theirs].some(
      ({ key, value }) =>
        value &&
        policies.partitionOf?.(parseKey(key), value, (other) => state.table.get(keyString(other))) === 'majority',
    );
  }

  /** What another part did to an object that lives on a node of this part, and not of that one, was a guess. */
  private livesHere(ours: ObjectRecord, policy: KindPolicy, newcomer: SyncPeer): boolean {
    const home = ours.value && policy.homeOf?.(ours.value);
    return home !== undefined && newcomer.ourHomes.has(home) && !newcomer.theirHomes.has(home);
  }
}

/**
 * The other part showed this object under a higher revision than the one that stands, which gets a new one: whoever compares
 * versions of an object, as kubelets and controllers do, would take it for old.
 */
const wasShownLater = (ours: ObjectRecord, theirs: ObjectRecord) =>
  ours.key !== REGISTRY_KEY && ours.value !== undefined && theirs.revision > ours.revision;

/** Positive when the first was last written, or deleted, after the second; their statuses do not count. */
function compareDecisions(a: ObjectRecord, b: ObjectRecord): number {
  const decided = ({ value, version, parts }: ObjectRecord) =>
    value ? laterStamp(parts.metadata, parts.spec) : version;
  const [one, two] = [decided(a), decided(b)];
  return one === two ? 0 : one > two ? 1 : -1;
}
