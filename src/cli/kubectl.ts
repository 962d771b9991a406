/** `skein kubectl …`: the machine's kubectl with this node's kubeconfig, or skein's own commands of the same names. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { credentialsFor, kubeconfigFiles } from './connection.js';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';
import { ambiguityOf, readKubeconfig } from './kubeconfig.js';

type Run = (args: readonly string[], context: CliContext) => Promise<number>;

const LOCAL_COMMANDS = ['config', 'completion', 'help', '--help', '-h', 'kustomize', 'options', 'plugin', '__complete'];

export async function runKubectl(args: readonly string[], context: CliContext, own: Run): Promise<number> {
  const folders = (context.env['PATH'] ?? '').split(delimiter).filter((folder) => folder !== '');
  const program = folders
    .map((folder) => join(folder, process.platform === 'win32' ? 'kubectl.exe' : 'kubectl'))
    .find((file) => existsSync(file));
  const asksForHelp = args[0] === '--help' || args[0] === '-h';
  if (program === undefined) return own(asksForHelp ? ['help', 'kubectl'] : args, context);
  const env = { ...context.env, ...kubeconfigOf(context) };
  refuseAmbiguity(args, env.KUBECONFIG?.split(delimiter) ?? []);
  const server = await otherServerFor(args, context);
  const [code] = (await once(
    spawn(program, [...args.slice(0, ownArgs(args).length), ...server, ...args.slice(ownArgs(args).length)], {
      stdio: 'inherit',
      env,
    }),
    'exit',
  )) as [number | null];
  return code ?? 1;
}

/** Many kubectl commands need no cluster; those that do report the error themselves. */
function kubeconfigOf(context: CliContext): { readonly KUBECONFIG?: string } {
  try {
    return { KUBECONFIG: kubeconfigFiles({}, context).join(delimiter) };
  } catch {
    return {};
  }
}

const ownArgs = (args: readonly string[]) => (args.includes('--') ? args.slice(0, args.indexOf('--')) : args);

const valueOf = (args: readonly string[], flag: string) =>
  ownArgs(args)
    .map((arg, at) =>
      arg === flag ? args[at + 1] : arg.startsWith(`${flag}=`) ? arg.slice(flag.length + 1) : undefined,
    )
    .findLast(Boolean);

/** The flag that sends kubectl to another peer, if that of its kubeconfig does not answer. */
async function otherServerFor(args: readonly string[], context: CliContext): Promise<string[]> {
  const isChosen = ['--server', '-s', '--cluster'].some((flag) => valueOf(args, flag) !== undefined);
  if (isChosen || args.length === 0 || LOCAL_COMMANDS.includes(args[0] ?? '')) return [];
  const kubeconfig = valueOf(args, '--kubeconfig');
  const name = valueOf(args, '--context');
  try {
    const flags = { ...(kubeconfig !== undefined && { kubeconfig }), ...(name !== undefined && { context: name }) };
    const { failover } = credentialsFor(flags, context);
    await failover?.check();
    return failover && failover.server !== failover.named ? [`--server=${failover.server}`] : [];
  } catch (error) {
    // kubectl can use more kinds of credentials, and reports a broken file itself.
    if (error instanceof CliError) return [];
    throw error;
  }
}

/** kubectl would take the first of two clusters with one name. `kubectl config` is how a user repairs that. */
function refuseAmbiguity(args: readonly string[], files: readonly string[]): void {
  if (files.length < 2 || args[0] === 'config' || valueOf(args, '--kubeconfig') !== undefined) return;
  const config = readKubeconfig(files);
  const ambiguity = ambiguityOf(config, valueOf(args, '--context') ?? config.currentContext);
  if (ambiguity !== undefined) throw new CliError(ambiguity);
}
