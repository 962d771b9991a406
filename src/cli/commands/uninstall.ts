/** `skein uninstall`: the machine leaves its cluster, and is as it was before. */
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import type { Command } from 'commander';
import type { Document } from 'yaml';
import { logDirectoryOf } from '../../agent/config-values.js';
import { loadConfig } from '../../agent/config-loader.js';
import { systemCommand } from '../../platform/host/command.js';
import { CONFIG, JOIN_TOKEN } from '../../installation/layout.js';
import { nodeOf, removeAgent } from '../../installation/uninstall.js';
import { connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { addLeavingOptions, departureOfThisMachine, type LeavingFlags } from '../leaving/departure.js';
import { confirm, progress, requireRoot } from '../service.js';
import { readSettings } from '../settings-file.js';
import { connectToStaying } from '../staying-peer.js';
import type { ClusterStatus } from './status.js';

export interface RemovalFlags extends LeavingFlags {
  readonly yes?: boolean;
  readonly keepData?: boolean;
  readonly dataDir?: string;
  readonly dockerHost?: string;
}

export const addRemovalOptions = (command: Command): Command =>
  addLeavingOptions(command)
    .option('-y, --yes', 'Do not ask for confirmation')
    .option(
      '--data-dir <dir>',
      'Data directory of the agent (default: as installed, else /var/lib/skein; SKEIN_DATA_DIR)',
    )
    .option(
      '--docker-host <url>',
      'Address of the Docker Engine (default: as installed; SKEIN_DOCKER_HOST, DOCKER_HOST)',
    );

export function configure(command: Command, context: CliContext): void {
  command.description(
    'Leave the cluster and remove skein from this machine: service, containers, pulled images, network, data and program. ' +
      'Docker and everything that was there before are kept. Can be run again after a failure.',
  );
  addRemovalOptions(command)
    .option('--keep-data', 'Keep data directory and settings, and stay a member of the cluster')
    .action((flags: RemovalFlags) => remove(flags, true, context));
}

export async function remove(flags: RemovalFlags, everything: boolean, context: CliContext): Promise<void> {
  requireRoot(everything ? 'uninstalling' : 'resetting');
  const config = placeOf(flags, context);
  const { dataDir } = config;
  const keepData = flags.keepData === true;
  const node = await nodeOf(dataDir);
  const what = node === undefined ? `the data in ${dataDir}` : `the data of node "${node}" in ${dataDir}`;
  if (keepData) await confirm('This stops all pods on this machine.', flags, context);
  else {
    const departure = await departureOfThisMachine(node, dataDir, flags, context);
    departure.announce();
    await confirm(`This stops all pods on this machine and deletes ${what}.`, flags, context);
    await departure.moveVolumes();
  }
  const say = progress(context);
  if (node !== undefined && !keepData) await leave(node, dataDir, context);
  if (config.witness && !keepData)
    say(`a witness cannot tell the others that it leaves: run there: skein peer remove ${config.name}`);
  const failures = await removeAgent(
    { clock: context.clock, command: systemCommand, say },
    { engine: config, logs: logDirectoryOf(config), everything, keepData },
  );
  if (!everything) forgetCluster();
  if (failures.length > 0) {
    throw new CliError(
      `some things could not be removed; fix the cause and run this again:\n${failures.map((text) => `  ${text}`).join('\n')}`,
    );
  }
  context.stdout.write(
    everything ? 'skein is gone from this machine\n' : 'reset; `skein install` makes this machine a peer again\n',
  );
}

/** The token was for the cluster that was left. */
function forgetCluster(): void {
  rmSync(JOIN_TOKEN, { force: true });
  if (!existsSync(CONFIG)) return;
  let settings: Document;
  try {
    settings = readSettings();
  } catch {
    // `skein install` will say what is wrong with it.
    return;
  }
  if (settings.delete('join')) writeFileSync(CONFIG, settings.toString(), { mode: 0o600 });
}

/** Loads the service's configuration without the token, whose file may be gone. */
function placeOf({ dataDir, dockerHost }: RemovalFlags, { env }: CliContext) {
  const flags = { dataDir, dockerHost, join: 'none' };
  try {
    return loadConfig(flags, env, existsSync(CONFIG) ? CONFIG : undefined);
  } catch {
    // A configuration that makes no sense must not keep anybody from removing it.
    return loadConfig(flags, {}, undefined);
  }
}

/** Tells the others. They replace what ran here, and count this machine no more. */
async function leave(node: string, dataDir: string, context: CliContext): Promise<void> {
  const say = progress(context);
  try {
    if (await (await import('../../features/workers/machine/leave.js')).leaveAsWorker(context.clock, dataDir)) return;
    const own = await connect({ dataDir }, context);
    const status = await own.client.connection.json<ClusterStatus>({ path: '/skein/v1/status' });
    if ((status.registered ?? []).length < 2) return;
    say('telling the others that this machine leaves');
    const client = await connectToStaying(node, status, { dataDir }, context);
    await client.connection.request({ method: 'DELETE', path: `/api/v1/nodes/${encodeURIComponent(node)}` });
    await client.connection.request({ method: 'DELETE', path: `/skein/v1/peers/${encodeURIComponent(node)}` });
  } catch (error) {
    say(`the others could not be told (${(error as Error).message}): run there: skein peer remove ${node}`);
  }
}
