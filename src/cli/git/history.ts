/** `skein git history` and `deploy`: the earlier deployments, and the return to one of them or to a tag. */
import { isForbidden } from '../../api/errors.js';
import { objectName } from '../../api/skein/compose-names.js';
import { pinText, shortCommit, TAGS, type GitDeployment, type GitSettings } from '../../api/skein/git-sources.js';
import type { ProjectHistory } from '../../api/skein/project-commands.js';
import { printable } from '../../base/printable.js';
import { compareText } from '../../base/text-order.js';
import { ProjectClient, unless } from '../../compose/deploy/project-client.js';
import { isBranchName } from '../../git/repository/branches.js';
import type { GitSource } from '../../git/source.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { CliError, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { checkDeployed, Follower, pausedError } from './follow.js';
import { departuresOf } from './running.js';

/** The namespace of the named project, or those of all. */
export function namespacesNamed({ name }: GitSource, projects: readonly string[], project?: string): string[] {
  const all = [...new Set(projects.map(objectName))];
  if (project === undefined) return all;
  if (all.includes(objectName(project))) return [objectName(project)];
  const known = all.length > 0 ? `it has ${all.join(', ')}` : 'it has none yet';
  throw new CliError(printable(`${name} has no project ${project}; ${known}`));
}

type Commit = NonNullable<GitDeployment['history']>[number];

/** The last commit, and then the project's versions and the commits that became none, newest first. */
async function commitsOf(source: GitSource, settings: GitSettings, last: GitDeployment, { clock }: CliContext) {
  const { namespace, history: unversioned = [] } = last;
  const name = settings.projects.find((one) => objectName(one.name) === namespace)?.name ?? source.name;
  const client = new ProjectClient(source.client, clock, name, namespace);
  const { versions = [] } = (await client.operation<ProjectHistory>('history').catch(unless(isForbidden))) ?? {};
  const versioned = versions.flatMap(({ commit, subject = '', outcome, time, of }): Commit[] => {
    const sinceMs = Date.parse(time);
    const isLast = commit === last.commit && sinceMs + 1_000 > last.sinceMs;
    if (!commit || isLast || of !== undefined) return [];
    return [{ commit, subject, result: outcome === 'Deployed' ? outcome : 'Failed', sinceMs }];
  });
  return [last, ...[...versioned, ...unversioned].toSorted((a, b) => b.sinceMs - a.sinceMs)];
}

export async function history(source: GitSource, only: string | undefined, context: CliContext): Promise<void> {
  const settings = await source.settings();
  const status = await source.status();
  const deployments = status.deployments
    .filter(({ namespace, branch }) => [undefined, namespace, branch].includes(only))
    .toSorted((a, b) => compareText(a.namespace, b.namespace));
  if (deployments.length === 0) throw new CliError(`${source.name} has not deployed ${printable(only ?? 'anything')}`);
  const departures = await departuresOf(source, settings, { ...status, deployments });
  const commits = await Promise.all(deployments.map((one) => commitsOf(source, settings, one, context)));
  const rows = deployments.flatMap((deployment, at) => {
    const departure = departures[deployment.namespace];
    const all = commits[at] ?? [];
    const runs = departure ? departure.state === 'RolledBack' && departure.commit : deployment.commit;
    const running = all.find(({ commit, result }) => commit === runs && result === 'Deployed');
    return all.map((one) => [
      deployment.namespace,
      shortCommit(one.commit),
      one === running ? 'Running' : one.result,
      shortDuration(context.clock.nowMs() - one.sinceMs),
      one.subject,
    ]);
  });
  context.stdout.write(
    columns([['NAMESPACE', 'COMMIT', 'RESULT', 'AGE', 'SUBJECT'], ...rows.map((row) => row.map(printable))]),
  );
}

/** Only the runner reads the repository, so a short id must be one of the history. */
export function refOf(text: string, commits: readonly Pick<Commit, 'commit'>[]): string {
  if (/^[\da-f]{40}$/.test(text)) return text;
  const known = commits.map(({ commit }) => commit);
  const [id, another] = new Set(known.filter((one) => text.length >= 7 && one.startsWith(text)));
  if (another) throw new UsageError(`several commits begin with ${text}`);
  if (id) return id;
  if (!isBranchName(text)) throw new UsageError(`"${printable(text)}" is neither a commit nor a tag`);
  return text.startsWith(TAGS) ? text : TAGS + text;
}

export interface DeployFlags {
  readonly project?: string;
  readonly latest?: true;
}

export async function deploy(source: GitSource, text: string | undefined, flags: DeployFlags, context: CliContext) {
  const { name } = source;
  if ((text === undefined) === !flags.latest) throw new UsageError('name a commit or tag, or give --latest');
  const before = await source.settings();
  if (before.previews) throw new CliError('a preview always runs the last commit of its branch');
  if (before.isPaused) throw pausedError(source);
  const forced = namespacesNamed(
    source,
    before.projects.map((one) => one.name),
    flags.project,
  );
  if (forced.length === 0) throw new CliError(`${name} has admitted no project; run skein git add ${name}`);
  const follower = new Follower(source, context);
  const earlier = await follower.print(true);
  const commits = await Promise.all(earlier.deployments.map((one) => commitsOf(source, before, one, context)));
  const ref = text && refOf(text, commits.flat());
  const others = (before.pins ?? []).filter(({ namespace }) => !forced.includes(namespace));
  const pins = [...others, ...(ref ? forced.map((namespace) => ({ namespace, ref })) : [])];
  const request = await source.request({ pins }, { forced });
  const status = await follower.answerTo(request);
  const deployments = status.deployments.filter(({ namespace }) => forced.includes(namespace));
  if (status.failure && deployments.every(({ sync }) => sync < request.sync.number)) {
    await follower.answerTo(await source.request({ pins: before.pins }));
    const hint = /^[\da-f]+$/.test(text ?? '') ? '\nA commit that is not in skein git history needs its whole id.' : '';
    throw new CliError(`${printable(status.failure.message)}${hint}\nNothing was changed.`);
  }
  context.stdout.write(
    ref
      ? `Until skein git deploy ${name} --latest, no push replaces ${printable(pinText(ref))} in ${forced.join(', ')}. Data in volumes is not rolled back.\n`
      : `Every push is deployed to ${forced.join(', ')} again.\n`,
  );
  checkDeployed({ ...status, deployments });
}
