/** `skein kubectl …`: the machine's kubectl with this node's kubeconfig, or skein's own commands of the same names. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { kubeconfigFiles } from './connection.js';
import type { CliContext } from './context.js';

type Run = (args: readonly string[], context: CliContext) => Promise<number>;

export async function runKubectl(args: readonly string[], context: CliContext, own: Run): Promise<number> {
  const folders = (context.env['PATH'] ?? '').split(delimiter).filter((folder) => folder !== '');
  const program = folders.map((folder) => join(folder, 'kubectl')).find((file) => existsSync(file));
  const asksForHelp = args[0] === '--help' || args[0] === '-h';
  if (program === undefined) return own(asksForHelp ? ['help', 'kubectl'] : args, context);
  const env = { ...context.env, ...kubeconfigOf(context) };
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
