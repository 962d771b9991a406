/** `skein registry login|logout|list`: the logins with which nodes pull from private registries. */
import type { Command } from 'commander';
import { isAlreadyExists, isConflict, isForbidden, isNotFound } from '../../api/errors.js';
import { NAMESPACES, SECRETS } from '../../api/resource.js';
import {
  CLUSTER_LOGINS_NAMESPACE,
  LOGIN_CHECK_PATH,
  LOGINS,
  type LoginCheck,
} from '../../api/skein/registry-logins.js';
import type { Secret } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import type { HttpClient } from '../../client/http-client.js';
import { namespaceObject, unless } from '../../compose/deploy/project-client.js';
import { objectName, parseNote } from '../../compose/translate/names.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { askHidden } from '../hidden-input.js';
import { columns } from '../printers/columns.js';
import { printable } from '../printers/printable.js';

interface Flags extends ConnectionFlags {
  readonly projectName?: string;
  readonly namespace?: string;
  readonly username?: string;
  readonly passwordStdin?: true;
}

const KEY = '.dockerconfigjson';
const MAX_PASSWORD_LENGTH = 16_384;
const MAX_ATTEMPTS = 5;

const ownNamespace = ({ namespace, projectName }: Flags) => namespace ?? (projectName && objectName(projectName));
const whose = (namespace: string) =>
  namespace === CLUSTER_LOGINS_NAMESPACE ? 'the cluster' : `the namespace ${namespace}`;

