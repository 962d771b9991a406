/** `skein rebalance`: switches rebalancing on or off, and shows what it does. */
import type { Command } from 'commander';
import { isNotFound } from '../../api/errors.js';
import {
  REBALANCING_PATH,
  SWITCH_NAME,
  SWITCH_NAMESPACE,
  switchConfigMap,
  type RebalancingStatus,
  type UnevenWorkload,
} from '../../api/skein/rebalancing.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { compareText } from '../../base/text-order.js';
import type { HttpClient } from '../../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { columns } from '../printers/columns.js';

/** How many of a workload's nodes are named. */
const MAX_NODES = 6;

export function configure(command: Command, context: CliContext): void {
  command.description(
    "Spread a Deployment's replicas out again when they share a node or a zone. Each new pod is ready before the old one stops.",
  );
  addConnectionOptions(command.command('status', { isDefault: true }))
    .description('Show whether rebalancing is on, and which Deployments are uneven and why')
    .action(async (flags: ConnectionFlags) => {
      const { client } = await connect(flags, context);
      context.stdout.write(describeRebalancing(await statusOf(client)));
    });
  addConnectionOptions(command.command('on'))
    .description('Switch rebalancing on for the whole cluster')
    .action((flags: ConnectionFlags) => switchTo(true, flags, context));
  addConnectionOptions(command.command('off'))
    .description('Switch rebalancing off, and abandon a move that is under way')
    .action((flags: ConnectionFlags) => switchTo(false, flags, context));
}

const statusOf = ({ connection }: HttpClient) => connection.json<RebalancingStatus>({ path: REBALANCING_PATH });

async function switchTo(enabled: boolean, flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const wasEnabled = enabled && (await statusOf(client)).enabled;
  const wanted = switchConfigMap(enabled);
  try {
    await client.patch(CONFIGMAPS, SWITCH_NAMESPACE, SWITCH_NAME, 'merge', { data: wanted.data });
  } catch (error) {
    if (!isNotFound(error)) throw error;
    await client.create(CONFIGMAPS, wanted);
  }
  const start = enabled && !wasEnabled ? '; pods begin to move in five minutes' : '';
  context.stdout.write(`rebalancing is ${enabled ? 'on' : 'off'}${start}\n`);
}

function replicasText({ replicas }: UnevenWorkload): string {
  const all = Object.entries(replicas).sort(([a, x], [b, y]) => y - x || compareText(a, b));
  const named = all.slice(0, MAX_NODES).map(([node, count]) => `${node}=${count}`);
  return named.join(',') + (all.length > MAX_NODES ? ` + ${all.length - MAX_NODES} more` : '');
}

export function describeRebalancing({ enabled, paused, uneven, omitted }: RebalancingStatus): string {
  const on = paused === undefined ? 'on' : `on, and paused because ${paused}`;
  const head = `rebalancing is ${enabled ? on : 'off: switch it on with `skein rebalance on`'}\n`;
  if (uneven.length === 0) return `${head}every Deployment is spread evenly over the available nodes\n`;
  const rows = uneven.map((one) => [one.namespace, one.name, replicasText(one), one.state]);
  const more = omitted > 0 ? `and ${omitted} more\n` : '';
  return `${head}\n${columns([['NAMESPACE', 'DEPLOYMENT', 'REPLICAS', 'STATE'], ...rows])}${more}`;
}
