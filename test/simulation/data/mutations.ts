/** Safeguards that `scripts/mutations` removes, one at a time, to show that the data histories notice. */

/** A problem that some history must report. */
export interface ByHistory {
  /** The search starts here. Changes to the agents or the generator can make it take a later seed. */
  readonly seed: number;
  readonly hasWorkers?: boolean;
  readonly problem: RegExp;
}

/** A test that must fail, for a fault that would hang a history or that few histories reach. */
export interface ByTest {
  readonly test: string;
  readonly title: string;
}

export interface Mutation {
  readonly file: string;
  /** Each text must occur exactly once in the file. */
  readonly edits: readonly (readonly [text: string, replacement: string])[];
  readonly foundBy: ByHistory | ByTest;
}

export const MUTATIONS: Readonly<Record<string, Mutation>> = {
  /** A peer returns after weeks, and its deleted object is merged with a new one of the same name. */
  'forgotten-deletions': {
    file: 'src/store/crdt/incarnations.ts',
    edits: [['  if (forgotten) {', '  if (forgotten) return plain();\n  if (forgotten) {']],
    foundBy: { test: 'test/simulation/forgotten.test.ts', title: 'of its name that p2 created later' },
  },
  /** Only the checkpoint says what a side has applied, so an object from just before a partition comes back. */
  'no-version-vector': {
    file: 'src/store/seen-writes.ts',
    edits: [['first <= stamp && stamp <= last', 'false']],
    foundBy: { test: 'test/simulation/forgotten.test.ts', title: 'just before the cut, and that p2 deleted' },
  },
  /** Tombstones expire although a peer is away. */
  'early-collection': {
    file: 'src/store/replication/tombstone-collector.ts',
    edits: [['nextWatermark(true)', 'nextWatermark(false)']],
    foundBy: { test: 'test/simulation/forgotten.test.ts', title: 'keeps what it wrote, and its own deletions hold' },
  },
  /** A claim that was created on both sides of a partition is merged field by field. */
  'mixed-incarnations': {
    file: 'src/store/crdt/incarnations.ts',
    edits: [
      [
        "  if (rule.createdTwice === 'whole'",
        "  if (rule.holdsData) return plain();\n  if (rule.createdTwice === 'whole'",
      ],
    ],
    foundBy: { seed: 2, problem: /^(claim|reclaimed): / },
  },
  /** The controllers of a minority act on their guesses. */
  'minority-destroys': {
    file: 'src/cluster/majority-watch.ts',
    edits: [
      ['  held(): boolean {', '  held(): boolean {\n    return true;'],
      ['  confirm(): Promise<boolean> {', '  confirm(): Promise<boolean> {\n    return Promise.resolve(true);'],
    ],
    foundBy: { seed: 27, problem: /^job: |^reclaimed: .*scratch-data.* nobody deleted/ },
  },
  /** Both sides of a partition may write a leader lock. */
  'unknown-locks': {
    file: 'src/cluster/partitions.ts',
    edits: [['isLeaderLock(name, object)', 'false']],
    foundBy: { seed: 18, problem: /^lock: / },
  },
  /** Deleted data does not wait in the trash. */
  'no-trash-time': {
    file: 'src/volumes/trash/purge-plan.ts',
    edits: [['agedMs >= retentionMs', 'agedMs >= 0']],
    foundBy: { seed: 19, problem: /^erased: / },
  },
  /** The side that leads a merge keeps its evictions, although it had no majority. */
  'leading-evictions': {
    file: 'src/store/replication/homes.ts',
    edits: [['&& this.own.isInDoubt()', '&& false']],
    foundBy: { seed: 18, problem: /^reclaimed: .*cache-.* nobody deleted/ },
  },
  /** A side that has lost its majority gives up the evictions that it made before. */
  'majority-evictions': {
    file: 'src/store/replication/homes.ts',
    edits: [['deletedAt >= this.own.majorityUntil() && ', '']],
    foundBy: { test: 'test/simulation/whole-stalemate.test.ts', title: 'was lost afterwards, and has rebooted' },
  },
  /** A peer that was cut off keeps its evictions from a worker that the others still heard. */
  'worker-evictions': {
    file: 'src/cluster/kind-policies.ts',
    edits: [['    contactWith,\n', '']],
    foundBy: { test: 'test/simulation/whole-workers.test.ts', title: 'keeps its pod and its ephemeral volume' },
  },
  /** A scheduler that has lost its role tries to write a claim for ever, and blocks its agent. */
  'endless-node-selection': {
    file: 'src/control/scheduler/volumes/volume-binder.ts',
    edits: [[' || tries === SELECT_TRIES', '']],
    foundBy: { test: 'test/unit/control/scheduler/volumes.test.ts', title: 'while every write of a claim conflicts' },
  },
};

/** Throws if the source has changed so that an edit no longer fits. */
export function mutated(source: string, { file, edits }: Mutation): string {
  return edits.reduce((result, [text, replacement]) => {
    const parts = result.split(text);
    if (parts.length !== 2) throw new Error(`${file} contains ${JSON.stringify(text)} ${parts.length - 1} times`);
    return parts.join(replacement);
  }, source);
}
