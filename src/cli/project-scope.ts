/** For commands that show all projects, or one. */
import type { Command } from 'commander';
import { isForbidden } from '../api/errors.js';
import { objectName } from '../api/skein/compose-names.js';
import { addConnectionOptions, connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';

export interface ScopeFlags extends ConnectionFlags {
  readonly projectName?: string;
  readonly namespace?: string;
}

export const addScopeOptions = (command: Command): Command =>
  addConnectionOptions(command)
    .option('-p, --project-name <name>', "Only this project's namespace (default: all)")
    .option('-n, --namespace <name>', 'Only this namespace');

/** A user who may not see all namespaces gets that of the project in the working directory, or of the kubeconfig. */
export async function readInScope<T>(
  path: string,
  query: Record<string, number>,
  flags: ScopeFlags,
  context: CliContext,
) {
  const { client, namespace: usual } = await connect(flags, context);
  const read = (namespace: string | undefined) =>
    client.connection.json<T>({ path, query: { ...query, namespace }, timeoutMs: 10 * 60_000 });
  const named = flags.namespace ?? (flags.projectName && objectName(flags.projectName));
  try {
    return await read(named);
  } catch (error) {
    if (named || !isForbidden(error)) throw error;
    const here = (await import('./compose/operations/deployed.js')).projectHere(context);
    return await read(here && !(here instanceof CliError) ? objectName(here.name) : usual).catch((cause: unknown) => {
      throw isForbidden(cause) ? new CliError('you may not see all projects; name yours with -p', 1, { cause }) : cause;
    });
  }
}
