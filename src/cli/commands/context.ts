/** `skein context`: lists the contexts that other commands can use, and chooses the current one. */
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { ADMIN_KUBECONFIG, dataDirOf, kubeconfigFiles } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { changeKubeconfig } from '../kubeconfig-file.js';
import { ambiguityOf, clusterOf, readKubeconfig, targetOf } from '../kubeconfig.js';
import { columns } from '../printers/columns.js';
import { printable } from '../printers/printable.js';

interface Flags {
  readonly kubeconfig?: string;
}

const FILE_HELP = 'Kubeconfig file (default: $KUBECONFIG, then the data directory, then ~/.kube/config)';

export function configure(command: Command, context: CliContext): void {
  command.description('List the contexts of the kubeconfig, and switch between clusters.');
  command
    .command('list')
    .alias('ls')
    .description('List the contexts; * marks the current one')
    .option('--kubeconfig <file>', FILE_HELP)
    .action((flags: Flags) => list(flags, context));
  command
    .command('use')
    .description('Make a context the current one, for kubectl too')
    .argument('<name>', 'The context')
    .option('--kubeconfig <file>', FILE_HELP)
    .action((name: string, flags: Flags) => use(name, flags, context));
}

function list(flags: Flags, context: CliContext): void {
  const config = readKubeconfig(kubeconfigFiles(flags, context));
  const names = [...config.contexts.keys()].sort();
  const rows = names.map((name) => {
    const { cluster, server, namespace } = targetOf(config, name);
    const shown = ambiguityOf(config, name) === undefined ? [cluster, server] : ['<ambiguous>', '<ambiguous>'];
    return [name === config.currentContext ? '*' : '', name, ...shown, namespace];
  });
  context.stdout.write(columns([['CURRENT', 'NAME', 'CLUSTER', 'SERVER', 'NAMESPACE'], ...rows]));
}

async function use(name: string, flags: Flags, context: CliContext): Promise<void> {
  const files = kubeconfigFiles(flags, context);
  const config = readKubeconfig(files);
  // The first file that names a current context decides, so kubectl writes it there too.
  const [file = ''] = files;
  if (resolve(file) === resolve(join(dataDirOf({}, context), ADMIN_KUBECONFIG))) {
    throw new CliError(
      `commands here use ${file}, which the agent rewrites: set KUBECONFIG to a file of your own, such as ~/.kube/config`,
    );
  }
  const { server } = clusterOf(config, name);
  await changeKubeconfig(file, (content) => ({ ...content, 'current-context': name }));
  const text = `Switched to context "${name}": cluster ${targetOf(config, name).cluster} at ${server}.`;
  context.stdout.write(`${printable(text)}\n`);
}
