/** The three-way merge of a project's files into a claim that its services write to. Pure. */
import type { ConflictChoice } from '../../api/skein/merged-files.js';

export interface Version {
  readonly sha256: string;
  readonly bytes: number;
  readonly mode: number;
}

/** `other`: a file that is none of the project's versions. `blocked`: a directory, or a path below something else. */
export type Found = Version | null | 'other' | 'link' | 'blocked';

export interface Entry {
  readonly path: string;
  /** What the project has put there, with null for nothing. An interrupted merge leaves several. */
  readonly known: readonly (Version | null)[];
  readonly wanted: Version | null;
  readonly found: Found;
}

export interface MergePlan {
  readonly removals: readonly string[];
  readonly writes: readonly string[];
  /** The files whose mode the project has changed. */
  readonly modes: ReadonlySet<string>;
  /** Both sides have changed these. Nothing may be done unless there are none. */
  readonly conflicts: readonly string[];
}

export const isSame = (a: Found, b: Found): boolean =>
  a && b && typeof a === 'object' && typeof b === 'object' ? a.sha256 === b.sha256 : a === b;

export const parentsOf = (path: string): string[] =>
  path.split('/').flatMap((_, at, parts) => (at > 0 ? parts.slice(0, at).join('/') : []));

type Outcome = 'removals' | 'writes' | 'conflicts' | undefined;

function outcomeOf({ known, wanted, found }: Entry, choice: ConflictChoice | undefined, isFirst: boolean): Outcome {
  if (known.every((one) => isSame(one, wanted)) || isSame(found, wanted)) return undefined;
  if (!wanted && found === 'blocked') return undefined;
  // An import keeps the links that the project's files follow.
  if (isFirst && found === 'link') return undefined;
  if (known.some((one) => isSame(one, found)) || (choice === 'project' && found !== 'blocked'))
    return wanted ? 'writes' : 'removals';
  return choice === 'service' ? undefined : 'conflicts';
}

/** `isFirst`: nothing was ever merged into the claim. */
export function planMerge(entries: readonly Entry[], choice: ConflictChoice | undefined, isFirst: boolean): MergePlan {
  const removals = entries.filter((one) => outcomeOf(one, choice, isFirst) === 'removals').map(({ path }) => path);
  // A file may become a directory in the project, or the reverse.
  const [removed, emptied] = [new Set(removals), new Set(removals.flatMap(parentsOf))];
  const isCleared = ({ path, found }: Entry) =>
    found === 'blocked' && (emptied.has(path) || parentsOf(path).some((parent) => removed.has(parent)));
  const outcomes = entries.map((one) => outcomeOf(isCleared(one) ? { ...one, found: null } : one, choice, isFirst));
  const pathsWith = (outcome: Outcome) => entries.filter((_, at) => outcomes[at] === outcome).map(({ path }) => path);
  const hasNewMode = ({ known, wanted }: Entry) => wanted && known.some((one) => one && one.mode !== wanted.mode);
  const modes = new Set(entries.filter(hasNewMode).map(({ path }) => path));
  return { removals, writes: pathsWith('writes'), modes, conflicts: pathsWith('conflicts') };
}
