/**
 * `skein move`: moves a protected namespace to the other cluster. The clusters do the work; the command only asks and
 * watches.
 */
import { Option, type Command } from 'commander';
import { pollUntil } from '../../base/poll.js';
import { systemRandom, uuid } from '../../base/random.js';
import {
  conditionOf,
  MODE_NOT_CHOSEN,
  isServing,
  PROTECTIONS,
  SERVING,
  STANDBY_READY,
  type MoveRequest,
  type Protection,
} from '../../api/federation/protection.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { durationOf, POLL_MS, readinessOf, requireProtection } from '../protections.js';

interface Flags extends ConnectionFlags {
  readonly to?: string;
  readonly here?: boolean;
  readonly abort?: boolean;
  readonly force?: boolean;
  readonly timeout: string;
}

interface Plan {
  /** Null withdraws the request. */
  readonly request: Omit<MoveRequest, 'id' | 'epoch'> | null;
  readonly isDone: (protection: Protection) => boolean;
  readonly result: string;
}

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Move a protected namespace: stop it, send the last copy, and start it in the other cluster. No write is lost.',
    )
    .argument('<namespace>', 'The namespace')
    .addOption(new Option('--to <link>', 'In the home: the link to the standby').conflicts(['here', 'abort']))
    .addOption(new Option('--here', 'In the standby: move it to this cluster').conflicts('abort'))
    .option('--abort', 'Cancel a move that has not been handed over yet')
    .option(
      '--force',
      'Move although the standby is not ready. With --here, start it without the other cluster: only if that runs none of its pods',
    )
    .option('--timeout <duration>', 'How long to watch; the move continues afterwards', '10m')
    .action((namespace: string, flags: Flags) => move(namespace, flags, context));
}

export function planFor(
  protection: Protection,
  { to, abort, force = false }: Pick<Flags, 'to' | 'abort' | 'force'>,
): Plan {
  const { metadata, spec, status } = protection;
  const isHome = status?.role === 'Home';
  const runsHere = { isDone: isServing, result: 'runs in this cluster' };
  if (abort) {
    if (isHome) return { request: { to: 'Here' }, ...runsHere };
    if (spec.move?.epoch !== status?.epoch)
      throw new CliError(`this cluster is the standby: to bring the namespace here, use --here`);
    return { request: null, isDone: () => true, result: 'is no longer requested here' };
  }
  if (to !== undefined && !isHome) {
    throw new CliError(
      `this cluster is the standby: run the command in cluster ${spec.peer}, or "skein move ${metadata.name} --here"`,
    );
  }
  if (to !== undefined && to !== spec.peer)
    throw new CliError(`the standby of "${metadata.name}" is ${spec.peer}, not ${to}`);
  if (to === undefined && isHome) return { request: { to: 'Here', force }, ...runsHere };
  const isResumed = spec.move?.epoch === status?.epoch && spec.move?.to === (isHome ? 'Peer' : 'Here');
  const ready = conditionOf(protection, STANDBY_READY);
  if (!force && !isResumed && ready?.status !== 'True' && ready?.reason !== MODE_NOT_CHOSEN) {
    throw new CliError(`the standby is not ready: ${readinessOf(protection)}\nSee --force in "skein move --help".`);
  }
  if (!isHome) return { request: { to: 'Here', force }, ...runsHere };
  const isDone = (one: Protection) => conditionOf(one, SERVING)?.reason === 'Dormant';
  return { request: { to: 'Peer' }, isDone, result: `runs in cluster ${spec.peer}` };
}

async function move(namespace: string, flags: Flags, context: CliContext): Promise<void> {
  if (flags.to === undefined && !flags.here && !flags.abort)
    throw new UsageError('one of --to, --here and --abort is needed');
  const timeoutMs = durationOf('--timeout', flags.timeout);
  const { client } = await connect(flags, context);
  const protection = await requireProtection(client, namespace);
  const epoch = protection.status?.epoch;
  if (epoch === undefined) throw new CliError(`the protection has not begun: ${readinessOf(protection)}`);
  const { request, isDone, result } = planFor(protection, flags);
  const sent = request && { force: null, ...request, id: uuid(systemRandom), epoch };
  await client.patch(PROTECTIONS, '', namespace, 'merge', { spec: { move: sent } });
  let shown = '';
  const finished = await pollUntil(context.clock, POLL_MS, timeoutMs, async () => {
    const now = await requireProtection(client, namespace);
    if (sent && now.spec.move?.id !== sent.id) throw new CliError('the request was withdrawn or replaced');
    // An older status may be from before a move that is about to begin.
    if (sent && now.status?.observedMove !== sent.id) return false;
    if (isDone(now)) return true;
    if (flags.abort && now.status?.role === 'Standby') throw new CliError('too late: the namespace was handed over');
    const line = `${now.status?.phase}: ${conditionOf(now, SERVING)?.message}\n`;
    if (line !== shown) context.stdout.write((shown = line));
    return false;
  });
  if (!finished)
    throw new CliError(
      `timed out; the request stays until it is done or "skein move ${namespace} --abort" withdraws it`,
    );
  context.stdout.write(`namespace "${namespace}" ${result}\n`);
}
