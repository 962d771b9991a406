/** The earlier deployments of a project. Pure. */
import type { GitDeployment } from '../../api/skein/git-sources.js';

export const MAX_HISTORY = 10;

/** The history when the commit `next` follows `before`. The last success stays, however many failures follow it. */
export function historyAfter(before: GitDeployment | undefined, next: string): NonNullable<GitDeployment['history']> {
  if (!before) return [];
  const { commit, subject, result, sinceMs, history = [] } = before;
  if (commit === next && result !== 'Deployed') return history;
  const ended = result === 'Deploying' || result === 'Waiting' ? 'Superseded' : result;
  const all = [
    { commit, subject, result: ended, sinceMs },
    ...history.filter((one) => one.commit !== commit || one.result !== ended),
  ];
  const success = all.findIndex((one) => one.result === 'Deployed');
  return all.filter((_, index) => index < MAX_HISTORY || index === success);
}
