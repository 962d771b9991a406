/** `skein token create|list|revoke`: what lets other machines join. */
import { Option, type Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { shortDuration } from '../duration.js';
import { CliError, UsageError } from '../failure.js';
import { isNotFound } from '../../api/errors.js';
import { columns } from '../printers/columns.js';
import type { HttpClient } from '../../client/http-client.js';
import { createKubeletToken, listKubeletTokens } from '../kubelet-token.js';
import { systemRandom } from '../../base/random.js';

const PATH = '/skein/v1/tokens';

interface Created {
  readonly token: string;
  readonly id: string;
  readonly witness?: boolean;
  readonly worker?: boolean;
  readonly address?: string;
  readonly dial?: string;
}

interface Listed {
  readonly items: readonly {
    readonly id: string;
    readonly expires: string;
    readonly witness?: boolean;
    readonly worker?: boolean;
  }[];
}

type CreateFlags = ConnectionFlags & {
  readonly address?: string;
  readonly dial?: string;
  readonly ttl: string;
  readonly witness?: boolean;
  readonly worker?: boolean;
  readonly kubelet?: boolean;
};

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command.command('create').description('Print a new token for `skein agent --join`'))
    .option('--ttl <duration>', 'Lifetime of the token, such as 30m or 24h', '24h')
    .option('--witness', 'Create a token that admits only a witness, not a full peer')
    .addOption(
      new Option(
        '--worker',
        "Create a token that admits any number of workers: nodes without a vote or the cluster's keys",
      ).conflicts(['witness', 'kubelet', 'dial']),
    )
    .addOption(
      new Option(
        '--address <host[:port]>',
        'NAT address or DNS name at which the new machine reaches the cluster',
      ).conflicts(['dial', 'kubelet']),
    )
    .addOption(
      new Option(
        '--dial <host[:port]>',
        'Address of a new machine that cannot reach any peer: this peer connects to it',
      ).conflicts(['address', 'kubelet']),
    )
    .addOption(
      new Option('--kubelet', "Print the commands that join a machine with Kubernetes' own kubelet").conflicts(
        'witness',
      ),
    )
    .action((flags: CreateFlags) => create(flags, context));
  addConnectionOptions(command.command('list').description('List valid join tokens')).action((flags: ConnectionFlags) =>
    list(flags, context),
  );
  addConnectionOptions(command.command('revoke').description('Revoke a join token'))
    .argument('<id>', 'Id of the token, from `skein token list`')
    .action((id: string, flags: ConnectionFlags) => revoke(id, flags, context));
}

/** An upstream kubelet has no tunnel, so its pods would reach none on a peer that encrypts all traffic. */
async function requirePlainRoutes({ connection }: HttpClient): Promise<void> {
  const { peers } = await connection.json<{ peers: { name: string; podNetwork?: string; witness?: boolean }[] }>({
    path: '/skein/v1/status',
  });
  const strict = peers.filter(({ podNetwork, witness }) => podNetwork === 'wireguard' && witness !== true);
  if (strict.length === 0) return;
  const names = strict.map(({ name }) => name).join(', ');
  throw new CliError(
    `an upstream kubelet cannot encrypt pod traffic. To allow plain routes on a private network, set \`podNetwork: auto\` on ${names}`,
    1,
  );
}

async function create(flags: CreateFlags, context: CliContext): Promise<void> {
  const ttlMs = parseDuration(flags.ttl);
  if (ttlMs === undefined || ttlMs < 1_000) {
    throw new UsageError(`--ttl: "${flags.ttl}" is not a duration of a second or more, such as 30m or 24h`);
  }
  const { client } = await connect(flags, context);
  if (flags.kubelet) {
    await requirePlainRoutes(client);
    context.stdout.write(await createKubeletToken({ client, clock: context.clock, random: systemRandom }, ttlMs));
    return;
  }
  const body = JSON.stringify({
    ttlSeconds: Math.round(ttlMs / 1000),
    witness: flags.witness,
    worker: flags.worker,
    address: flags.address,
    dial: flags.dial,
  });
  const { token } = await client.connection.json<Created>({
    method: 'POST',
    path: PATH,
    body,
  });
  context.stdout.write(`${token}\n`);
}

async function list(flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const { items: forAgents } = await client.connection.json<Listed>({ path: PATH });
  const items = [
    ...forAgents.map(({ id, expires, witness, worker }) => ({
      id,
      expires,
      admits: worker ? 'worker' : witness ? 'witness' : 'any',
    })),
    ...(await listKubeletTokens(client)).map((token) => ({ ...token, admits: 'kubelet' })),
  ];
  if (items.length === 0) {
    context.stderr.write('No tokens found.\n');
    return;
  }
  const showsKind = items.some(({ admits }) => admits !== 'any');
  const now = context.clock.nowMs();
  const rows = items.map(({ id, expires, admits }) => {
    const left = Date.parse(expires ?? '') - now;
    const ttl = expires === undefined ? '<forever>' : left > 0 ? shortDuration(left) : '<expired>';
    return [id, ttl, expires ?? '<never>', ...(showsKind ? [admits] : [])];
  });
  context.stdout.write(columns([['ID', 'TTL', 'EXPIRES', ...(showsKind ? ['ADMITS'] : [])], ...rows]));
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
