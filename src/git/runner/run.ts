/** One run: it brings the source's projects or previews up to date with the repository. It may end at any point. */
import { oneLine } from '../../api/problems/text.js';
import { objectName } from '../../api/skein/compose-names.js';
import { slotsOf, type GitSettings, type GitStatus } from '../../api/skein/git-sources.js';
import { sameJson } from '../../base/same-json.js';
import type { TextSink } from '../../cli/context.js';
import { fetchCommit } from '../repository/fetch.js';
import { refused, RepositoryError } from '../repository/remote.js';
import { decryptTree } from '../repository/secrets.js';
import type { GitSource } from '../source.js';
import { StatusWriter, type Run } from './context.js';
import { deploy, failureText, runsAgain } from './deploy.js';
import { withLease, type Holder } from './lease.js';
import { maskOf } from './log.js';
import { hashOf, poll } from './poll.js';
import { slugOf } from './preview-project.js';
import { directoriesIn, filesOf, MAX_PROJECTS, readAt, type Revision } from './projects.js';
import { emptySlot, withAbsences } from './slots.js';

const LONGEST_PAUSE_MS = 5 * 60_000;

/** The user has paused the source or changed it, and the next run takes over. */
class Superseded extends Error {
  readonly code = 'ERR_SUPERSEDED';
}

async function checkCurrent({ source, settings }: Run): Promise<void> {
  if (!sameJson(await source.settings(), settings)) throw new Superseded();
}

async function revisionOf({ settings, keys, clock }: Run, branch: string): Promise<Revision> {
  const commit = await fetchCommit({ ...settings, ...keys }, branch, clock);
  return { ...commit, branch, decrypted: await decryptTree(commit.root, keys.ageIdentity ?? '') };
}

async function deployProjects(run: Run, branch: string): Promise<void> {
  const { settings, status } = run;
  const revision = await revisionOf(run, branch);
  const directories = directoriesIn(revision.root, settings);
  if (directories.length === 0)
    throw refused(
      `the branch ${branch} has no Compose file in ${settings.paths.map((one) => `"${one}"`).join(' or ')}`,
    );
  const found = directories.map((directory) => {
    const files = filesOf(run, revision);
    try {
      return { directory, name: readAt(run, revision, files, { directory }).project.name.slice(0, 200) };
    } catch (error) {
      return { directory, error: oneLine(maskOf(run.keys, files.secrets)(failureText(error)), 400) };
    }
  });
  const targets = settings.projects.map((one) => ({ ...one, namespace: objectName(one.name) }));
  await status.update({
    found,
    skipped: directories.filter((directory) => !targets.some((one) => one.directory === directory)),
    deployments: status.current.deployments.filter(({ namespace }) =>
      targets.some((one) => one.namespace === namespace),
    ),
  });
  for (const target of targets) {
    await checkCurrent(run);
    await deploy(run, revision, target);
  }
}

/** A branch or a slot that fails does not hold up the others. */
async function deployPreviews(run: Run, heads: ReadonlyMap<string, string>, keepMs: number): Promise<void> {
  const { source, settings, status, clock } = run;
  const [skipped, failures]: [string[], unknown[]] = [[], []];
  const note = (error: unknown) => void failures.push(error);
  await status.update({ deployments: withAbsences(status.current.deployments, heads, clock.nowMs(), keepMs) });
  for (const { namespace, branch } of status.current.deployments.filter(({ result }) => result === 'Removing')) {
    run.stdout.write(`${namespace}: removing the preview of ${branch}\n`);
    await emptySlot(run, namespace).then(() => status.set(namespace, undefined), note);
  }
  async function update(branch: string, id: string, namespace: string, slug: string): Promise<void> {
    const revision = await revisionOf(run, branch).catch((error: unknown): Revision => {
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

function failureOf({ keys, status, clock, stdout }: Run, error: unknown): GitStatus['failure'] {
  const { reason = 'Error', hostKey } = error instanceof RepositoryError ? error : {};
  const message = oneLine(maskOf(keys)(failureText(error)), 400);
  stdout.write(`error: ${message}\n`);
  return { reason, message, hostKey, sinceMs: status.current.failure?.sinceMs ?? clock.nowMs() };
}

async function perform(run: Run, hasCrashed: boolean): Promise<void> {
  const { settings, status, keys, clock } = run;
  const listing = await poll(settings, keys, clock);
  const answered = { sync: settings.sync.number, seen: hashOf(listing) };
  if (listing instanceof RepositoryError) {
    // Only the time of successful listings counts toward the removal of a preview.
    const deployments = status.current.deployments.map((one) => ({ ...one, missingSinceMs: undefined }));
    return status.update({ ...answered, deployments, failure: failureOf(run, listing), dueMs: undefined });
  }
  let failure: GitStatus['failure'];
  try {
    if (hasCrashed) throw new Error('the run was killed, probably because it ran out of memory');
    if (settings.previews) await deployPreviews(run, listing, settings.previews.keepMs);
    else for (const branch of listing.keys()) await deployProjects(run, branch);
  } catch (error) {
    if (error instanceof Superseded) return status.update({ seen: undefined });
    failure = failureOf(run, error);
  }
  await status.update({
    ...answered,
    failure,
    dueMs: dueTime({ ...status.current, failure }, settings, clock.nowMs()),
  });
}

/** With `hasCrashed` it only records that the last run was killed. */
export const runOnce = (source: GitSource, holder: Holder, stdout: TextSink, hasCrashed = false): Promise<void> =>
  withLease(source, holder, async (confirm) => {
    const [settings, keys] = [await source.settings(), await source.keys()];
    const status = new StatusWriter(source, confirm, await source.status());
    if (!settings.isPaused)
      await perform({ source, settings, keys, status, confirm, stdout, clock: holder.clock }, hasCrashed);
  });
