/** `skein token create|list|revoke`: what lets other machines join. */
import type { Command } from 'commander';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { parseDuration, shortDuration } from '../duration.js';
import { CliError, UsageError } from '../failure.js';
import { isNotFound } from '../../api/errors.js';
import { columns } from '../printers/columns.js';

const PATH = '/skein/v1/tokens';

interface Created {
  readonly token: string;
  readonly id: string;
  readonly witness?: boolean;
}

interface Listed {
  readonly items: readonly { readonly id: string; readonly expires: string; readonly witness?: boolean }[];
}

type CreateFlags = ConnectionFlags & { readonly ttl: string; readonly witness?: boolean };

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command.command('create').description('Print a new token for `skein agent --join`'))
    .option('--ttl <duration>', 'Lifetime of the token, such as 30m or 24h', '24h')
    .option('--witness', 'Create a token that admits only a witness, not a full peer')
    .action((flags: CreateFlags) => create(flags, context));
  addConnectionOptions(command.command('list').description('List valid join tokens')).action((flags: ConnectionFlags) =>
    list(flags, context),
  );
  addConnectionOptions(command.command('revoke').description('Revoke a join token'))
    .argument('<id>', 'Id of the token, from `skein token list`')
    .action((id: string, flags: ConnectionFlags) => revoke(id, flags, context));
}

async function create(flags: CreateFlags, context: CliContext): Promise<void> {
  const ttlMs = parseDuration(flags.ttl);
  if (ttlMs === undefined || ttlMs < 1_000) {
    throw new UsageError(`--ttl: "${flags.ttl}" is not a duration of a second or more, such as 30m or 24h`);
  }
  const { client } = await connect(flags, context);
  const body = JSON.stringify({ ttlSeconds: Math.round(ttlMs / 1000), witness: flags.witness });
  const { token, id, witness } = await client.connection.json<Created>({ method: 'POST', path: PATH, body });
  if (flags.witness && !witness) {
    // An earlier release ignores the field and creates a token for a full peer.
    await client.connection.request({ method: 'DELETE', path: `${PATH}/${encodeURIComponent(id)}` });
    throw new CliError('this peer cannot create witness tokens: upgrade it first', 1);
  }
  context.stdout.write(`${token}\n`);
}

async function list(flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const { items } = await client.connection.json<Listed>({ path: PATH });
  if (items.length === 0) {
    context.stderr.write('No tokens found.\n');
    return;
  }
  const anyWitness = items.some(({ witness }) => witness);
  const now = context.clock.nowMs();
  const rows = items.map(({ id, expires, witness }) => {
    const left = Date.parse(expires) - now;
    return [
      id,
      left > 0 ? shortDuration(left) : '<expired>',
      expires,
      ...(anyWitness ? [witness ? 'witness' : 'any'] : []),
    ];
  });
  context.stdout.write(columns([['ID', 'TTL', 'EXPIRES', ...(anyWitness ? ['ADMITS'] : [])], ...rows]));
}

async function revoke(id: string, flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  try {
    await client.connection.request({ method: 'DELETE', path: `${PATH}/${encodeURIComponent(id)}` });
  } catch (error) {
    if (isNotFound(error)) throw new CliError(`there is no token "${id}"`, 1, { cause: error });
    throw error;
  }
  context.stdout.write(`token "${id}" revoked\n`);
}
