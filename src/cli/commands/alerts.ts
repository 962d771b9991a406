/** `skein alerts add|list|remove|test`: who is told of problems. A URL is a secret, so it is never an argument. */
import { createInterface } from 'node:readline';
import { Option, type Command } from 'commander';
import {
  ALERTS_NAMESPACE,
  ALERTS_PATH,
  MAX_RECEIVERS,
  RECEIVER_PREFIX,
  type AlertsStatus,
  type ReceiverStatus,
  type TestResult,
} from '../../api/alerts/objects.js';
import {
  checkReceiverName,
  InvalidReceiver,
  MAX_URL_LENGTH,
  parseReceiver,
  RECEIVER_TYPES,
  receiverSecret,
} from '../../api/alerts/receiver.js';
import { SECRETS } from '../../api/resource.js';
import { decodeText, readTextFile } from '../../base/text.js';
import type { HttpClient } from '../../client/http-client.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { CliError, SilentExit, UsageError } from '../failure.js';
import { columns } from '../printers/columns.js';

interface AddFlags extends ConnectionFlags {
  readonly type: string;
  readonly clusterName?: string;
  readonly caFile?: string;
  readonly from?: string;
  readonly to?: string[];
  readonly plaintext?: boolean;
}

/** Room for the longest URL in any encoding. */
const MAX_INPUT_BYTES = 8 * MAX_URL_LENGTH;
/** Longer than the peer waits for a receiver. */
const TEST_MS = 45_000;

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command.command('add'))
    .description('Add a receiver. Its URL is asked for, or read from standard input')
    .argument('<name>', 'Name of the receiver')
    .addOption(new Option('--type <type>', 'Kind of receiver').choices(RECEIVER_TYPES).makeOptionMandatory())
    .option('--cluster-name <name>', 'What messages call this cluster (default: skein)')
    .option('--ca-file <file>', "PEM certificates with which to verify the receiver's certificate")
    .option('--from <address>', 'For smtp: the sender')
    .option('--to <address...>', 'For smtp: the recipients')
    .option('--plaintext', 'For smtp: send without TLS, to a relay that needs no login')
    // The usual error would repeat a URL that was given as an argument.
    .allowExcessArguments()
    .action((name: string, flags: AddFlags, { args }: Command) => {
      if (args.length > 1) throw new UsageError('give only the name as an argument, and the URL on standard input');
      return add(name, flags, context);
    });
  addConnectionOptions(command.command('list'))
    .description('List the receivers and the alerts that are firing')
    .action((flags: ConnectionFlags) => list(flags, context));
  addConnectionOptions(command.command('remove'))
    .description('Remove a receiver')
    .argument('<name>', 'Name of the receiver')
    .action((name: string, flags: ConnectionFlags) => remove(name, flags, context));
  addConnectionOptions(command.command('test'))
    .description('Send a test message, and show what each receiver answered')
    .argument('[name]', 'Name of a receiver (default: all)')
    .action((name: string | undefined, flags: ConnectionFlags) => test(name, flags, context));
}

function valid(check: () => unknown): void {
  try {
    check();
  } catch (error) {
    throw error instanceof InvalidReceiver ? new UsageError(error.message) : error;
  }
}

const statusOf = ({ connection }: HttpClient) => connection.json<AlertsStatus>({ path: ALERTS_PATH });

/** On a terminal, the URL is not echoed. */
async function readUrl({ stdin, stderr }: CliContext): Promise<string> {
  if ((stdin as { isTTY?: boolean }).isTTY) {
    const lines = createInterface({ input: stdin, terminal: true });
    stderr.write('URL (not shown): ');
    const line = await new Promise<string>((resolve) => lines.once('line', resolve).once('close', () => resolve('')));
    lines.close();
    stderr.write('\n');
    return line.trim();
  }
  let bytes = Buffer.alloc(0);
  for await (const chunk of stdin as AsyncIterable<Buffer | string>) {
    bytes = Buffer.concat([bytes, Buffer.from(chunk)]);
    if (bytes.length > MAX_INPUT_BYTES) throw new UsageError('standard input must hold only the URL');
  }
  return decodeText(bytes).trim();
}

async function add(name: string, flags: AddFlags, context: CliContext): Promise<void> {
  valid(() => checkReceiverName(name));
  const fields = {
    type: flags.type,
    cluster: flags.clusterName,
    ca: flags.caFile === undefined ? undefined : readTextFile(flags.caFile),
    from: flags.from,
    to: flags.to?.join(','),
    plaintext: flags.plaintext ? 'true' : undefined,
    url: await readUrl(context),
  };
  if (fields.url === '') throw new UsageError("give the receiver's URL on standard input");
  valid(() => parseReceiver(name, fields));
  const { client } = await connect(flags, context);
  const { receivers } = await statusOf(client);
  if (receivers.some((one) => one.name === name)) throw new CliError(`receiver ${name} exists: remove it first`);
  if (receivers.length >= MAX_RECEIVERS) throw new CliError(`a cluster has at most ${MAX_RECEIVERS} receivers`);
  await client.create(SECRETS, receiverSecret(name, fields));
  context.stdout.write(`receiver ${name} added; try it with \`skein alerts test ${name}\`\n`);
}

const receiverTable = (receivers: readonly ReceiverStatus[], good: string) =>
  columns([
    ['RECEIVER', 'TYPE', 'STATE'],
    ...receivers.map(({ name, type = '<unknown>', failure }) => [name, type, failure ? `fails: ${failure}` : good]),
  ]);

async function list(flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { receivers, firing } = await statusOf((await connect(flags, context)).client);
  if (receivers.length === 0) return void context.stderr.write('No receivers: add one with `skein alerts add`.\n');
  const nowMs = context.clock.nowMs();
  const rows = firing.map(({ title, severity, sinceMs }) => [shortDuration(nowMs - sinceMs), severity, title]);
  const alerts = rows.length > 0 ? columns([['SINCE', 'SEVERITY', 'ALERT'], ...rows]) : 'No alert is firing.\n';
  context.stdout.write(`${receiverTable(receivers, 'ok')}\n${alerts}`);
}

async function remove(name: string, flags: ConnectionFlags, context: CliContext): Promise<void> {
  valid(() => checkReceiverName(name));
  const { client } = await connect(flags, context);
  if (!(await statusOf(client)).receivers.some((one) => one.name === name))
    throw new CliError(`there is no receiver ${name}`);
  await client.delete(SECRETS, ALERTS_NAMESPACE, RECEIVER_PREFIX + name);
  context.stdout.write(`receiver ${name} removed\n`);
}

async function test(name: string | undefined, flags: ConnectionFlags, context: CliContext): Promise<void> {
  if (name !== undefined) valid(() => checkReceiverName(name));
  const { client } = await connect(flags, context);
  await statusOf(client);
  const call = { method: 'POST', path: `${ALERTS_PATH}/test`, query: { receiver: name }, timeoutMs: TEST_MS };
  const { sender, receivers } = await client.connection.json<TestResult>(call);
  context.stdout.write(receiverTable(receivers, `accepted the test from ${sender}`));
  if (receivers.some(({ failure }) => failure)) throw new SilentExit(1);
}
