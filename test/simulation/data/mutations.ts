/** Safeguards that `scripts/mutations` removes, one at a time, to show that the data histories notice. */
export interface Mutation {
  readonly file: string;
  /** Each text must occur exactly once in the file. */
  readonly edits: readonly (readonly [text: string, replacement: string])[];
  /** A problem that some history must then report. */
  readonly expected: RegExp;
}

export const MUTATIONS: Readonly<Record<string, Mutation>> = {
  /** A peer returns after weeks, and its deleted claim is merged with a new one of the same name. */
  'forgotten-deletions': {
    file: 'src/store/crdt/incarnations.ts',
    edits: [['  if (forgotten) {', '  if (forgotten) return plain();\n  if (forgotten) {']],
    expected: /^claim: .* it is gone/,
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
    expected: /^(claim|reclaimed): /,
  },
  /** The controllers of a minority act on their guesses. */
  'minority-destroys': {
    file: 'src/cluster/majority-watch.ts',
    edits: [
      ['  held(): boolean {', '  held(): boolean {\n    return true;'],
      ['  confirm(): Promise<boolean> {', '  confirm(): Promise<boolean> {\n    return Promise.resolve(true);'],
    ],
    expected: /^job: |^reclaimed: .*scratch-data.* nobody deleted/,
  },
  /** Both sides of a partition may write a leader lock. */
  'unknown-locks': {
    file: 'src/cluster/partitions.ts',
    edits: [['isLeaderLock(name, object)', 'false']],
    expected: /^lock: /,
  },
  /** Deleted data does not wait in the trash. */
  'no-trash-time': {
    file: 'src/node/volumes/trash/purge-plan.ts',
    edits: [['agedMs >= retentionMs', 'agedMs >= 0']],
    expected: /^erased: /,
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
