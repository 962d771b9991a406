/** `skein git env`: the variables of a source and of its projects. */
import { isVariableName, variablesIn, variablesKey, withVariables } from '../../api/skein/git-variables.js';
import { printable } from '../../base/printable.js';
import { decodeText } from '../../base/text.js';
import { compareText } from '../../base/text-order.js';
import type { GitSource, Keys } from '../../git/source.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { checkDeployed, Follower } from './follow.js';
import { namespacesNamed } from './history.js';

const MAX_VALUE_BYTES = 128 * 1024;

export interface VariableFlags {
  readonly project?: string;
  readonly all?: true;
  readonly showValues?: true;
  readonly wait?: boolean;
}

/** Also those that are not admitted, since a project may not be readable without its variables. */
async function projectsOf(source: GitSource): Promise<string[]> {
  const { projects } = await source.settings();
  const { found = [] } = await source.status();
  const waiting = found.filter(({ directory }) => projects.every((one) => one.directory !== directory));
  return [...projects.map(({ name }) => name), ...waiting.flatMap(({ name, expected }) => name ?? expected ?? [])];
}

export async function list(source: GitSource, flags: VariableFlags, { stdout, stderr }: CliContext): Promise<void> {
  const scopes = [undefined, ...namespacesNamed(source, await projectsOf(source), flags.project)];
  const keys = await source.keys();
  const rows = scopes.flatMap((scope) =>
    [...variablesIn(keys[variablesKey(scope)])]
      .sort(([a], [b]) => compareText(a, b))
      .map(([name, value]) => [scope ?? '(all)', name, flags.showValues ? value : '***'].map(printable)),
  );
  if (rows.length === 0) stderr.write(`No variables found. Add one with skein git env set ${source.name}.\n`);
  else stdout.write(columns([['PROJECT', 'NAME', 'VALUE'], ...rows]));
}

/** The namespace of the project that is meant; undefined for all. */
function scopeOf(source: GitSource, projects: readonly string[], { project, all }: VariableFlags): string | undefined {
  if (all && project !== undefined) throw new UsageError('--all cannot be used with --project');
  const namespaces = all ? [] : namespacesNamed(source, projects, project);
  if (namespaces.length > 1) throw new UsageError(`${source.name} has several projects; give --project NAME or --all`);
  return namespaces[0];
}

/** The text is not repeated, because it may be a value. */
function checkName(name: string): string {
  if (isVariableName(name)) return name;
  throw new UsageError('the name of a variable has letters, digits and _, and does not begin with a digit');
}

async function readValue({ stdin, stderr }: CliContext): Promise<string> {
  if ((stdin as { isTTY?: boolean }).isTTY) stderr.write('Type the value, and end it with Enter and Ctrl-D.\n');
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of stdin as AsyncIterable<Buffer | string>) {
    if ((size += chunk.length) > MAX_VALUE_BYTES) throw new CliError('the value is larger than 128 KiB');
    chunks.push(Buffer.from(chunk));
  }
  if (size === 0) throw new UsageError('standard input has no value; for an empty one, write NAME=');
  const value = decodeText(Buffer.concat(chunks)).replace(/\n$/, '');
  if (value.includes('\0')) throw new CliError('the value is not text');
  return value;
}

async function deploy(
  source: GitSource,
  scope: string | undefined,
  { wait }: VariableFlags,
  context: CliContext,
): Promise<void> {
  const follower = new Follower(source, context);
  await follower.print(true);
  const request = await source.request();
  if (request.isPaused) context.stdout.write(`The change applies after skein git resume ${source.name}.\n`);
  if (request.isPaused || !wait) return;
  const status = await follower.answerTo(request);
  if (!request.previews && status.skipped?.length)
    context.stdout.write(`A project is not admitted yet; run skein git add ${source.name}.\n`);
  // Another project's failure is not that of this command.
  checkDeployed({
    ...status,
    deployments: status.deployments.filter((one) => (scope ?? one.namespace) === one.namespace),
  });
}

export async function set(source: GitSource, words: readonly string[], flags: VariableFlags, context: CliContext) {
  const scope = scopeOf(source, await projectsOf(source), flags);
  if (words.filter((word) => !word.includes('=')).length > 1)
    throw new UsageError('only one value can come from standard input; write the others as NAME=VALUE');
  const changes = new Map<string, string>();
  for (const word of words) {
    const name = checkName(word.split('=', 1)[0] ?? '');
    changes.set(name, name === word ? await readValue(context) : word.slice(name.length + 1));
  }
  const key = variablesKey(scope);
  await source.changeKeys((keys) => ({ [key]: withVariables(keys[key], changes) }));
  context.stdout.write(`Set ${[...changes.keys()].join(', ')} for ${scope ?? `all projects of ${source.name}`}.\n`);
  await deploy(source, scope, flags, context);
}

export async function unset(source: GitSource, names: readonly string[], flags: VariableFlags, context: CliContext) {
  const projects = await projectsOf(source);
  const scope = scopeOf(source, projects, flags);
  // What an only project shares, it shares with nobody.
  const scopes = [variablesKey(scope), ...(scope && projects.length === 1 ? [variablesKey()] : [])];
  const removals = new Map(names.map((name) => [name, undefined]));
  await source.changeKeys((keys: Keys) => {
    const absent = names.find((name) => scopes.every((key) => !variablesIn(keys[key]).has(name)));
    if (absent === undefined) return Object.fromEntries(scopes.map((key) => [key, withVariables(keys[key], removals)]));
    const advice = variablesIn(keys.variables).has(absent)
      ? 'all projects share it, so give --all'
      : 'see skein git env ls';
    throw new CliError(`${scope ?? source.name} has no variable ${checkName(absent)} of its own; ${advice}`);
  });
  context.stdout.write(`Unset ${printable(names.join(', '))} for ${scope ?? `all projects of ${source.name}`}.\n`);
  await deploy(source, scope, flags, context);
}
