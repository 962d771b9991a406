/** Migrations on a full peer. A cluster that is up to date loads none of them, and runs no timer for them. */
import { waitAtMost } from '../../base/at-most.js';
import type { Cancel } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { poll } from '../../base/poll.js';
import { isNotFound } from '../../api/errors.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { LEVEL_NAME, LEVEL_NAMESPACE, ROLLBACK_MS } from '../../api/skein/cluster-level.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import { Controller } from '../../client/controller.js';
import { sealedInformer } from '../../client/tenant-work.js';
import type { SharedDeps } from '../../control/controllers/deps.js';
import type { Feature } from '../feature.js';
import { LevelKeeper, type LevelKeeperDeps } from './level-keeper.js';
import { removeStoreCopy, storeCopiedAtMs } from '../../migrations/store-copy.js';
import { MIGRATIONS } from '../../migrations/table.js';

export interface MigrationsDeps extends Omit<LevelKeeperDeps, 'migrations'> {
  readonly client: Client;
  readonly dataDir: string;
}

/** How often an unfinished upgrade is looked at. */
const LOOK_MS = 3_000;
/** The retry interval while the cluster has no namespaces yet. */
const FOUNDING_MS = 200;
/** How long the start of the node waits for migrations, which need a majority. */
const START_MS = 10_000;
const START_POLL_MS = 50;
const COPY_LOOK_MS = 3_600_000;

export function createMigrations(deps: MigrationsDeps, migrations = MIGRATIONS): Feature {
  const keeper = new LevelKeeper({ ...deps, migrations });
  return {
    services: { beforeNode: startOfPeer(deps, keeper) },
    controller: (shared) => levelController(shared, keeper),
    status: () => ({ upgrade: keeper.progress }),
  };
}

function levelController(deps: SharedDeps, keeper: LevelKeeper): Service {
  const maps = sealedInformer(deps.informers.of(CONFIGMAPS));
  const controller = new Controller(deps, {
    name: 'migrations',
    waitFor: [maps],
    async reconcile() {
      try {
        return (await keeper.advance(deps.client)) ? undefined : { requeueAfterMs: LOOK_MS };
      } catch (error) {
        if (isNotFound(error)) return { requeueAfterMs: FOUNDING_MS };
        throw error;
      }
    },
  });
  const wake = ({ metadata }: ConfigMap) =>
    metadata.name === LEVEL_NAME && metadata.namespace === LEVEL_NAMESPACE && controller.queue.add(LEVEL_NAME);
  maps.addHandler({ onUpsert: wake, onDelete: wake });
  controller.queue.add(LEVEL_NAME);
  return controller;
}

/**
 * The first upgraded peer migrates before its node starts, because another release may still have the controllers'
 * role. It also removes the copy of its store when that has served its time.
 */
function startOfPeer({ clock, log, client, dataDir }: MigrationsDeps, keeper: LevelKeeper): Service {
  let cancel: Cancel | undefined;
  const catchUp = () =>
    poll(clock, START_POLL_MS, START_MS, async (isLate) => {
      if (keeper.isBehind && keeper.hasMajority) await keeper.advance(client);
      return !keeper.isBehind || isLate() || undefined;
    }).catch((error: unknown) => log.debug('migrations are left to the controller', { error: errorText(error) }));
  const expire = (copiedAtMs: number) => {
    if (keeper.progress || clock.nowMs() - copiedAtMs < ROLLBACK_MS) return;
    removeStoreCopy(dataDir).then(cancel, (error: unknown) =>
      log.warn('cannot remove the copy of the store', { error: errorText(error) }),
    );
  };
  return {
    name: 'migrations',
    async start() {
      if (keeper.isBehind) await waitAtMost(clock, START_MS, catchUp());
      const copiedAtMs = await storeCopiedAtMs(dataDir);
      if (copiedAtMs !== undefined) cancel = clock.interval(COPY_LOOK_MS, () => expire(copiedAtMs));
    },
    stop: () => Promise.resolve(cancel?.()),
  };
}
