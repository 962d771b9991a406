/**
 * Fills the saved paths of machines in a restored cluster, and starts the workloads that were held for them. A path
 * that has files is never overwritten: it waits, like one whose machine has not joined, until the user clears or
 * skips it.
 */
import { BACKUPRESTORES, skipPathAnnotation, type BackupRestore } from '../../../api/backups/resources.js';
import type { Stored } from '../../../api/object.js';
import { NODES } from '../../../api/resource.js';
import { errorText } from '../../../base/log.js';
import { holdsVolumes } from './claim-plan.js';
import type { BackupControllerDeps } from './object-controller.js';
import { asClaimAdvice, pathText } from './path-restore.js';
import { startWorkload } from './replacement.js';
import { writeStatus } from './status.js';

const RETRY_MS = 20_000;

/** The last failure of each path, by its `claim`. */
export type Failures = Map<string, { readonly atMs: number; readonly why: string }>;

/** Resolves with what the remaining paths wait for, or with undefined after it has changed the restore's status. */
export async function advancePaths(
  { client, clock, actions }: BackupControllerDeps,
  restore: Stored<BackupRestore>,
  failures: Failures,
  signal: AbortSignal,
): Promise<string[] | undefined> {
  const { pendingPaths = [], held = [], warnings = [], restoredPaths = 0, backup = '' } = restore.status ?? {};
  const record = (status: object) => writeStatus(client, BACKUPRESTORES, restore, status).then(() => undefined);
  const pending = new Set(pendingPaths.map(({ claim }) => claim));
  const free = new Set(held.filter(({ paths }) => !paths.some((one) => pending.has(one))));
  for (const one of free) await startWorkload(client, one.namespace, one);
  if (free.size > 0) return record({ held: held.filter((one) => !free.has(one)) });
  if (pending.size === 0) return [];
  const nodes = new Set((await client.list(NODES)).items.filter(holdsVolumes).map(({ metadata }) => metadata.name));
  const waits: string[] = [];
  for (const saved of pendingPaths) {
    const settle = (filled: number, notes: readonly string[]) =>
      record({
        pendingPaths: pendingPaths.filter((one) => one !== saved),
        restoredPaths: restoredPaths + filled,
        warnings: [...warnings, ...notes.map((note) => `${pathText(saved)}: ${note}`)],
      });
    if (restore.metadata.annotations?.[skipPathAnnotation(saved)] === 'true')
      return settle(0, [`it was skipped; ${asClaimAdvice(saved, backup)}`]);
    const isDue = clock.monotonicMs() - (failures.get(saved.claim)?.atMs ?? -Infinity) >= RETRY_MS;
    try {
      if (nodes.has(saved.node) && isDue)
        return await settle(1, await (await actions.open(restore.spec.target, signal)).loadPath(saved, false));
    } catch (error) {
      signal.throwIfAborted();
      failures.set(saved.claim, { atMs: clock.monotonicMs(), why: `${errorText(error)} (retrying)` });
    }
    const why = nodes.has(saved.node) ? failures.get(saved.claim)?.why : 'no machine of that name is ready';
    waits.push(`${pathText(saved)}: ${why}`);
  }
  return waits;
}
