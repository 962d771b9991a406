/** The `pool` method, which reads the figures for `shares.ts` from btrfs's quota groups, or else from its trees. */
import { statfs } from 'node:fs/promises';
import type { PoolUse } from '../../api/storage/pool-use.js';
import { waitAtMost } from '../../base/at-most.js';
import type { Clock } from '../../base/clock.js';
import type { NodeHandlers } from '../../client/node-calls/calls.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { isMountPoint } from '../../platform/host/mounts.js';
import type { Count } from '../pool/extents.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { sharesOf, type Subvolume } from './shares.js';

export interface PoolUseDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly pool: MachinePool;
}

/** Quota groups count only what is committed. A busy pool answers with the figures of its last commit. */
const COMMIT_MS = 2_000;
/** Where the pool is in the data directory, which is what its paths begin with if that is on btrfs itself. */
const NESTED_POOL = 'volumes/btrfs/';
const SUBVOLUME = /^ID (\d+) gen \d+ top level \d+ parent_uuid (\S+) +uuid (\S+) +path (\S.*)$/;

export const poolHandlers = (deps: PoolUseDeps): NodeHandlers => ({
  'pool.use': async () => ({ pool: await poolUse(deps) }),
});

/** Undefined on a machine without a btrfs pool. */
export async function poolUse({ clock, command, pool }: PoolUseDeps): Promise<PoolUse | undefined> {
  if (!(await pool.hasBtrfs())) return undefined;
  const { root } = await pool.btrfs();
  const btrfs = (...args: string[]) => runOrThrow(command, 'btrfs', [...args, root], { disk: root });
  await waitAtMost(clock, COMMIT_MS, command.run('btrfs', ['filesystem', 'sync', root], { disk: root }));
  const isOwn = await isMountPoint(root);
  const { isCounted } = await pool.extents.quotas(root);
  const counts = isCounted ? countsIn(await btrfs('qgroup', 'show', '--raw')) : await pool.extents.countAll(root);
  const subvolumes = subvolumesIn(await btrfs('subvolume', 'list', '-q', '-u'), counts);
  const data = isOwn ? /^Data, \w+: total=\d+, used=(\d+)$/m.exec(await btrfs('filesystem', 'df', '--raw')) : null;
  const { blocks, bfree, bsize } = await statfs(root);
  const used = (blocks - bfree) * bsize;
  const shares = sharesOf(isOwn ? subvolumes : subvolumes.flatMap(inNestedPool), {
    usedBytes: used,
    dataBytes: data ? Number(data[1]) : undefined,
  });
  return { ...shares, used, free: (await pool.space()).freeBytes };
}

function inNestedPool(subvolume: Subvolume): Subvolume[] {
  const at = `/${subvolume.path}`.indexOf(`/${NESTED_POOL}`);
  return at < 0 ? [] : [{ ...subvolume, path: subvolume.path.slice(at + NESTED_POOL.length) }];
}

const countsIn = (quotas: string): Count[] =>
  [...quotas.matchAll(/^0\/(\d+) +(\d+) +(\d+)/gm)].map(([, id, referenced, exclusive]) => ({
    id: Number(id),
    referenced: Number(referenced),
    exclusive: Number(exclusive),
  }));

function subvolumesIn(listing: string, counts: readonly Count[]): Subvolume[] {
  const byId = new Map(counts.map((one) => [one.id, one]));
  return listing.split('\n').flatMap((line) => {
    const [, id, parent, uuid = '', path = ''] = SUBVOLUME.exec(line) ?? [];
    const { referenced = NaN, exclusive = NaN } = byId.get(Number(id)) ?? {};
    // A pod can give a subvolume a name that looks like further lines, so each counts once.
    byId.delete(Number(id));
    if (!Number.isSafeInteger(referenced) || !Number.isSafeInteger(exclusive)) return [];
    return [{ path, uuid, parentUuid: parent === '-' ? undefined : parent, referenced, exclusive }];
  });
}
