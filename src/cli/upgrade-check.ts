/** What keeps a running cluster from being upgraded to this build. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ApiError, isNotFound } from '../api/errors.js';
import { releaseOf } from '../api/features/version.js';
import { awaitsUpgrade, isTooOld, PREVIOUS_RELEASE } from '../api/previous-release.js';
import { DEPLOYMENTS, NAMESPACES, NODES } from '../api/resource.js';
import { RUNNER, RUNNER_LABEL, runnerNamespace } from '../api/skein/git-sources.js';
import type { Deployment } from '../api/types/apps-v1.js';
import { laggardsOf } from '../api/upgrade-laggards.js';
import { printable } from '../base/printable.js';
import type { Client } from '../client/client.js';
import { unless } from '../compose/deploy/project-client.js';
import { readObjects } from '../migrations/objects.js';
import { MIGRATIONS } from '../migrations/table.js';
import { ADMIN_KUBECONFIG, connect } from './connection.js';
import type { CliContext } from './context.js';

export interface Announced {
  readonly name: string;
  readonly witness?: boolean;
  readonly version?: string;
}

type Reader = Pick<Client, 'get' | 'list'>;

async function tooOld(client: Reader, peers: readonly Announced[]): Promise<string[]> {
  const runners = new Map<string, Deployment | undefined>();
  for (const { metadata } of (await client.list(NAMESPACES, { labelSelector: RUNNER_LABEL })).items) {
    const source = metadata.labels?.[RUNNER_LABEL] ?? '';
    runners.set(source, await client.get(DEPLOYMENTS, runnerNamespace(source), RUNNER).catch(unless(isNotFound)));
  }
  const { items: nodes } = await client.list(NODES);
  return laggardsOf({ nodes, witnesses: peers.filter(({ witness }) => witness), runners }, isTooOld);
}

/** One line with the steps to take, or undefined. */
export async function upgradeRefusal(
  client: Reader,
  peers: readonly Announced[],
  migrations = MIGRATIONS,
): Promise<string | undefined> {
  const older = await tooOld(client, peers);
  if (older.length > 0) {
    return printable(
      `upgrade ${older.join(', ')} to ${PREVIOUS_RELEASE} first, with that release's \`skein upgrade\` or \`skein install\`, ` +
        'or remove what is gone with `skein peer remove`',
    );
  }
  const obstacles: string[] = [];
  for (const migration of migrations) {
    const { objects } = await migration.load();
    if (objects?.obstacles) obstacles.push(...objects.obstacles(await readObjects(client, objects)));
  }
  return obstacles.length > 0 ? printable(obstacles.join('; ')) : undefined;
}

/**
 * The same for the cluster of this machine's agent, whichever release's command has asked that to upgrade. Undefined
 * on a machine where no full peer runs.
 */
export async function runningClusterRefusal(dataDir: string, context: CliContext): Promise<string | undefined> {
  const kubeconfig = join(dataDir, ADMIN_KUBECONFIG);
  if (!existsSync(kubeconfig)) return undefined;
  const { client } = await connect({ kubeconfig }, context, { failover: undefined });
  try {
    const status = await client.connection
      .json<{ self: Announced; peers: Announced[] }>({ path: '/skein/v1/status' })
      .catch(unless((error) => !(error instanceof ApiError) || error.code === 503));
    const own = status?.peers.find(({ name }) => name === status.self.name);
    return status && awaitsUpgrade(releaseOf(own?.version)) ? await upgradeRefusal(client, status.peers) : undefined;
  } finally {
    client.close();
  }
}
