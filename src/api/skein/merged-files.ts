/** A project's files in a claim: what `skein up` asks of a node, and what the node leaves in the claim. Pure. */
import type { ObjectMeta } from '../types/meta-v1.js';
import { annotatedList } from './docker-annotations.js';

/**
 * On a pod: `SOURCE:TARGET[:CHOICE]`, separated by commas. Before the pod's first container starts, the files of the
 * projected volume SOURCE are merged into the claim of the volume TARGET.
 */
export const MERGED_VOLUMES = 'skein.dev/merge-files';

/** Whose version of a file stays when both have changed it. */
export const CONFLICT_CHOICES = ['project', 'service'] as const;
export type ConflictChoice = (typeof CONFLICT_CHOICES)[number];

export interface Merge {
  readonly source: string;
  readonly target: string;
  readonly choice: ConflictChoice | undefined;
}

export const mergesOf = (metadata: ObjectMeta): Merge[] =>
  [...new Set(annotatedList(metadata, MERGED_VOLUMES))].map((item) => {
    const [source = '', target = '', choice] = item.split(':');
    return { source, target, choice: CONFLICT_CHOICES.find((one) => one === choice) };
  });

/** At the root of the claim: what was last merged into it. */
export const MERGE_RECORD = '.skein-files';

/** The start of a container's waiting message when a merge is refused. To wait longer does not help. */
export const MERGE_REFUSED = "the project's files cannot be brought in";
