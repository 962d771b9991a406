/** `skein kubectl …`: the machine's kubectl with this node's kubeconfig, or skein's own commands of the same names. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { kubeconfigFiles } from './connection.js';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';
import { ambiguityOf, readKubeconfig } from './kubeconfig.js';

type Run = (args: readonly string[], context: CliContext) => Promise<number>;

export async function runKubectl(args: readonly string[], context: CliContext, own: Run): Promise<number> {
  const folders = (context.env['PATH'] ?? '').split(delimiter).filter((folder) => folder !== '');
  const program = folders.map((folder) => join(folder, 'kubectl')).find((file) => existsSync(file));
  const asksForHelp = args[0] === '--help' || args[0] === '-h';
  if (program === undefined) return own(asksForHelp ? ['help', 'kubectl'] : args, context);
  const env = { ...context.env, ...kubeconfigOf(context) };
  refuseAmbiguity(args, env.KUBECONFIG?.split(delimiter) ?? []);
  const [code] = (await once(spawn(program, args, { stdio: 'inherit', env }), 'exit')) as [number | null];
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

/** kubectl would take the first of two clusters with one name. `kubectl config` is how a user repairs that. */
function refuseAmbiguity(args: readonly string[], files: readonly string[]): void {
  const own = args.includes('--') ? args.slice(0, args.indexOf('--')) : args;
  const valueOf = (flag: string) =>
    own
      .map((arg, at) =>
        arg === flag ? own[at + 1] : arg.startsWith(`${flag}=`) ? arg.slice(flag.length + 1) : undefined,
      )
      .findLast(Boolean);
  if (files.length < 2 || own[0] === 'config' || valueOf('--kubeconfig') !== undefined) return;
  const config = readKubeconfig(files);
  const ambiguity = ambiguityOf(config, valueOf('--context') ?? config.currentContext);
  if (ambiguity !== undefined) throw new CliError(ambiguity);
}
