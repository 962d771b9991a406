/** The commits that became no version of their project. The project's own history has the others. Pure. */
import type { GitDeployment } from '../../api/skein/git-sources.js';
import type { Summary } from '../../compose/deploy/versions/version-entry.js';

const MAX_COMMITS = 10;

/** The list when the commit `next` follows `before`. */
export function unversionedAfter(
  before: GitDeployment | undefined,
  next: string,
  versions: readonly Summary[],
): NonNullable<GitDeployment['history']> {
  if (!before) return [];
  const { commit, subject, result, sinceMs, history = [] } = before;
  const isVersion = versions.some((one) => one.commit === commit && Date.parse(one.time) + 1_000 > sinceMs);
  if (commit === next || isVersion) return history;
  const ended = result === 'Deploying' || result === 'Waiting' ? 'Superseded' : result;
  return [{ commit, subject, result: ended, sinceMs }, ...history].slice(0, MAX_COMMITS);
}
