/** `skein peer list|remove|promote|demote`: which machines the cluster counts for its majority. */
import type { Command } from 'commander';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, systemText } from '../failure.js';
import { isNotFound } from '../../api/errors.js';
import { rangeText } from '../../base/version-range.js';
import type { HttpClient } from '../../client/http-client.js';
import { addLeavingOptions, departureOfPeer } from '../leaving/departure.js';
import { removeMachine, type RemovalFlags } from '../leaving/removal.js';
import { columns } from '../printers/columns.js';
import { connectToStaying, replaceServer, serverOfLeaving } from '../staying-peer.js';
import type { ClusterStatus } from './status.js';
import { demote, promote } from '../role-change.js';

type RemoveFlags = ConnectionFlags & RemovalFlags;

const PATH = '/skein/v1/peers';

export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command.command('list').description('List the registered peers')).action(
    (flags: ConnectionFlags) => list(flags, context),
  );
  addConnectionOptions(
    addLeavingOptions(command.command('remove')).description(
      'Remove a peer or worker permanently: move its pods and replicated volumes away, revoke its identity, delete its Node, and wait for new copies. Can be run again after an interruption',
    ),
  )
    .argument('<name>', 'Name of its node, or its peer id')
    .option(
      '--force',
      'Remove it without a majority or a drain, and whatever data it has; only if it is not running in another partition',
    )
    .action((name: string, flags: RemoveFlags) => remove(name, flags, context));
  addConnectionOptions(
    command.command('promote').description("Make a worker a full peer, with a vote and the cluster's keys"),
  )
    .argument('<name>', 'Name of its node')
    .action((name: string, flags: ConnectionFlags) => promote(name, flags, context));
  addConnectionOptions(
    command
      .command('demote')
      .description("Make a full peer a worker: it loses its vote and deletes the cluster's keys"),
  )
    .argument('<name>', 'Name of its node')
    .action((name: string, flags: ConnectionFlags) => demote(name, flags, context));
}

async function list(flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const { registered = [], view, peers } = await client.connection.json<ClusterStatus>({ path: '/skein/v1/status' });
  const rows = registered.map(({ id, name, newest = 1, witness }) => {
    const formats = peers.find((peer) => peer.id === id)?.formats;
    // For an unreachable peer, this is its last report.
    return [
      witness ? `${name} (witness)` : name,
      view?.voters.includes(id) ? 'present' : 'missing',
      formats ? rangeText(formats) : `${newest}`,
      id,
    ];
  });
  context.stdout.write(columns([['NAME', 'HERE', 'FORMATS', 'ID'], ...rows]));
}

async function remove(name: string, flags: RemoveFlags, context: CliContext): Promise<void> {
  const asked = await connect(flags, context);
  const status = await asked.client.connection.json<ClusterStatus>({ path: '/skein/v1/status' });
  const client = await connectToStaying(name, status, flags, context);
  const gone = serverOfLeaving(name, status, flags, context);
  const allowDataLoss = flags.allowDataLoss === true || flags.force === true;
  const deps = {
    client,
    status: () => client.connection.json<ClusterStatus>({ path: '/skein/v1/status' }),
    departure: (node: string, now: ClusterStatus) =>
      departureOfPeer(client, now, node, { ...flags, allowDataLoss }, context),
    async revoke() {
      await revoke(client, status, name, flags, context);
      if (gone === undefined) return;
      await replaceServer(gone, name, status, flags, context).catch((error: unknown) =>
        context.stderr.write(`Warning: your kubeconfig still names that peer: ${systemText(error)}\n`),
      );
    },
  };
  await removeMachine(deps, name, flags, context);
}

async function revoke(
  client: HttpClient,
  status: ClusterStatus,
  name: string,
  flags: RemoveFlags,
  context: CliContext,
) {
  const path = `${PATH}/${encodeURIComponent(name)}${flags.force ? '?force=true' : ''}`;
  try {
    const answer = await client.connection.json<{ registered: number; worker?: string }>({ method: 'DELETE', path });
    if (answer.worker !== undefined) return void context.stdout.write(`worker "${name}" removed\n`);
    context.stdout.write(`peer "${name}" removed; ${answer.registered} registered\n`);
    // A witness never had the keys.
    if (!status.registered?.some((peer) => peer.witness && (peer.name === name || peer.id === name))) {
      context.stderr.write(
        "Its disk still holds the cluster's keys and Secrets. Unless you erase it yourself, run `skein rotate` now.\n",
      );
    }
  } catch (error) {
    if (isNotFound(error)) throw new CliError(`no peer "${name}" is registered`, 1, { cause: error });
    throw error;
  }
}
