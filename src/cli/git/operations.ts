/** The commands of `skein git` other than `add`. */
import { isForbidden } from '../../api/errors.js';
import { NAMESPACES } from '../../api/resource.js';
import type { Departure } from '../../api/skein/git-running.js';
import {
  pinText,
  type GitDeployment,
  RUNNER_LABEL,
  runnerNamespace,
  shortCommit,
  type GitSettings,
  type GitStatus,
  PREVIEW_LABEL,
} from '../../api/skein/git-sources.js';
import { printable } from '../../base/printable.js';
import { compareText } from '../../base/text-order.js';
import type { HttpClient } from '../../client/http-client.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { CliError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { jsonText } from '../printers/documents.js';
import { confirm } from '../service.js';
import { checkDeployed, FOLLOW_MS, Follower, hasRunner, pausedError, pendingIn } from './follow.js';
import { deleteAll, namespacesOf, revoke } from './namespaces.js';
import { clusterRights, needsClusterRights } from './objects.js';
import { departuresOf, exceptionsOf } from './running.js';
import { GitSource } from '../../git/source.js';

interface Listed {
  readonly name: string;
  readonly settings: GitSettings;
  readonly status: GitStatus;
  readonly isRunning: boolean;
  /** By namespace, the projects that do not run as their last deployment says. */
  readonly departures: Readonly<Record<string, Departure>>;
}

/** The commit, state and details of a project. */
function cellsOf(one: GitDeployment, departure: Departure | undefined, isPreview: boolean): [string, string, string] {
  const commit = shortCommit(one.commit);
  if (one.missingSinceMs !== undefined) return [commit, one.result, 'its branch is gone'];
  if (departure && one.result === 'Deployed') {
    const text = departure.state === 'RolledBack' ? `${commit} was deployed last` : departure.text;
    return [departure.commit ? shortCommit(departure.commit) : '-', departure.state, text];
  }
  const own = one.message ?? (isPreview ? one.urls?.[0] : undefined) ?? one.subject;
  return [commit, one.result, departure ? `${departure.text}; ${own}` : own];
}

function rowsOf({ name, settings, status, isRunning, departures }: Listed, nowMs: number): string[][] {
  const { previews, branch = '-', isPaused } = settings;
  const { failure, deployments, skipped = [] } = status;
  const about = (state: string, details: string, which = previews?.pattern ?? branch) => [
    name,
    '-',
    which,
    '-',
    state,
    '-',
    details,
  ];
  const rows = [
    ...(isPaused ? [about('Paused', '')] : []),
    ...(isRunning ? [] : [about('NoRunner', `see skein get pods -n ${runnerNamespace(name)}`)]),
    ...(failure ? [about(failure.reason, failure.message)] : []),
    ...deployments
      .toSorted((a, b) => compareText(a.namespace, b.namespace))
      .map((one) => {
        const [commit, state, details] = cellsOf(one, departures[one.namespace], previews !== undefined);
        const which = one.pin ? `pinned:${pinText(one.pin)}` : one.branch;
        return [name, one.namespace, which, commit, state, shortDuration(nowMs - one.sinceMs), details];
      }),
    ...skipped.map((one) =>
      previews ? about('Skipped', 'no slot is free', one) : about('Skipped', `skein git add ${name} admits "${one}"`),
    ),
  ];
  return rows.length > 0 ? rows : [about('Idle', '')];
}

