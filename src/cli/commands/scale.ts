/** `skein scale`: another number of replicas. */
import type { Command } from 'commander';
import { pathOf } from '../../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { UsageError } from '../failure.js';
import { ServedResources } from '../resources.js';
import { parseTargets, resolveTargets, singularOf } from '../targets.js';

interface Flags extends ConnectionFlags {
  readonly namespace?: string;
  readonly replicas: string;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description('Set the number of replicas: `skein scale deploy/web --replicas=3`.')
    .argument('<types-and-names...>', 'Deployments, StatefulSets or other scalable objects')
    .requiredOption('--replicas <n>', 'How many')
    .option('-n, --namespace <name>', 'Namespace (default: from the kubeconfig)')
    .action((args: string[], flags: Flags) => scale(args, flags, context));
}

async function scale(args: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  if (!/^\d+$/.test(flags.replicas)) throw new UsageError(`--replicas: "${flags.replicas}" is not a whole number`);
  const words = parseTargets(args);
  const { client, namespace } = await connect(flags, context);
  const targets = resolveTargets(words, await ServedResources.discover(client.connection));
  if (targets.some(({ names }) => names.length === 0)) throw new UsageError('a name is needed, such as deploy/web');
  const body = JSON.stringify({ spec: { replicas: Number(flags.replicas) } });
  for (const { resource, names } of targets) {
    for (const name of names) {
      const path = pathOf(resource, flags.namespace ?? namespace, name, 'scale');
      await client.connection.request({ method: 'PATCH', path, body, contentType: 'application/merge-patch+json' });
      context.stdout.write(`${singularOf(resource)}/${name} scaled\n`);
    }
  }
}
