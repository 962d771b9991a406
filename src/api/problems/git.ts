/** The failures that the runners of `skein git` report. Pure. */
import { CONFIGMAPS, NAMESPACES } from '../resource.js';
import { objectName } from '../skein/compose-names.js';
import {
  RUNNER_LABEL,
  runnerNamespace,
  SETTINGS,
  settingsIn,
  shortCommit,
  STATUS,
  statusIn,
  type GitSettings,
  type GitStatus,
} from '../skein/git-sources.js';
import { problem, type Problem, type World } from './problem.js';
import { someOf } from './text.js';

const MAX_DEPLOYMENTS = 100;

/** Whether the directory of a project has left the branch. It keeps running, so that is no emergency. */
function isDeleted({ projects, pins }: GitSettings, { found }: GitStatus, namespace: string): boolean {
  const project = projects.find(({ name }) => objectName(name) === namespace);
  if (!project || !found || pins?.some((one) => one.namespace === namespace)) return false;
  return found.every(({ directory }) => directory !== project.directory);
}

function problemsOf(source: string, settings: GitSettings, status: GitStatus): Problem[] {
  const { previews } = settings;
  const { failure, skipped = [], deployments } = status;
  const about = { kind: 'GitSource', namespace: runnerNamespace(source), name: source };
  const failed = deployments.filter(({ result }) => result === 'Failed' || result === 'Held');
  const problems = failed.slice(0, MAX_DEPLOYMENTS).map(({ namespace, commit, result, message = '', sinceMs }) =>
    problem({
      rule: 'GitDeploymentFailed',
      about: { ...about, kind: 'GitProject', name: namespace },
      severity: previews || isDeleted(settings, status, namespace) ? 'warning' : 'critical',
      summary: `${result === 'Held' ? 'holds back' : 'failed to deploy'} commit ${shortCommit(commit)}`,
      cause: message,
      remedy: isDeleted(settings, status, namespace)
        ? `Its directory has left the repository, and it keeps running. Run \`skein git add ${source}\` to let go of it, or restore the directory.`
        : `See \`skein git logs ${source}\`. Push a fix, or run \`skein git sync ${source}${result === 'Held' ? ' --accept' : ''}\`.`,
      sinceMs,
      // The runner does not try again, so waiting would not help.
      afterMs: 0,
      edition: shortCommit(commit),
      isSilent: previews !== undefined,
    }),
  );
  if (failure) {
    problems.push(
      problem({
        rule: 'GitSourceUnreadable',
        about,
        severity: ['Unreachable', 'Limited'].includes(failure.reason) ? 'warning' : 'critical',
        summary: 'cannot read its repository',
        cause: failure.message,
        remedy: `Its applications keep running. Fix the repository, or change the settings with \`skein git add ${source}\`.`,
        sinceMs: failure.sinceMs,
      }),
    );
  }
  if (skipped.length > 0) {
    problems.push(
      problem({
        rule: 'GitSourceIncomplete',
        about,
        severity: 'warning',
        summary: previews ? 'has no free slot for a preview' : 'has projects that are not admitted',
        cause: `It does not deploy ${someOf(skipped, 5)}.`,
        remedy: `Run \`skein git add ${source}\`${previews ? ' with more --slots, or delete a branch' : ' to admit them'}.`,
      }),
    );
  }
  return problems;
}

export const gitProblems = ({ list }: World): Problem[] =>
  list(NAMESPACES).flatMap(({ metadata: { name, labels, deletionTimestamp } }) => {
    const source = labels?.[RUNNER_LABEL];
    if (source === undefined || runnerNamespace(source) !== name || deletionTimestamp) return [];
    const named = (wanted: string) => list(CONFIGMAPS, name).find(({ metadata }) => metadata.name === wanted);
    const settings = settingsIn(named(SETTINGS));
    return settings && !settings.isPaused ? problemsOf(source, settings, statusIn(named(STATUS))) : [];
  });
