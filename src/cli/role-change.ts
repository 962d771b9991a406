/**
 * `skein peer promote` and `demote`: the machine gets a join token for its own name, restarts its agent, and joins in
 * the other role.
 */
import { pollUntil } from '../base/poll.js';
import { ApiError } from '../api/errors.js';
import { ROLE_PATH } from '../api/workers/protocol.js';
import { errorText } from '../base/log.js';
import type { HttpClient } from '../client/http-client.js';
import type { ClusterStatus } from './commands/status.js';
import { connect, type ConnectionFlags } from './connection.js';
import type { CliContext } from './context.js';
import { CliError } from './failure.js';
import { connectToPeer, connectToWorker } from './peer-client.js';
import { connectToStaying } from './staying-peer.js';

const TOKENS = '/skein/v1/tokens';
const TOKEN_SECONDS = 3_600;
const PATIENCE_MS = 3 * 60_000;
const POLL_MS = 500;

const statusOf = ({ connection }: HttpClient) => connection.json<ClusterStatus>({ path: '/skein/v1/status' });

/** Sends the machine its token, and revokes that afterwards. */
async function withToken(client: HttpClient, name: string, worker: boolean, use: (token: string) => Promise<void>) {
  const body = JSON.stringify({ ttlSeconds: TOKEN_SECONDS, worker, node: name });
  const { token, id } = await client.connection.json<{ token: string; id: string }>({
    method: 'POST',
    path: TOKENS,
    body,
  });
  await use(token);
  await client.connection.request({ method: 'DELETE', path: `${TOKENS}/${id}` });
}

const send = ({ connection }: HttpClient, token: string) =>
  connection.request({ method: 'POST', path: ROLE_PATH, body: token, contentType: 'text/plain' });

async function until(
  client: HttpClient,
  name: string,
  { clock }: CliContext,
  holds: (status: ClusterStatus) => boolean,
) {
  const isBack = await pollUntil(clock, POLL_MS, PATIENCE_MS, async () => {
    const status = await statusOf(client).catch((error: unknown) => {
      if (!(error instanceof ApiError)) throw error;
    });
    return status !== undefined && holds(status);
  });
  if (!isBack) throw new CliError(`${name} has not come back: start its agent within an hour, and see its log`);
}

export async function promote(name: string, flags: ConnectionFlags, context: CliContext): Promise<void> {
  const { client } = await connect(flags, context);
  const isWorker = ({ workers = [] }: ClusterStatus) => workers.some((worker) => worker.name === name);
  if (!isWorker(await statusOf(client))) throw new CliError(`there is no worker "${name}"`);
  await withToken(client, name, false, async (token) => {
    await send(await connectToWorker(name, flags, context), token);
    await until(client, name, context, (status) => !isWorker(status));
  });
  context.stdout.write(`"${name}" is a peer now\n`);
}

export async function demote(name: string, flags: ConnectionFlags, context: CliContext): Promise<void> {
  const status = await statusOf((await connect(flags, context)).client);
  const peer = status.peers.find((one) => one.name === name && !one.witness && one.liveness === 'alive');
  if (!peer) throw new CliError(`no full peer "${name}" is running`);
  if (status.majority?.held === false) throw new CliError('the cluster has no majority: nothing was changed');
  const client = await connectToStaying(name, status, flags, context);
  if ((await statusOf(client)).self.id === peer.id)
    throw new CliError(`no other peer is reachable from here: run this command on a peer that stays`);
  await withToken(client, name, true, async (token) => {
    await send(await connectToPeer(peer, flags, context), token);
    const path = `/skein/v1/peers/${encodeURIComponent(peer.id)}`;
    await client.connection.request({ method: 'DELETE', path }).catch((error: unknown) => {
      const advice = `if \`skein peer list\` still shows "${name}", run this command again`;
      throw new CliError(`${errorText(error)}: ${advice}`);
    });
    await until(client, name, context, ({ workers = [] }) => workers.some((one) => one.name === name && one.ready));
  });
  context.stdout.write(
    `"${name}" is a worker now. It has deleted the cluster's keys, but a copy of its disk from before still has them: \`skein rotate\` replaces them\n`,
  );
}
