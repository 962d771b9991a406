/**
 * `skein rotate`: starts a key rotation and follows it. The peers carry it out, so it continues without this command.
 */
import type { Command } from 'commander';
import { poll } from '../../base/poll.js';
import { parseDuration } from '../../api/duration.js';
import { ApiError } from '../../api/errors.js';
import {
  DEFAULT_GRACE_SECONDS,
  MAX_GRACE_SECONDS,
  ROTATION_PATH,
  type RotationOrder,
  type RotationPhase,
  type RotationStatus,
} from '../../api/skein/key-rotation.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';
import { confirm, progress } from '../service.js';

interface Flags extends ConnectionFlags {
  readonly status?: boolean;
  readonly without?: string[];
  readonly grace?: string;
  readonly wait: boolean;
  readonly yes?: boolean;
}

const POLL_MS = 500;
/** What a phase waits for is shown once it has lasted this long, in milliseconds. */
const NOTICE_MS = 3_000;
/** How long the queried peer may be unreachable, in milliseconds. */
const PATIENCE_MS = 120_000;
/** The agent rewrites `admin.kubeconfig` a moment after it starts or switches. */
const REFUSED_MS = 5_000;

const PHASES: Readonly<Record<RotationPhase, string>> = {
  distribute: 'distribute: the peers get the new keys',
  switch: 'switch: the peers use the new keys, and still accept the old ones',
  retire: 'retire: the peers delete the old keys and replace their store keys',
  done: 'done',
};

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Replace the CA, the cluster secret, the service account keys and the store keys, without downtime. Afterwards all earlier ' +
        'kubeconfigs and tokens are invalid. Run it again to follow or change a rotation in progress.',
    )
    .option('--status', 'Only show the last rotation, and whether another is needed')
    .option(
      '--grace <duration>',
      `How long the old keys stay valid after the switch to the new ones (default: ${DEFAULT_GRACE_SECONDS / 60}m)`,
    )
    .option('--without <name...>', 'Do not wait for these peers or nodes; they must join again afterwards')
    .option('--no-wait', 'Return at once; the rotation continues')
    .option('-y, --yes', 'Do not ask for confirmation')
    .action((flags: Flags) => rotate(flags, context));
}

function orderOf({ grace, without }: Flags): RotationOrder {
  const graceMs = grace === undefined ? undefined : parseDuration(grace);
  if (grace !== undefined && (graceMs === undefined || graceMs > MAX_GRACE_SECONDS * 1000))
    throw new UsageError(
      `--grace: "${grace}" is not a duration such as 90s or 1h, of at most ${MAX_GRACE_SECONDS / 3600}h`,
    );
  return { ...(graceMs === undefined ? {} : { graceSeconds: graceMs / 1000 }), ...(without ? { without } : {}) };
}

/** Reads the kubeconfig each time: that of a peer is replaced during the rotation. */
async function ask(flags: Flags, context: CliContext, order?: RotationOrder): Promise<RotationStatus> {
  const { client } = await connect(flags, context);
  try {
    const post = order && { method: 'POST', body: JSON.stringify(order) };
    return await client.connection.json<RotationStatus>({ path: ROTATION_PATH, ...post });
  } finally {
    client.close();
  }
}

const isRunning = ({ phase }: RotationStatus) => phase !== undefined && phase !== 'done';

async function rotate(flags: Flags, context: CliContext): Promise<void> {
  const order = orderOf(flags);
  const isChange = Object.keys(order).length > 0;
  if (flags.status && isChange) throw new UsageError('--status changes nothing: leave out --grace and --without');
  let status = await ask(flags, context);
  if (flags.status) return void context.stdout.write(describeRotation(status));
  if (!isRunning(status)) status = await begin(status, order, flags, context);
  else if (isChange) status = await ask(flags, context, order);
  if (!flags.wait)
    return void context.stdout.write('the rotation is in progress: follow it with `skein rotate --status`\n');
  const last = await follow(status, flags, context);
  context.stdout.write('keys rotated; earlier kubeconfigs, certificates and tokens are invalid\n' + leftToDo(last));
}

async function begin({ peers }: RotationStatus, order: RotationOrder, flags: Flags, context: CliContext) {
  const taking = peers.filter(({ name }) => !order.without?.includes(name));
  const rows = taking.map(({ id, name, witness }) => [`  ${name}${witness ? ' (witness)' : ''}`, id]);
  context.stderr.write(`These peers get the new keys:\n${columns(rows)}`);
  await confirm('Replace all keys? Every kubeconfig and token must then be issued again.', flags, context);
  return ask(flags, context, { ...order, peers: taking.map(({ id }) => id) });
}

function follow(first: RotationStatus, flags: Flags, context: CliContext): Promise<RotationStatus> {
  const { clock } = context;
  const say = progress(context);
  let phase: RotationPhase | undefined;
  const sinceMs = new Map<string, number>();
  let known: RotationStatus | undefined = first;
  return poll(clock, POLL_MS, Infinity, async () => {
    const status = known ?? (await askAgain(flags, context));
    known = undefined;
    if (!isRunning(status)) return status;
    if (status.phase && status.phase !== phase) {
      say(PHASES[(phase = status.phase)]);
      sinceMs.clear();
    }
    for (const cause of status.waitingFor) {
      const since = sinceMs.get(cause) ?? clock.monotonicMs();
      const isDue = clock.monotonicMs() - since >= NOTICE_MS;
      if (isDue) say(`  waiting for ${cause}`);
      sinceMs.set(cause, isDue ? Infinity : since);
    }
    return undefined;
  });
}

function askAgain(flags: Flags, context: CliContext): Promise<RotationStatus> {
  const { clock } = context;
  const startMs = clock.monotonicMs();
  return poll(clock, POLL_MS, Infinity, async () => {
    try {
      return await ask(flags, context);
    } catch (cause) {
      const isRefused = cause instanceof ApiError && (cause.code === 401 || cause.code === 403);
      if (clock.monotonicMs() - startMs > (isRefused ? REFUSED_MS : PATIENCE_MS)) {
        const why = isRefused
          ? 'this kubeconfig is no longer valid: get a new one with `skein kubeconfig` on a peer'
          : 'the peer does not answer';
        throw new CliError(`${why}. The rotation continues: see \`skein rotate --status\``, 1, { cause });
      }
    }
    return undefined;
  });
}

function leftToDo({ missed, missedWorkers, removedSince }: RotationStatus): string {
  const wayBack = (token: string) => (name: string) =>
    `${name} lacks the new keys: run \`skein install --join TOKEN\` there with a new ${token}; it keeps its volumes\n`;
  const removed = `removed, and may hold the present keys: ${removedSince.join(', ')}; run \`skein rotate\`\n`;
  return [
    ...missed.map(wayBack('token')),
    ...missedWorkers.map(wayBack('worker token')),
    ...(removedSince.length > 0 ? [removed] : []),
  ].join('');
}

function describeRotation(status: RotationStatus): string {
  const { phase, started, peers, waitingFor } = status;
  if (phase !== undefined && isRunning(status)) {
    return (
      `the rotation of ${started} is in the phase ${PHASES[phase]}\n` +
      columns([['PEER', 'STAGE'], ...peers.map(({ name, stage }) => [name, stage ?? 'no new keys'])]) +
      waitingFor.map((cause) => `waiting for ${cause}\n`).join('')
    );
  }
  return (
    (phase ? `the keys were last rotated at ${started}\n` : 'the keys have never been rotated\n') + leftToDo(status)
  );
}
