/**
 * `skein git add`. Only the runner reads the repository: it reports the host key and the projects that it finds, and
 * this command pins and admits them. Every step can be repeated.
 */
import { identityToRecipient } from 'age-encryption';
import { isForbidden } from '../../api/errors.js';
import { CONFIGMAPS, NAMESPACES, SECRETS } from '../../api/resource.js';
import { objectName } from '../../api/skein/compose-names.js';
import {
  dataOf,
  KEYS,
  RUNNER_LABEL,
  SETTINGS,
  slotsOf,
  type GitSettings,
  type GitStatus,
} from '../../api/skein/git-sources.js';
import { poll } from '../../base/poll.js';
import { printable } from '../../base/printable.js';
import { sameJson } from '../../base/same-json.js';
import { unless } from '../../compose/deploy/project-client.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { checkBuilder } from '../images/builder-check.js';
import { confirm } from '../service.js';
import { allowNeeds, checkAdoption, checkNesting, refuseRaisingGrants } from './access.js';
import { checkDeployed, Follower, pendingIn } from './follow.js';
import { checkNamespace, grant, namespacesOf, revoke } from './namespaces.js';
import { clusterRights, needsClusterRights, POD_SECURITY, runnerObjects } from './objects.js';
import { parseAddress } from '../../git/repository/remote.js';
import { clusterRelease } from './renewal.js';
import { exceptionsOf } from './running.js';
import { isSameServer, keysOf, settingsOf, type AddFlags } from './settings.js';
import { type GitSource, type Keys } from '../../git/source.js';

const KEY_WAIT_MS = 10 * 60_000;
/** Servers ban clients that fail to sign in too often. */
const KEY_RETRY_MS = 20_000;

async function install(
  source: GitSource,
  settings: GitSettings,
  keys: Keys,
  before: GitSettings | undefined,
): Promise<GitSettings> {
  const { client, name, namespace } = source;
  const slots = slotsOf(name, settings);
  for (const slot of slots) await checkNamespace(source, slot, settings);
  for (const one of await namespacesOf(source)) await refuseRaisingGrants(source, one, settings);
  await checkNesting(source, settings);
  const labels = { [RUNNER_LABEL]: name, [POD_SECURITY]: 'restricted' };
  await source.apply(NAMESPACES, { metadata: { name: namespace, labels } });
  const isOptional = !needsClusterRights(settings) && !needsClusterRights(before);
  for (const wanted of clusterRights(name, settings))
    await source.apply(...wanted).catch(unless((error) => isOptional && isForbidden(error)));
  const isAdmitted = (one: string) => settings.projects.some((project) => objectName(project.name) === one);
  const own = (await namespacesOf(source)).flatMap((one) => (one.deletionTimestamp ? [] : one.name));
  for (const one of [...slots, ...own.filter(isAdmitted)]) await grant(source, one, settings);
  const entries = Object.entries(keys).flatMap(([key, value]) =>
    value ? [[key, Buffer.from(value).toString('base64')] as const] : [],
  );
  // The runner must not send the new server's token to the old one.
  if (before && !isSameServer(settings.url, before)) await source.change(() => ({ isPaused: true }));
  await source.apply(SECRETS, { metadata: { namespace, name: KEYS }, data: Object.fromEntries(entries) });
  if (!before) await source.apply(CONFIGMAPS, { metadata: { namespace, name: SETTINGS }, data: dataOf(settings) });
  const requested = await source.request(settings);
  for (const wanted of runnerObjects(name, await clusterRelease(client))) await source.apply(...wanted);
  return requested;
}

/** Resolves when the runner has read the repository. */
async function reach(
  source: GitSource,
  settings: GitSettings,
  follower: Follower,
  flags: AddFlags,
  context: CliContext,
): Promise<GitStatus> {
  const { clock, stdout } = context;
  const { protocol, host } = parseAddress(settings.url);
  let status = await follower.answerTo(settings);
  const hostKey = status.failure?.hostKey;
  if (hostKey !== undefined) {
    stdout.write(`Host key of ${host}:\n    ${printable(hostKey)}\n`);
    if (!flags.yes && !process.stdin.isTTY)
      throw new CliError(
        `if this is the fingerprint that the server publishes, run skein git add ${source.name} --host-key ${printable(hostKey)}`,
      );
    await confirm('Is this the fingerprint that the server publishes?', flags, context);
    status = await follower.answerTo(await source.request({ hostKey }));
  }
  const lacksKey = () => protocol === 'ssh' && status.failure?.reason === 'Denied';
  if (lacksKey()) {
    stdout.write(`Waiting until the repository has the deploy key (${printable(status.failure?.message ?? '')}).\n`);
    await poll(clock, Math.min(settings.intervalMs, KEY_RETRY_MS), KEY_WAIT_MS, async (isLate) => {
      status = await (settings.intervalMs > KEY_RETRY_MS
        ? follower.answerTo(await source.request())
        : follower.print());
      return !lacksKey() || isLate() || undefined;
    });
  }
  if (!status.failure) return status;
  throw new CliError(
    `${printable(status.failure.message)}\nThe settings are saved. When that is fixed, run skein git add ${source.name}`,
  );
}

