/**
 * `skein upgrade`: another build on all peers, one after the other, and then on the witnesses and workers; stops at
 * the first that does not take it.
 */
import { createReadStream } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import type { Command } from 'commander';
import { ApiError } from '../../api/errors.js';
import { ROLLBACK_DAYS } from '../../api/skein/cluster-level.js';
import { poll } from '../../base/poll.js';
import type { HttpClient } from '../../client/http-client.js';
import type { UpgradeState } from '../../installation/upgrade.js';
import { addConnectionOptions, connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { renewRunners } from '../git/renewal.js';
import { refuseDuringMaintenance, whileUpgrading } from '../maintenance-mark.js';
import { connectToPeer, connectToWorker } from '../peer-client.js';
import { openRelease, type Archive } from '../release-archives.js';
import { progress } from '../service.js';
import { upgradeRefusal } from '../upgrade-check.js';
import { finishUpgrade } from '../upgrade-finish.js';

const PATH = '/skein/v1/upgrade';
/** How long a peer may take until it is whole again with the new build. */
const PEER_LIMIT_MS = 10 * 60_000;
const POLL_MS = 1_000;
const WORKERS_AT_ONCE = 10;

interface Peer {
  readonly id: string;
  readonly name: string;
  readonly liveness: string;
  readonly address?: string;
  readonly apiPort?: number;
  readonly witness?: boolean;
  readonly version?: string;
}
interface Status {
  readonly leader?: string;
  readonly mode: string;
  readonly view: { readonly members: readonly string[] } | null;
  readonly peers: readonly Peer[];
  readonly registered?: readonly { readonly id: string; readonly name: string }[];
  readonly workers?: readonly { readonly name: string; readonly ready: boolean }[];
}
export function configure(command: Command, context: CliContext): void {
  addConnectionOptions(command)
    .description(
      'Upgrade all peers, one at a time, and then the witnesses and workers; pods keep running. A machine that does not become ready rolls back, and the upgrade ' +
        'stops there. Run it again to resume.',
    )
    .argument(
      '[release...]',
      'Release or `npm pack` archive, one for each CPU architecture; or a version to download from SKEIN_URL',
    )
    .option(
      '--finish',
      `Migrate the cluster's data now, not ${ROLLBACK_DAYS} days after the upgrade. There is no way back afterwards`,
    )
    .action(async (releases: string[], flags: ConnectionFlags & { readonly finish?: true }) => {
      if (releases.length === 0 && !flags.finish) throw new UsageError('name a release, or give --finish');
      if (releases.length > 0) await upgrade(releases, flags, context);
      if (flags.finish) await finishUpgrade((await connect(flags, context)).client, context);
    });
}

async function upgrade(releases: readonly string[], flags: ConnectionFlags, context: CliContext): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'skein-upgrade-'));
  try {
    const archives: Archive[] = [];
    for (const release of releases) archives.push(await openRelease(release, folder, context));
    await upgradeAll(archives, flags, context);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

async function upgradeAll(archives: readonly Archive[], flags: ConnectionFlags, context: CliContext): Promise<void> {
  const say = progress(context);
  const { client } = await connect(flags, context);
  const status = await client.connection.json<Status>({ path: '/skein/v1/status' });
  const away = missingOf(status);
  if (away.length > 0) {
    throw new CliError(
      `${away.join(', ')} cannot be reached: bring it back first, or remove it with \`skein peer remove\`; nothing was changed`,
    );
  }
  const refusal = await upgradeRefusal(client, status.peers);
  if (refusal !== undefined) throw new CliError(`${refusal}; nothing was changed`);
  const peers = orderOf(status);
  const clients = new Map<string, HttpClient>();
  await Promise.all(peers.map(async (peer) => clients.set(peer.name, await connectToPeer(peer, flags, context))));
  for (const { name } of peers) {
    const peer = clients.get(name);
    if (peer) await checkPeer(name, peer);
  }
  /** Archive to the peer that has it. */
  const sources = new Map<string, string>();
  const upgradeOne = (target: Target) =>
    whileUpgrading(client, { node: target.name, limitMs: 2 * PEER_LIMIT_MS }, context, () =>
      upgradePeer(target, archives, sources, context),
    );
  for (const { name } of peers) {
    const peer = clients.get(name);
    if (peer) await upgradeOne({ name, client: peer, members: status.view?.members ?? peers.map(({ id }) => id) });
  }
  say('all peers run the new build');
  for (const { name } of status.peers.filter(({ witness }) => witness)) {
    await refuseDuringMaintenance(client, name, context);
    await upgradeWitness(name, archives, flags, context);
  }
  const { workers = [] } = status;
  for (const batch of batchesOf(workers.filter(({ ready }) => ready))) {
    const results = await Promise.allSettled(
      batch.map(async ({ name }) => {
        const worker = await connectToWorker(name, flags, context);
        try {
          await checkPeer(name, worker, 'the remaining workers were not upgraded');
          await upgradeOne({ name, client: worker });
        } finally {
          worker.close();
        }
      }),
    );
    const failure = results.find((result) => result.status === 'rejected');
    if (failure) throw failure.reason;
  }
  const skipped = workers.flatMap(({ name, ready }) => (ready ? [] : [name]));
  if (skipped.length > 0) say(`not ready, and not upgraded: ${skipped.join(', ')}; run this again when they are back`);
  else if (workers.length > 0) say('all workers run the new build');
  await renewRunners(client, say);
}

/** The first worker is upgraded alone, so that a build that fails on workers reaches only one. Pure. */
export function batchesOf<T>(workers: readonly T[]): T[][] {
  const batches = workers.length > 0 ? [workers.slice(0, 1)] : [];
  for (let at = 1; at < workers.length; at += WORKERS_AT_ONCE) batches.push(workers.slice(at, at + WORKERS_AT_ONCE));
  return batches;
}

/** The sequencer is upgraded last, so that leadership changes only once. Pure. */
export function orderOf({ peers, leader }: Pick<Status, 'peers' | 'leader'>): readonly Peer[] {
  const rank = ({ id }: Peer) => Number(id === leader);
  return peers.filter(({ witness }) => !witness).toSorted((a, b) => rank(a) - rank(b) || (a.name < b.name ? -1 : 1));
}

function missingOf({ peers, registered = [] }: Status): string[] {
  const alive = new Set(peers.filter(({ liveness }) => liveness !== 'dead').map(({ id }) => id));
  return registered.filter(({ id }) => !alive.has(id)).map(({ name }) => name);
}

/** A witness gets each archive from this command, and gives it to nobody. */
async function upgradeWitness(name: string, archives: readonly Archive[], flags: ConnectionFlags, context: CliContext) {
  const client = await connectToWorker(name, flags, context);
  try {
    const state = await client.connection.json<UpgradeState>({ path: PATH }).catch((error: unknown) => {
      if (!(error instanceof ApiError)) throw error;
    });
    if (state?.build !== undefined) await upgradePeer({ name, client }, archives, new Map(), context);
    else
      progress(context)(
        `${name}: this witness takes no upgrade from here: run the new build's \`skein install\` there`,
      );
  } finally {
    client.close();
  }
}

async function checkPeer(name: string, client: HttpClient, outcome = 'nothing was changed'): Promise<void> {
  const state = await client.connection.json<UpgradeState>({ path: PATH });
  if (state.build !== undefined) return;
  throw new CliError(
    `the agent on ${name} is not a service made by \`skein install\`: run the new build's \`skein install\` there once; ${outcome}`,
  );
}

interface Target {
  readonly name: string;
  readonly client: HttpClient;
  /** Peers and witnesses that it must see when it is whole. Absent for a worker or a witness. */
  readonly members?: readonly string[];
}

async function upgradePeer(
  target: Target,
  archives: readonly Archive[],
  sources: Map<string, string>,
  context: CliContext,
): Promise<void> {
  const { name } = target;
  const say = progress(context);
  const was = (await target.client.connection.json<UpgradeState>({ path: PATH })).build;
  let refusal: unknown;
  for (const archive of archives) {
    const source = sources.get(archive.hash);
    say(`${name}: ${source === undefined ? `sending ${basename(archive.file)}` : `fetching it from ${source}`}`);
    let build: string;
    try {
      build = await send(target.client, archive, source);
    } catch (error) {
      // Another archive may be the one for this machine.
      refusal = error;
      continue;
    }
    // No machine takes a build from a worker.
    if (target.members !== undefined) sources.set(archive.hash, name);
    if (build === was) return say(`${name}: runs ${build} already`);
    await untilWhole(target, build, context);
    return say(`${name}: runs ${build}`);
  }
  throw new CliError(
    `${name} rejected the release and keeps its build: ${refusal instanceof Error ? refusal.message : String(refusal)}`,
    1,
    {
      cause: refusal,
    },
  );
}

async function send({ connection }: HttpClient, { file, hash }: Archive, source: string | undefined): Promise<string> {
  const query = { sha256: hash, ...(source === undefined ? {} : { from: source }) };
  const body = source === undefined ? createReadStream(file) : '';
  const { build } = await connection.json<{ build: string }>({
    method: 'POST',
    path: PATH,
    query,
    body,
    timeoutMs: PEER_LIMIT_MS,
  });
  return build;
}

/** Waits until the peer runs the build permanently and sees all the others. Throws if it rolled back, or on timeout. */
async function untilWhole({ name, client, members }: Target, build: string, { clock }: CliContext): Promise<void> {
  await poll(clock, POLL_MS, PEER_LIMIT_MS, async (isLate) => {
    const state = await ask<UpgradeState>(client, PATH);
    if (state?.failed !== undefined) {
      throw new CliError(
        `${name} rolled back to ${state.build}: ${state.failed}. The remaining ${members === undefined ? 'machines' : 'peers'} were not upgraded`,
      );
    }
    if (state?.build === build && !state.onTrial) {
      if (members === undefined) return true;
      const status = await ask<Status>(client, '/skein/v1/status');
      if (members.every((id) => status?.view?.members.includes(id))) return true;
    }
    if (isLate()) {
      throw new CliError(
        `${name} is not ready after ${PEER_LIMIT_MS / 60_000} minutes: see \`skein status\` and, there, journalctl -u skein`,
      );
    }
    return undefined;
  });
}

/** Undefined while the agent restarts. */
const ask = <T>({ connection }: HttpClient, path: string): Promise<T | undefined> =>
  connection.json<T>({ path }).catch(() => undefined);
