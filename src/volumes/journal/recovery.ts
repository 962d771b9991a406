/**
 * Brings a volume up to date after its daemon has ended while fsyncs skipped btrfs (`daemon/local-log.ts`).
 *
 * | since then | btrfs has | so the agent |
 * |---|---|---|
 * | only the daemon has died | every completed write, in memory | writes it back |
 * | the machine has lost power, or the pool has failed | the state of its last commit | replays the log onto the newest snapshot |
 *
 * Each step can be repeated. The volume that a replay replaces goes to the trash.
 */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../base/directories.js';
import { unlessMissing } from '../../base/expected-errors.js';
import type { Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import type { PoolReplicaDisk } from '../replicated/replica-disk.js';
import { newestOf, numberText } from '../replicated/snapshot-number.js';
import { VolumeError } from '../volume-error.js';
import { writeBack } from '../write-back.js';
import { FILES } from './contracts.js';
import { LogReader, spanAfter } from './log/log-reader.js';
import type { Replays } from './replays.js';

export interface RecoveryDeps {
  readonly log: Logger;
  readonly command: Command;
  readonly poolMount: string;
  readonly disk: Pick<PoolReplicaDisk, 'list' | 'isReadOnly' | 'removeVolume' | 'restore' | 'restoreFrom'>;
  readonly replays: Replays;
  readonly bootId: string;
  /** Throws if the volume's size is not known. */
  readonly bytesOf: (volume: string) => Promise<number>;
}

/** The daemon must have ended. */
export async function recover(deps: RecoveryDeps, volume: string, directory: string): Promise<void> {
  const note = join(directory, FILES.unsynced);
  const [log, bootId] = (await readFile(note, 'utf8').catch(unlessMissing))?.split(' ') ?? [];
  if (log === undefined) return;
  if (bootId === deps.bootId) {
    try {
      await writeBack(deps.command, deps.poolMount);
      if (await deps.disk.isReadOnly()) throw new VolumeError('the volume pool is read-only');
    } catch (error) {
      await distrustPool(directory);
      throw error;
    }
  } else await replay(deps, volume, new LogReader(join(directory, FILES.log), log));
  await rm(note);
  await syncDirectory(directory);
}

/** Must be called before a pool that has failed is unmounted. It needs no room on the disk. */
export async function distrustPool(directory: string): Promise<void> {
  const note = join(directory, FILES.unsynced);
  const [log] = (await readFile(note, 'utf8').catch(unlessMissing))?.split(' ') ?? [];
  if (log !== undefined) await writeFile(note, `${log} -`, { flag: 'r+' });
}

async function replay(deps: RecoveryDeps, volume: string, reader: LogReader): Promise<void> {
  const { disk, log, replays } = deps;
  const [number, bytes] = [newestOf(await disk.list(volume)), await deps.bytesOf(volume)];
  if (!number) throw new VolumeError('this machine has no snapshot of it');
  const base = await replays.baseOf({ volume, number });
  const span = spanAfter(await reader.outline(), base);
  const path = span && (await replays.replay('recovery', { volume, base }, { reader, span }));
  const note = 'It lacked writes after a power failure, and was recreated from its journal.';
  await disk.removeVolume(volume, { cause: 'deleted', reason: 'Recovered', note });
  await (path === undefined ? disk.restore(volume, number, bytes) : disk.restoreFrom(volume, path, bytes));
  await replays.discard('recovery', volume);
  log.info('recovered a volume from its log', { volume, snapshot: numberText(number) });
}