export async function list(
  client: HttpClient,
  { output }: { readonly output?: 'json' },
  { stdout, stderr, clock }: CliContext,
): Promise<void> {
  const items: Listed[] = [];
  for (const { metadata } of (await client.list(NAMESPACES, { labelSelector: RUNNER_LABEL })).items) {
    const source = new GitSource(client, metadata.labels?.[RUNNER_LABEL] ?? '');
    const settings = source.namespace === metadata.name && !metadata.deletionTimestamp && (await source.findSettings());
    if (!settings) continue;
    const status = await source.status();
    const departures = await departuresOf(source, settings, status);
    items.push({ name: source.name, settings, status, isRunning: await hasRunner(source), departures });
  }
  if (output) return void stdout.write(jsonText({ items }));
  if (items.length === 0) return void stderr.write('No Git sources found. Add one with skein git add.\n');
  const rows = items.flatMap((one) => rowsOf(one, clock.nowMs())).map((row) => row.map(printable));
  stdout.write(columns([['SOURCE', 'NAMESPACE', 'BRANCH', 'COMMIT', 'STATE', 'AGE', 'DETAILS'], ...rows]));
}

export async function logs(
  source: GitSource,
  only: string | undefined,
  { follow }: { readonly follow?: true },
  context: CliContext,
): Promise<void> {
  await source.settings();
  const follower = new Follower(source, context, only);
  for (let shown: string | undefined; ; await context.clock.sleep(FOLLOW_MS)) {
    const { failure, deployments } = await follower.print();
    if (failure && failure.message !== shown) context.stderr.write(`Warning: ${printable(failure.message)}\n`);
    shown = failure?.message;
    if (follow) continue;
    if (deployments.length > 0) return;
    throw new CliError(`${source.name} has not deployed ${printable(only ?? 'anything')}`);
  }
}

export interface SyncFlags {
  readonly accept?: true;
  readonly force?: true;
  readonly wait: boolean;
}

export async function sync(source: GitSource, { accept, force, wait }: SyncFlags, context: CliContext): Promise<void> {
  if ((await source.settings()).isPaused) throw pausedError(source);
  const follower = new Follower(source, context);
  // Only warnings that the user could have read are accepted, not those of a commit that arrives meanwhile.
  const pending = pendingIn(await follower.print(true));
  const request = await source.request({}, { isForced: force, accepted: accept && pending, pulls: true });
  if (!wait) return;
  const status = await follower.answerTo(request);
  checkDeployed(status);
  context.stdout.write((await exceptionsOf(source, request, status)).join('') || `${source.name} is up to date.\n`);
}

export async function pause(source: GitSource, isPaused: boolean, { stdout }: CliContext): Promise<void> {
  await source.change(() => ({ isPaused }));
  const isBusy = isPaused && (await source.status()).deployments.some(({ result }) => result === 'Deploying');
  stdout.write(
    `${source.name} is ${isPaused ? 'paused' : 'resumed'}.${isBusy ? ' The deployment that has begun will finish.' : ''}\n`,
  );
}

/** The runner's namespace goes last, so that an interrupted removal can be repeated. */
export async function remove(source: GitSource, flags: { readonly yes?: boolean }, context: CliContext): Promise<void> {
  const { client, name, namespace } = source;
  const isOwn = (await source.find(NAMESPACES, '', namespace))?.metadata.labels?.[RUNNER_LABEL] === name;
  const settings = isOwn ? await source.findSettings() : undefined;
  const granted = await namespacesOf(source);
  if (!isOwn && granted.length === 0) throw source.missing();
  const slots = granted.filter((one) => one.labels?.[PREVIEW_LABEL] === one.name);
  await confirm(
    `This deletes the keys and variables of ${name}${slots.length > 0 ? ', and its previews with their volumes' : ''}.`,
    flags,
    context,
  );
  if (settings) await source.change(() => ({ isPaused: true }));
  await deleteAll(source, clusterRights(name, {})).catch(
    unless((error) => isForbidden(error) && settings !== undefined && !needsClusterRights(settings)),
  );
  for (const one of granted.filter(({ deletionTimestamp }) => !deletionTimestamp)) {
    await (slots.includes(one)
      ? client.delete(NAMESPACES, '', one.name, { preconditions: { uid: one.uid } })
      : revoke(source, one.name));
  }
  if (isOwn) await client.delete(NAMESPACES, '', namespace);
  context.stdout.write(
    `${name} is removed.${granted.length > slots.length ? ' Its applications keep running.' : ''}\n`,
  );
}
