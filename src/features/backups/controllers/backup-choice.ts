/** Chooses the backup that a BackupRestore uses, and explains why it is not a newer one. */
import {
  candidates,
  problemText,
  type Manifest,
  type Problem,
  type StoredBackup,
} from '../../../api/backups/catalog.js';
import { isWithin } from '../../../api/backups/host-paths.js';
import { BackupError, type BackupRestoreSpec } from '../../../api/backups/resources.js';
import type { OpenTarget } from './actions.js';
import { firstFew } from './clean-up.js';

/** Each costs a request to the target. */
const MAX_MANIFESTS_READ = 50;
const MAX_EXPLAINED = 5;

export interface Choice {
  readonly id: string;
  readonly backup: StoredBackup;
  readonly manifest: Manifest;
  /** Sentences about the newer backups. */
  readonly passedOver: readonly string[];
}

export const problemsOf = ({ problems }: Manifest, { namespace, claim }: BackupRestoreSpec): Problem[] =>
  problems.filter(
    (one) => one.namespace === undefined || (one.namespace === namespace && (claim ?? one.claim) === one.claim),
  );

const has = ({ namespaces, volumes, paths = [] }: Manifest, { namespace = '', claim }: BackupRestoreSpec) =>
  claim === undefined
    ? namespaces.includes(namespace)
    : [...volumes, ...paths].some((one) => one.namespace === namespace && one.claim === claim);

/** An older backup without warnings may only owe that to never having tried the paths of the newer one. */
function isBetter(older: Manifest, newer: Manifest, spec: BackupRestoreSpec): boolean {
  if (spec.claim !== undefined) return true;
  const pathsIn = ({ paths = [] }: Manifest) => paths.filter(({ namespace }) => namespace === spec.namespace);
  const had = pathsIn(older);
  const holds = (path: string, claim?: string) => had.some((one) => one.claim === claim || isWithin(path, one.path));
  return (
    pathsIn(newer).every(({ path }) => holds(path)) &&
    problemsOf(newer, spec).some(({ path, claim }) => path === undefined || holds(path, claim))
  );
}

/**
 * Takes the named backup, else the newest that has everything requested without a warning, else the newest that has it
 * with warnings. Throws {@link BackupError}.
 */
export async function chooseBackup(target: OpenTarget, cluster: string, spec: BackupRestoreSpec): Promise<Choice> {
  const { namespace = '', claim, backup: named } = spec;
  const what = claim === undefined ? `the namespace ${namespace}` : `the claim ${namespace}/${claim}`;
  const found = candidates(await target.list(), named, cluster);
  const reasons: string[] = [];
  const choiceAt = (at: number, backup: StoredBackup, manifest: Manifest): Choice => {
    const explained = reasons.slice(0, Math.min(at, MAX_EXPLAINED));
    const more = at > explained.length ? [`${at - explained.length} more newer backups were passed over`] : [];
    return { id: backup.id, backup, manifest, passedOver: [...explained, ...more] };
  };
  let withWarnings: Choice | undefined;
  for (const [at, backup] of found.entries()) {
    // Its tags tell that it has a problem. Reading many of those would leave no requests for an older, good one.
    const isAffected = claim === undefined && backup.affected.includes(namespace);
    if (isAffected && at >= MAX_EXPLAINED && (withWarnings !== undefined || at >= MAX_MANIFESTS_READ / 2)) continue;
    if (reasons.length >= MAX_MANIFESTS_READ) break;
    const manifest = await target.manifestOf(backup);
    const hasIt = has(manifest, spec);
    const problems = problemsOf(manifest, spec);
    const isGood = problems.length === 0 && (!withWarnings || isBetter(manifest, withWarnings.manifest, spec));
    if (hasIt && (named !== undefined || isGood)) return choiceAt(at, backup, manifest);
    if (hasIt && withWarnings && problems.length === 0) return withWarnings;
    if (hasIt && problems.every(({ isWarning }) => isWarning)) withWarnings ??= choiceAt(at, backup, manifest);
    const why = problems.length > 0 ? firstFew(problems.map(problemText)) : `it does not have ${what}`;
    reasons.push(`the newer backup ${backup.id} was passed over: ${why}`);
  }
  if (withWarnings !== undefined) return withWarnings;
  throw new BackupError(
    named === undefined
      ? `no recent backup has all of ${what}: name one with --backup`
      : `backup ${named} does not have ${what}`,
  );
}
