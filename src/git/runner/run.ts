/** One run: it brings the source's projects or previews up to date with the repository. It may end at any point. */
import { oneLine } from '../../api/problems/text.js';
import { objectName } from '../../api/skein/compose-names.js';
import { RUNNER_ANNOUNCEMENT } from '../../api/previous-release.js';
import { slotsOf, type GitNeeds, type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import { sameJson } from '../../base/same-json.js';
import { ComposeError } from '../../compose/problems.js';
import type { Project } from '../../compose/read/project.js';
import { translate } from '../../compose/translate/translate.js';
import { fetchCommit } from '../repository/fetch.js';
import { parseAddress, refused, RepositoryError } from '../repository/remote.js';
import type { TreeFiles } from '../repository/tree.js';
import type { GitSource } from '../source.js';
import { abandon } from './commit-status.js';
import { failureText, StatusWriter, type Run, type TextSink } from './context.js';
import { deploy, runsAgain } from './deploy.js';
import { withLease, type Holder } from './lease.js';
import { maskOf } from './log.js';
import { needsOf } from './pod-security.js';
import { hashOf, poll } from './poll.js';
import { slugOf } from './preview-project.js';
import { directoriesIn, expectedName, filesOf, MAX_PROJECTS, readAt, revisionOf, type Revision } from './projects.js';
import { emptySlot, withAbsences } from './slots.js';

const LONGEST_PAUSE_MS = 5 * 60_000;

/** The user has paused the source or changed it, and the next run takes over. */
class Superseded extends Error {
  readonly code = 'ERR_SUPERSEDED';
}

async function checkCurrent({ source, settings }: Run): Promise<void> {
  if (!sameJson(await source.settings(), settings)) throw new Superseded();
}

/** The commits of the branches. A branch may move after it was listed, so a fetch corrects its entry. */
type Heads = Map<string, string>;

async function fetchRevision(run: Run, heads: Heads, branch: string, pin?: string): Promise<Revision> {
  const commit = await fetchCommit({ ...run.settings, ...run.keys }, branch, run.clock, pin);
  if (pin === undefined) heads.set(branch, commit.id);
  return revisionOf(run, commit, branch);
}

function needsIn(project: Project, files: TreeFiles): GitNeeds | undefined {
  try {
    return needsOf(translate(project, files, { namespace: 'default' }, () => undefined));
  } catch (error) {
    // The deployment reports it.
    if (error instanceof ComposeError) return undefined;
    throw error;
  }
}

async function deployProjects(run: Run, heads: Heads): Promise<void> {
  const { settings, status } = run;
  const [branch = ''] = heads.keys();
  const revision = await fetchRevision(run, heads, branch);
  const directories = directoriesIn(revision.root, settings);
  if (directories.length === 0)
    throw refused(
      `the branch ${branch} has no Compose file in ${settings.paths.map((one) => `"${one}"`).join(' or ')}`,
    );
  const found = directories.map((directory) => {
    const files = filesOf(run, revision);
    try {
      const { project } = readAt(run, revision, files, { directory });
      return { directory, name: project.name.slice(0, 200), needs: needsIn(project, files) };
    } catch (error) {
      const expected = expectedName(run, files, directory)?.slice(0, 200);
      return { directory, expected, error: oneLine(maskOf(run.keys, files.secrets)(failureText(error)), 400) };
    }
  });
  const targets = settings.projects.map((one) => ({ ...one, namespace: objectName(one.name) }));
  const isKept = ({ namespace }: { namespace: string }) => targets.some((one) => one.namespace === namespace);
  for (const one of status.current.deployments) if (!isKept(one)) await abandon(run, one);
  await status.update({
    branch,
    found,
    skipped: directories.filter((directory) => !targets.some((one) => one.directory === directory)),
    deployments: status.current.deployments.filter(isKept),
  });
  const pinOf = (namespace: string) => settings.pins?.find((one) => one.namespace === namespace)?.ref;
  const failures: unknown[] = [];
  // One pinned commit is in memory at a time, and one that cannot be fetched does not hold up the others.
  for (const pin of new Set(targets.map(({ namespace }) => pinOf(namespace)))) {
    const own = pin
      ? await fetchRevision(run, heads, branch, pin).catch((error: unknown) => void failures.push(error))
      : revision;
    for (const target of targets.filter(({ namespace }) => pinOf(namespace) === pin)) {
      await checkCurrent(run);
      if (own) await deploy(run, own, { ...target, pin });
    }
  }
  await status.update({ commit: revision.id });
  if (failures.length > 0) throw failures[0];
}

/** A branch or a slot that fails does not hold up the others. */
async function deployPreviews(run: Run, heads: Heads, keepMs: number): Promise<void> {
  const { source, settings, status, clock } = run;
  const [skipped, failures]: [string[], unknown[]] = [[], []];
  const note = (error: unknown) => void failures.push(error);
  const noted = withAbsences(status.current.deployments, heads, clock.nowMs(), keepMs);
  for (const { namespace, result } of noted) if (result === 'Removing') await abandon(run, status.of(namespace));
  await status.update({ deployments: noted });
  for (const { namespace, branch } of status.current.deployments.filter(({ result }) => result === 'Removing')) {
    run.stdout.write(`${namespace}: removing the preview of ${branch}\n`);
    await emptySlot(run, namespace).then(() => status.set(namespace, undefined), note);
  }
  async function update(branch: string, id: string, namespace: string, slug: string): Promise<void> {
    const revision = await fetchRevision(run, heads, branch).catch((error: unknown): Revision => {
      if (!(error instanceof RepositoryError) || error.reason !== 'Refused') throw error;
      const root = { kind: 'directory', entries: new Map() } as const;
      return { id, branch, subject: '', root, decrypted: root, refusal: error.message };
    });
    // A status that was lost or restored may not know the slot's last user.
    if (!status.of(namespace)) await emptySlot(run, namespace);
    await deploy(run, revision, { directory: settings.paths[0] ?? '.', name: source.name, namespace, slug });
  }
  for (const [branch, commit] of heads) {
    const { deployments, sync } = status.current;
    const own = deployments.find((one) => one.branch === branch);
    const namespace = own?.namespace ?? slotsOf(source.name, settings).find((slot) => !status.of(slot));
    if (namespace === undefined || own?.result === 'Removing') skipped.push(branch);
    else if (own?.head !== commit || sync !== settings.sync.number || runsAgain(own, settings)) {
      await checkCurrent(run);
      await update(
        branch,
        commit,
        namespace,
        own?.slug ??
          slugOf(
            branch,
            deployments.map(({ slug }) => slug),
          ),
      ).catch(note);
    }
  }
  await status.update({ skipped: skipped.slice(0, MAX_PROJECTS) });
  if (failures.length > 0) throw failures[0];
}

/** The pauses between tries grow with the time since the first. */
const retryAt = (sinceMs: number, nowMs: number) =>
  nowMs + Math.min(Math.round((nowMs - sinceMs) / 10), LONGEST_PAUSE_MS);

/** When the next run is needed although no branch changes. Pure. */
export function dueTime(
  { deployments, failure }: GitStatus,
  { previews }: GitSettings,
  nowMs: number,
): number | undefined {
  if (failure) return failure.reason === 'Refused' ? undefined : retryAt(failure.sinceMs, nowMs);
  const times = deployments.flatMap(({ result, sinceMs, missingSinceMs }) => {
    if (missingSinceMs !== undefined) return missingSinceMs + (previews?.keepMs ?? 0);
    return result === 'Waiting' ? retryAt(sinceMs, nowMs) : [];
  });
  return times.length > 0 ? Math.min(...times) : undefined;
}

/** Forges limit anonymous requests with the answer that a private repository gets. */
function asLimit({ settings, keys, status }: Run, error: unknown): unknown {
  const isAnonymous = !keys.token && parseAddress(settings.url).protocol === 'https';
  const wasRead = status.current.deployments.length > 0;
  if (!(error instanceof RepositoryError) || error.reason !== 'Denied' || !isAnonymous || !wasRead) return error;
  return new RepositoryError('Limited', `${error.message}; the forge may be limiting requests without a token`);
}

function failureOf(run: Run, cause: unknown): GitStatus['failure'] {
  const { keys, status, clock, stdout } = run;
  const error = asLimit(run, cause);
  const { reason = 'Error', hostKey } = error instanceof RepositoryError ? error : {};
  const message = oneLine(maskOf(keys)(failureText(error)), 400);
  stdout.write(`error: ${message}\n`);
  return { reason, message, hostKey, sinceMs: status.current.failure?.sinceMs ?? clock.nowMs() };
}

async function perform(run: Run, hasCrashed: boolean): Promise<void> {
  const { settings, status, keys, clock } = run;
  const listing = await poll(settings, status.current, keys, clock);
  const answered = { sync: settings.sync.number, ...RUNNER_ANNOUNCEMENT };
  if (listing instanceof RepositoryError) {
    // Only the time of successful listings counts toward the removal of a preview.
    const deployments = status.current.deployments.map((one) => ({ ...one, missingSinceMs: undefined }));
    const failure = failureOf(run, listing);
    return status.update({ ...answered, seen: hashOf(listing), deployments, failure, dueMs: undefined });
  }
  const heads = new Map(listing);
  let failure: GitStatus['failure'];
  try {
    if (hasCrashed) throw new Error('the run was killed, probably because it ran out of memory');
    if (settings.previews) await deployPreviews(run, heads, settings.previews.keepMs);
    else await deployProjects(run, heads);
  } catch (error) {
    if (error instanceof Superseded) return status.update({ seen: undefined });
    failure = failureOf(run, error);
  }
  await status.update({
    ...answered,
    seen: hashOf(heads),
    failure,
    dueMs: dueTime({ ...status.current, failure }, settings, clock.nowMs()),
  });
}

/** With `hasCrashed` it only records that the last run was killed. */
export const runOnce = (source: GitSource, holder: Holder, stdout: TextSink, hasCrashed = false): Promise<void> =>
  withLease(source, holder, async (confirm) => {
    const settings = await source.settings();
    const keys = await source.keys();
    const status = new StatusWriter(source, confirm, await source.status());
    if (!settings.isPaused)
      await perform({ source, settings, keys, status, confirm, stdout, clock: holder.clock }, hasCrashed);
  });
