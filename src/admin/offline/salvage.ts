/** Lets a peer that waits for others to rebuild its damaged store continue with what can be read of it. */
import { join } from 'node:path';
import { KindRegistry } from '../../api/schema/registry.js';
import { createKindPolicies } from '../../cluster/kind-policies.js';
import { setAsideStores } from '../../cluster/store-damage.js';
import { readStoreKey } from '../../security/identity/store-key.js';
import { salvage } from '../../store/backup/salvage.js';
import { fillSalvaged } from '../../store/backup/salvaged-store.js';
import { LevelDisk } from '../../store/level-disk.js';
import { FrameLog } from '../../store/replication/frame-log.js';
import { REGISTRY_KEY } from '../../store/replication/peer-registry.js';
import { ReplicaStorage } from '../../store/replication/storage.js';
import { SealedDisk } from '../../store/sealed-disk.js';
import { storePathOf } from './store-files.js';

export type SalvageOutcome =
  | { readonly ok: true; readonly from: string; readonly objects: number }
  | { readonly ok: false; readonly reason: string };

/** Writes only to a store that is empty and waits to be rebuilt. The damaged one stays as it is. */
export async function salvageStore(dataDir: string, nowMs: number): Promise<SalvageOutcome> {
  const path = join(dataDir, 'store');
  const from = storePathOf(dataDir) === path ? setAsideStores(dataDir).at(-1) : undefined;
  if (from === undefined) return { ok: false, reason: `${dataDir} has no store.damaged-N directory` };
  const key = await readStoreKey(dataDir);
  const disk = key ? new SealedDisk(new LevelDisk(path), key) : new LevelDisk(path);
  await disk.open();
  try {
    const storage = new ReplicaStorage(disk, true);
    const { meta } = await storage.load(new FrameLog());
    if (!meta.rebuilding) return { ok: false, reason: 'the store was rebuilt or salvaged already' };
    const policies = createKindPolicies(KindRegistry.load());
    const found = disk.salvage && (await salvage(disk.salvage(from), policies));
    // Without the list of peers, this one would take itself for the majority.
    if (!found?.records.some((record) => record.key === REGISTRY_KEY))
      return {
        ok: false,
        reason: `the list of peers in ${from} is lost: restore a backup, or apply what \`skein store dump\` can read to a new cluster`,
      };
    await storage.dropAhead();
    return { ok: true, from, objects: await fillSalvaged(disk, found, policies, nowMs) };
  } finally {
    await disk.close();
  }
}