/** A host, perhaps with the beginning of a path. */
function registryIn(text: string): string {
  const [host = '', ...path] = text
    .replace(/^https?:\/\//, '')
    .split('/')
    .filter(Boolean);
  const parts = path.filter((part, at) => at > 0 || !/^v[12]$/.test(part));
  if (
    !/^[a-z0-9][a-z0-9.-]*(?::\d{1,5})?$/.test(host) ||
    !/[.:]|^localhost$/.test(host) ||
    !parts.every((part) => /^[\w.-]+$/.test(part))
  )
    throw new UsageError(`"${printable(text)}" is not a registry such as registry.example.com`);
  return [/^(?:index|registry-1)\.docker\.io$/.test(host) ? 'docker.io' : host, ...parts].join('/');
}

function loginsIn(secret: Secret | undefined): Map<string, unknown> {
  const config = parseNote(Buffer.from(secret?.data?.[KEY] ?? '', 'base64').toString());
  return new Map(Object.entries(isRecord(config) && isRecord(config['auths']) ? config['auths'] : {}));
}

/** The Secret stays when it is empty: nodes know the images that it has pulled by its uid. */
async function change(client: HttpClient, namespace: string, edit: (logins: Map<string, unknown>) => void) {
  for (let attempt = 1; ; attempt++) {
    const live = await client.get(SECRETS, namespace, LOGINS).catch(unless(isNotFound));
    const logins = loginsIn(live);
    edit(logins);
    const data = { [KEY]: Buffer.from(JSON.stringify({ auths: Object.fromEntries(logins) })).toString('base64') };
    const made = { metadata: { namespace, name: LOGINS }, type: 'kubernetes.io/dockerconfigjson', data };
    try {
      return await (live ? client.update(SECRETS, { ...live, data }) : client.create(SECRETS, made));
    } catch (error) {
      if (attempt === MAX_ATTEMPTS || !(isConflict(error) || isAlreadyExists(error))) throw error;
    }
  }
}

async function passwordOf({ passwordStdin }: Flags, context: CliContext): Promise<string> {
  let text = '';
  if (passwordStdin) {
    for await (const part of context.stdin.setEncoding('utf8') as AsyncIterable<string>)
      if ((text += part).length > MAX_PASSWORD_LENGTH) throw new UsageError('the password is too long');
  } else text = (await askHidden(['Password or token: '], context, 'password'))?.[0] ?? '';
  if (text.trim() === '') throw new UsageError('type the password on a terminal, or pass it with --password-stdin');
  return text.trim();
}

async function inScope(
  flags: Flags,
  context: CliContext,
  work: (client: HttpClient, namespace: string) => Promise<void>,
) {
  const { client } = await connect(flags, context);
  try {
    await work(client, ownNamespace(flags) ?? CLUSTER_LOGINS_NAMESPACE);
  } catch (cause) {
    if (!isForbidden(cause) || ownNamespace(flags)) throw cause;
    throw new CliError("only an administrator may change the cluster's logins; name your project with -p", 1, {
      cause,
    });
  }
}

async function login(text: string, flags: Flags, context: CliContext): Promise<void> {
  const [registry, username = ''] = [registryIn(text), flags.username];
  if (username === '' || username.includes(':')) throw new UsageError('--username takes a name without a colon');
  const password = await passwordOf(flags, context);
  await inScope(flags, context, async (client, namespace) => {
    const body = JSON.stringify({ registry: registry.split('/', 1)[0], username, password });
    const request = { method: 'POST', path: LOGIN_CHECK_PATH, query: { namespace }, body };
    const { outcome, message = '' } = await client.connection.json<LoginCheck>(request);
    if (outcome === 'refused') throw new CliError(`${registry} refuses this login. Nothing was changed.`);
    if (outcome === 'unknown') context.stderr.write(`Warning: the login could not be tried: ${printable(message)}\n`);
    // The login comes before the first `up`.
    const isMissing = await client.get(NAMESPACES, '', namespace).then(() => false, isNotFound);
    if (isMissing) await client.create(NAMESPACES, namespaceObject(namespace));
    const auth = Buffer.from(`${username}:${password}`).toString('base64');
    await change(client, namespace, (logins) => logins.set(registry, { username, password, auth }));
    context.stdout.write(`Pulls and builds of ${whose(namespace)} now use ${printable(username)} at ${registry}.\n`);
  });
}

const logout = (text: string, flags: Flags, context: CliContext) =>
  inScope(flags, context, async (client, namespace) => {
    const registry = registryIn(text);
    await change(client, namespace, (logins) => {
      if (!logins.delete(registry)) throw new CliError(`${whose(namespace)} has no login for ${registry}`);
    });
    context.stdout.write(`The login of ${whose(namespace)} for ${registry} is removed.\n`);
  });

async function list(flags: Flags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const { items } = await client.list(SECRETS, {
    namespace: ownNamespace(flags) ?? '',
    fieldSelector: `metadata.name=${LOGINS}`,
  });
  const rows = items.flatMap((secret) =>
    Array.from(loginsIn(secret), ([registry, one]) => [
      registry,
      isRecord(one) ? String(one['username']) : '-',
      whose(secret.metadata.namespace),
    ]),
  );
  if (rows.length === 0) context.stderr.write('No logins found.\n');
  else context.stdout.write(columns([['REGISTRY', 'USER', 'FOR'], ...rows]));
}

export function configure(command: Command, context: CliContext): void {
  const scoped = (name: string, description: string) =>
    addConnectionOptions(command.command(name).description(description))
      .option('-p, --project-name <name>', 'Only for this project (default: the whole cluster)')
      .option('-n, --namespace <name>', 'Only for this namespace');
  scoped('login', 'Store a login with which the nodes pull images and the base images of builds')
    .argument('[registry]', 'Its host, perhaps with the beginning of a path', 'docker.io')
    .requiredOption('-u, --username <name>', 'The user at the registry')
    .option('--password-stdin', 'Read the password or token from standard input')
    .action((registry: string, flags: Flags) => login(registry, flags, context));
  scoped('logout', 'Remove a login')
    .argument('[registry]', 'As it was given to login', 'docker.io')
    .action((registry: string, flags: Flags) => logout(registry, flags, context));
  scoped('list', 'List the logins, without their passwords').action((flags: Flags) => list(flags, context));
}
