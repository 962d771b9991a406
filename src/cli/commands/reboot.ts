/** `skein reboot`: starts a round of reboots and follows it. The peers carry it out, so it goes on without this. */
import type { Command } from 'commander';
import { poll } from '../../base/poll.js';
import { ApiError } from '../../api/errors.js';
import { REBOOTS_PATH, type RebootPhase, type RebootRequest, type RebootStatus } from '../../api/skein/reboots.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { confirm, progress } from '../service.js';

interface Flags extends ConnectionFlags {
  readonly all?: boolean;
  readonly allowDowntime?: boolean;
  readonly status?: boolean;
  readonly cancel?: boolean;
  readonly wait: boolean;
  readonly yes?: boolean;
}

const POLL_MS = 1_000;
/** What a phase waits for is shown once it has lasted this long, in milliseconds. */
const NOTICE_MS = 3_000;
/** How long the queried peer may be unreachable, in milliseconds. It may be the one that reboots. */
const PATIENCE_MS = 20 * 60_000;
const STATUS_TIMEOUT_MS = 15_000;

const PHASES: Readonly<Record<RebootPhase, string>> = {
  waiting: 'checking that the cluster can spare it',
  draining: 'draining',
  rebooting: 'rebooting',
  settling: 'ready again',
};

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Drain and reboot machines one at a time, each only while the majority and every volume can spare it. The ' +
        'cluster carries the round out, so it continues when this command ends or its machine reboots.',
    )
    .argument('[node...]', 'The nodes to reboot, in this order')
    .option('--all', 'Reboot all nodes: the workers first, then the peers')
    .option(
      '--allow-downtime',
      'Accept downtime that cannot be avoided: with one or two peers, or a volume without a copy',
    )
    .option('--status', 'Only show the current or last round, and the machines that need a reboot')
    .option('--cancel', 'End the round, and dismiss failed reboots; a machine that is going down still reboots')
    .option('--no-wait', 'Return at once; the round continues')
    .option('-y, --yes', 'Do not ask for confirmation')
    .action((nodes: string[], flags: Flags) => reboot(nodes, flags, context));
}

async function ask(flags: Flags, context: CliContext, method = 'GET', body?: RebootRequest): Promise<RebootStatus> {
  const { client } = await connect(flags, context);
  try {
    const rest = body ? { body: JSON.stringify(body) } : { timeoutMs: STATUS_TIMEOUT_MS };
    return await client.connection.json<RebootStatus>({ path: REBOOTS_PATH, method, ...rest });
  } catch (cause) {
    if (cause instanceof ApiError && cause.code === 409) throw new CliError(lines(cause.message.split('\n')).trimEnd());
    throw cause;
  } finally {
    client.close();
  }
}

const lines = (texts: readonly string[]) => texts.map((text) => `${printable(text)}\n`).join('');
const section = (title: string, texts: readonly string[] = []) =>
  texts.length > 0 ? [title, ...texts.map((text) => `  ${text}`)] : [];

async function reboot(nodes: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const { stdout, stderr } = context;
  if ([nodes.length > 0, flags.all, flags.status, flags.cancel].filter(Boolean).length !== 1)
    throw new UsageError('give either the names of nodes, --all, --status or --cancel');
  if (flags.status || flags.cancel)
    return void stdout.write(lines(describeReboots(await ask(flags, context, flags.cancel ? 'DELETE' : 'GET'))));
  const allowDowntime = flags.allowDowntime === true;
  const plan = await ask(flags, context, 'POST', { ...(flags.all ? {} : { nodes }), allowDowntime, dryRun: true });
  const order = [plan.round?.current?.node ?? '', ...(plan.round?.pending ?? [])];
  stderr.write(lines([...section('Left out:', plan.skipped), ...section('Accepted downtime:', plan.downtime)]));
  await confirm(`Reboot ${order.join(', then ')}?`, flags, context);
  const started = await ask(flags, context, 'POST', { nodes: order, allowDowntime });
  if (!flags.wait) return void stdout.write('the round is in progress: follow it with `skein reboot --status`\n');
  const { round, failures } = await follow(started, flags, context);
  if (round?.outcome === 'done') return void stdout.write(`rebooted ${round.rebooted.join(', ') || 'no machine'}\n`);
  const failure = failures.find(({ node }) => node === round?.pending[0]);
  const cause = round?.outcome === 'cancelled' ? 'the round was cancelled' : (failure?.message ?? 'the round failed');
  throw new CliError(lines([cause, ...tally(round)]).trimEnd());
}

/** Resolves with the status at the end of the round. */
function follow(first: RebootStatus, flags: Flags, context: CliContext): Promise<RebootStatus> {
  const { clock } = context;
  const say = (text: string) => progress(context)(printable(text));
  let shown = '';
  const sinceMs = new Map<string, number>();
  let known: RebootStatus | undefined = first;
  return poll(clock, POLL_MS, Infinity, async () => {
    const status = known ?? (await askAgain(flags, context));
    known = undefined;
    const { round } = status;
    if (round?.id !== first.round?.id)
      throw new CliError('the round has ended, and another has begun: see `skein reboot --status`');
    if (!round?.current) return status;
    const heading = `${round.current.node}: ${PHASES[round.current.phase]}`;
    if (heading !== shown) {
      say((shown = heading));
      sinceMs.clear();
    }
    for (const cause of round.waitingFor) {
      const since = sinceMs.get(cause) ?? clock.monotonicMs();
      const isDue = clock.monotonicMs() - since >= NOTICE_MS;
      if (isDue) say(`  waiting for ${cause}`);
      sinceMs.set(cause, isDue ? Infinity : since);
    }
    return undefined;
  });
}

function askAgain(flags: Flags, context: CliContext): Promise<RebootStatus> {
  const { clock } = context;
  let tries = 0;
  return poll(clock, POLL_MS, PATIENCE_MS, async (isLate) => {
    try {
      return await ask(flags, context);
    } catch (cause) {
      const isRefused = cause instanceof ApiError && (cause.code === 401 || cause.code === 403);
      if (isRefused || isLate()) {
        const why = isRefused ? 'this kubeconfig is no longer accepted' : 'the peer does not answer';
        throw new CliError(`${why}. The round continues: see \`skein reboot --status\``, 1, { cause });
      }
      if (++tries === 1) progress(context)('  the peer that this command asks is away; the round continues');
    }
    return undefined;
  });
}

function tally(round: RebootStatus['round']): string[] {
  const { rebooted = [], pending = [], outcome } = round ?? {};
  return [
    ...(rebooted.length > 0 ? [`rebooted: ${rebooted.join(', ')}`] : []),
    ...(pending.length > 0 ? [`${outcome ? 'not finished' : 'next'}: ${pending.join(', ')}`] : []),
  ];
}

const OUTCOMES = { done: 'has finished', failed: 'has failed', cancelled: 'was cancelled' } as const;

export function describeReboots({ round, failures, required }: RebootStatus): string[] {
  const waits = (causes: readonly string[]) => causes.map((cause) => `  waiting for ${cause}`);
  const state = round?.outcome ? OUTCOMES[round.outcome] : 'is in progress';
  return [
    round ? `the ${round.automatic ? 'automatic ' : ''}round of ${round.started} ${state}` : 'there has been no round',
    ...(round?.current ? [`${round.current.node}: ${PHASES[round.current.phase]}`, ...waits(round.waitingFor)] : []),
    ...tally(round),
    ...failures.map(({ reason, message }) => `${reason}: ${message}`),
    ...required.flatMap(({ node, waitingFor }) => [`${node} needs a reboot`, ...waits(waitingFor)]),
  ];
}
