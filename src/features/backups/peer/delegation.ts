/**
 * A peer saves its own volumes, so that only what has changed leaves its machine. The peer that runs the backup asks
 * for that with `backups.save`; closing the connection interrupts the work.
 *
 * The request names a schedule and not a target, so a caller can send neither a volume nor credentials anywhere else.
 */
import { noteFrom } from '../../../api/backups/archive-note.js';
import { isPart, timeOfBackup, type BackupName } from '../../../api/backups/catalog.js';
import {
  BackupError,
  BACKUPSCHEDULES,
  hasBackupCode,
  type BackupTarget,
  type NotedPart,
} from '../../../api/backups/resources.js';
import { dns1123Label, dns1123Subdomain } from '../../../api/names.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import type { VolumeJob } from '../controllers/actions.js';
import { isVolumeName } from '../../../volumes/pool/volume-pool.js';
import {
  NodeCallError,
  type NodeCalls,
  type NodeHandlers,
  type ParametersOf,
} from '../../../client/node-calls/calls.js';

export interface Delegated {
  readonly target: BackupTarget;
  readonly name: BackupName;
  readonly job: VolumeJob;
}

export interface DelegatorDeps {
  readonly clock: Clock;
  readonly calls: NodeCalls;
  /** Is told of the bytes that the other peer moves. */
  readonly onBytes: (bytes: number) => void;
}

const PROGRESS_MS = 60_000;

function followProgress({ clock, calls, onBytes }: DelegatorDeps, node: string, signal: AbortSignal): Cancel {
  let last: number | undefined;
  const note = (bytes: number) => {
    onBytes(Math.max(0, bytes - (last ?? bytes)));
    last = bytes;
  };
  // error-exempt: a peer that does not answer shows no progress.
  const ask = () => calls.call(node, 'backups.progress', {}, { signal }).then(note, () => undefined);
  return clock.interval(PROGRESS_MS, () => void ask());
}

/** Undefined if that peer cannot do it, as when it has no restic. */
export async function delegate(
  deps: DelegatorDeps,
  { name, job }: Delegated,
  signal: AbortSignal,
): Promise<NotedPart | undefined> {
  const { namespace, claim, volume, orOutdated } = job;
  const parameters = { id: name.id, schedule: name.schedule, namespace, claim, volume, orOutdated };
  const stopFollowing = followProgress(deps, job.node, signal);
  try {
    const { part, error, unable } = await deps.calls.call(job.node, 'backups.save', parameters, { signal });
    if (unable === true) return undefined;
    if (!isPart(part)) throw new BackupError(String(error));
    const { snapshot, file, bytes, sha256, note } = part as NotedPart;
    return { snapshot, file, bytes, sha256, note: noteFrom(note) };
  } catch (error) {
    if (error instanceof NodeCallError) return undefined;
    throw error;
  } finally {
    stopFollowing();
  }
}

export interface DelegateDeps {
  readonly client: Client;
  readonly cluster: string;
  save(work: Delegated, signal: AbortSignal): Promise<NotedPart>;
  movedBytes(): number;
}

export const delegationHandlers = (deps: DelegateDeps): NodeHandlers => ({
  'backups.progress': () => Promise.resolve(deps.movedBytes()),
  async 'backups.save'(parameters, { signal }) {
    try {
      return { part: await deps.save(await workIn(deps, parameters), signal) };
    } catch (error) {
      return { error: errorText(error), unable: hasBackupCode(error, 'ERR_RESTIC_MISSING') };
    }
  },
});

async function workIn(
  { client, cluster }: DelegateDeps,
  { id, schedule, namespace, claim, volume, orOutdated = false }: ParametersOf<'backups.save'>,
): Promise<Delegated> {
  const errors = [...dns1123Subdomain(schedule), ...dns1123Label(namespace), ...dns1123Subdomain(claim)];
  if (errors.length > 0 || !isVolumeName(volume) || Number.isNaN(timeOfBackup(id)))
    throw new BackupError('the request is malformed');
  const { spec, status } = await client.get(BACKUPSCHEDULES, '', schedule);
  if (status?.lastRun?.result !== 'Running' || status.lastRun.backup !== id)
    throw new BackupError(`backup ${id} is not running`);
  return {
    target: spec.target,
    name: { id, cluster, schedule },
    job: { namespace, claim, volume, node: '', capacityBytes: 0, orOutdated },
  };
}