/** Gives the source the namespaces of the projects that it has found. Returns the request, if anything has changed. */
async function admit(
  source: GitSource,
  settings: GitSettings,
  { found = [], branch }: GitStatus,
  flags: AddFlags,
  context: CliContext,
) {
  const projects = new Map<string, GitSettings['projects'][number]>();
  for (const { directory, name: current, needs } of found) {
    const earlier = settings.projects.find((one) => one.directory === directory)?.name;
    const name = current ?? earlier;
    if (name === undefined) continue;
    const twin = projects.get(objectName(name));
    if (twin)
      throw new CliError(
        printable(`${twin.directory} and ${directory} both have the project ${name}; set name in one of the files`),
      );
    await checkNamespace(source, objectName(name), settings, flags.adopt);
    if (!settings.isPrivileged && flags.adopt?.includes(objectName(name)))
      await checkAdoption(source, settings, { namespace: objectName(name), needs }, flags, context);
    if (earlier !== undefined && earlier !== name)
      await confirm(
        printable(`The project ${earlier} is now named ${name}, and will start without its data.`),
        flags,
        context,
      );
    projects.set(objectName(name), { directory, name });
  }
  const granted = (await namespacesOf(source)).map(({ name }) => name);
  const forced: string[] = [];
  let hasAdded = false;
  for (const [namespace, { directory, name }] of projects) {
    const { needs } = found.find((one) => one.directory === directory) ?? {};
    const isNew = !granted.includes(namespace);
    const isAdopted = isNew && (await source.find(NAMESPACES, '', namespace)) !== undefined;
    const allow = async () => {
      if (await allowNeeds(source, settings, { namespace, needs, isNew }, flags, context)) forced.push(namespace);
    };
    // Pods that run get their ports before their namespace is confined.
    if (isAdopted) await allow();
    if (isNew || !settings.projects.some((one) => one.name === name)) {
      await grant(source, namespace, settings);
      hasAdded = true;
      const what = directory === '.' ? 'The repository' : printable(directory);
      context.stdout.write(`${what} deploys to the namespace ${namespace}.\n`);
    }
    if (!isAdopted) await allow();
  }
  for (const namespace of granted.filter((one) => !projects.has(one))) {
    await revoke(source, namespace);
    context.stdout.write(`The namespace ${namespace} is no longer deployed from Git, and keeps running.\n`);
  }
  const changes = {
    projects: [...projects.values()],
    // A later change of the forge's default branch must not reach production.
    branch: settings.branch ?? branch,
    pins: settings.pins?.filter(({ namespace }) => projects.has(namespace)),
  };
  if (changes.branch !== settings.branch)
    context.stdout.write(`${source.name} follows the branch ${printable(changes.branch ?? '')}.\n`);
  const isSame = !hasAdded && forced.length === 0 && sameJson(changes.projects, settings.projects);
  return isSame && changes.branch === settings.branch ? undefined : source.request(changes, { forced });
}

export async function add(
  source: GitSource,
  given: string | undefined,
  flags: AddFlags,
  context: CliContext,
): Promise<void> {
  const { name, namespace } = source;
  const { stdout, stderr } = context;
  const home = (await source.find(NAMESPACES, '', namespace))?.metadata;
  if (home && home.labels?.[RUNNER_LABEL] !== name)
    throw new CliError(`the namespace ${namespace} is in use; choose another name`);
  if (home?.deletionTimestamp) throw new CliError(`${name} is still being removed; try again in a moment`);
  const before = await source.findSettings();
  const stored = await source.keys();
  const url = given ?? before?.url;
  if (url === undefined) throw new UsageError(`${name} is a new source, so it needs the address of its repository`);
  const wanted = settingsOf(url, flags, before);
  const keys = await keysOf(
    name,
    flags,
    isSameServer(url, before) ? stored : { ...stored, token: undefined, statusToken: undefined },
    context,
  );
  if (flags.build) await checkBuilder(source.client, flags.build, context);
  if (flags.privileged) stderr.write('Warning: whoever can push can now become root on every node\n');
  for (const path of flags.allowPath || [])
    stderr.write(`Warning: whoever can push can now mount ${printable(path)} on every node\n`);
  const follower = new Follower(source, context);
  await follower.print(true);
  const settings = await install(source, wanted, keys, before);
  if (parseAddress(url).protocol === 'ssh')
    stdout.write(`Deploy key, which needs read access to the repository:\n    ${keys.sshPublicKey}\n`);
  stdout.write(`Recipient for SOPS and age:\n    ${await identityToRecipient(keys.ageIdentity ?? '')}\n`);
  if (settings.isPaused) return void stdout.write(`The settings apply after skein git resume ${name}.\n`);
  let status = await reach(source, settings, follower, flags, context);
  const request = settings.previews ? undefined : await admit(source, settings, status, flags, context);
  if (request) status = await follower.answerTo(request);
  const accepted = pendingIn(status);
  if (flags.accept && accepted.length > 0) status = await follower.answerTo(await source.request({}, { accepted }));
  const unread = (status.found ?? []).filter(({ directory, error }) => error && status.skipped?.includes(directory));
  checkDeployed(
    status,
    unread.map(
      ({ directory, error }) =>
        `${directory === '.' ? '' : `${directory}: `}${error}; push a fix, and run skein git add ${name}`,
    ),
  );
  if (settings.previews)
    return void stdout.write(`Every branch that matches ${settings.previews.pattern} now gets a preview.\n`);
  stdout.write('Every push is now deployed.\n');
  stdout.write((await exceptionsOf(source, request ?? settings, status)).join(''));
}
