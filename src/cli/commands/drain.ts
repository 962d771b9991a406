/** `skein drain`: asks for the drain of a node and follows it. The peers carry it out, so it goes on without this. */
import type { Command } from 'commander';
import { NODES } from '../../api/resource.js';
import { CANCEL_DRAIN, drainLosses, drainOf, hasUnseenLosses, type NodeDrain } from '../../api/skein/drains.js';
import type { Client } from '../../client/client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { askForDrain, podsOn, readDrain, sayingOnInterrupt } from '../leaving/drain.js';
import { waitFor } from '../leaving/waiting.js';
import { printable } from '../printers/printable.js';
import { durationOf } from '../protections.js';
import { confirm } from '../service.js';

interface Flags extends ConnectionFlags {
  readonly force?: boolean;
  readonly status?: boolean;
  readonly cancel?: boolean;
  readonly timeout?: string;
  readonly wait: boolean;
  readonly yes?: boolean;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Cordon a node and move its pods away, within their disruption budgets. The cluster carries the drain out, so it ' +
        'continues when this command ends. `skein uncordon` ends it.',
    )
    .argument('<node>', 'The node to drain')
    .option('--force', 'Also evict the pods that have no controller, or can run on no other node')
    .option('--status', 'Only show what the drain waits for')
    .option('--cancel', 'End the drain; the node stays cordoned')
    .option('--timeout <duration>', 'Fail if the node is not drained by then; the drain continues')
    .option('--no-wait', 'Return at once; the drain continues')
    .option('-y, --yes', 'Do not ask for confirmation')
    .action((node: string, flags: Flags) => drain(node, flags, context));
}

function describe(node: string, { reason, lines, isForced }: NodeDrain): string {
  const [title, prefix] = {
    Draining: ['is being drained', 'waiting for '],
    PodsCannotMove: [`is not drained. ${isForced ? 'Delete' : 'Add --force to evict'} these pods:`, ''],
    PodsGone: [`is drained${lines.length > 0 ? ', but the cluster still needs it:' : ''}`, ''],
  }[reason];
  return [`node ${node} ${title}`, ...lines.map((line) => `  ${prefix}${line}`)].map(printable).join('\n');
}

async function drain(node: string, flags: Flags, context: CliContext): Promise<void> {
  const say = (text: string) => void context.stdout.write(`${text}\n`);
  if ([flags.force, flags.status, flags.cancel].filter(Boolean).length > 1)
    throw new UsageError('give only one of --force, --status and --cancel');
  const timeoutMs = flags.timeout === undefined ? Infinity : durationOf('--timeout', flags.timeout);
  const { client } = await connect(flags, context);
  const present = drainOf(await client.get(NODES, '', node));
  if (!present && (flags.status || flags.cancel)) return say(`node ${node} has no drain`);
  if (present && flags.status) return say(describe(node, present));
  if (flags.cancel) {
    await client.patch(NODES, '', node, 'merge', CANCEL_DRAIN);
    return say(`the drain has ended; node ${node} takes no new pods until \`skein uncordon ${node}\``);
  }
  const isForced = flags.force === true;
  if (!present || (isForced && present.reason !== 'PodsGone')) {
    const seen = await podsOn(client, node);
    for (const loss of drainLosses(seen, isForced)) context.stderr.write(`${printable(loss)}\n`);
    await confirm(`Drain ${node}?`, flags, context);
    if (hasUnseenLosses(seen, await podsOn(client, node), isForced))
      throw new CliError(`node ${node} has got new pods: run this again to see what would be lost`);
    await askForDrain(client, node, isForced);
  }
  if (!flags.wait) return say(`the drain is in progress: follow it with \`skein drain ${node}\``);
  const last = await follow(client, node, timeoutMs, context);
  if (last.reason !== 'PodsGone') throw new CliError(describe(node, last));
  say(describe(node, last));
}

async function follow(client: Client, node: string, timeoutMs: number, context: CliContext): Promise<NodeDrain> {
  using _ = sayingOnInterrupt(node, context);
  let last: NodeDrain | undefined;
  const left = await waitFor(context, timeoutMs, async () => {
    last = await readDrain(client, node);
    return last.reason === 'Draining' ? last.lines : [];
  });
  if (left === undefined && last) return last;
  throw new CliError(
    `the drain of ${node} goes on, and is waiting for ${left}. End it with \`skein uncordon ${node}\``,
  );
}
