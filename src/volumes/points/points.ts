/** The points of one node put together, on its real pool. */
import type { PersistentVolume } from '../../api/types/core-v1.js';
import { mountedVolumes } from '../pool/pool-mounts.js';
import type { MachinePool } from '../pool/machine-pool.js';
import type { SpaceKeeper } from '../pool/space-keeper.js';
import type { ReplicatedVolumes } from '../replicated/replicated-volumes.js';
import { volumesInUse } from '../replicated/volume-users.js';
import type { Trash } from '../trash/trash.js';
import { PointKeeper, type PointKeeperDeps } from './keeper.js';
import { PointCopies, type PointCopiesDeps } from './point-copies.js';
import { Rewinder } from './rewinder.js';
import { pointHandlers } from './server.js';

export interface PointsDeps
  extends
    Pick<PointKeeperDeps, 'clock' | 'log' | 'events' | 'volumes' | 'claims' | 'onNews'>,
    Pick<PointCopiesDeps, 'calls' | 'nodes'> {
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'list'>;
}

export function createPoints(
  deps: PointsDeps,
  replicated: ReplicatedVolumes,
  space: Pick<SpaceKeeper, 'leaveAlone'>,
  node: string,
  dataDir: string,
) {
  const { pool, trash } = deps;
  const { points, pointDisk: disk, classes, leases, replicator, users } = replicated;
  const has = (volume: string) => replicated.has(volume);
  const parts = { ...deps, points, disk, has, snapshotsOf: (volume: string) => replicated.list(volume) };
  async function isUsed(object: PersistentVolume): Promise<boolean> {
    const volume = object.spec?.csi?.volumeHandle ?? '';
    if (users.of(object).length > 0 || (await volumesInUse(dataDir)).has(volume)) return true;
    return (await mountedVolumes(pool.mount)).includes(volume);
  }
  const copies = new PointCopies(parts, node);
  const leaveAlone = (volume: string) => space.leaveAlone(volume);
  const trashed = () => trash.list();
  const rewinder = new Rewinder({ ...parts, copies, leases, replicator, isUsed, leaveAlone, trashed }, node);
  const keeper = new PointKeeper({ ...parts, classes, copies, rewinder }, node);
  const handlers = { ...copies.handlers(keeper), ...pointHandlers({ ...parts, rewinder, keeper }) };
  return { keeper, rewinder, handlers };
}
