/**
 * The new data of a restore that replaces, up to the swap: whether it fits, its staging, and the last check. Nothing
 * here touches today's data or its workloads, so any failure can end the restore.
 */
import {
  BACKUP_ANNOTATION,
  BackupError,
  hasBackupCode,
  type BackupRestore,
  type Successor,
} from '../../../api/backups/resources.js';
import { NODES } from '../../../api/resource.js';
import { fitOf, shortageText, type StagingRoom } from '../../../api/storage/staging.js';
import { errorText } from '../../../base/log.js';
import type { Client } from '../../../client/client.js';
import type { OpenTarget, Staging } from './actions.js';
import { holdsVolumes } from './claim-plan.js';

export interface SuccessorsDeps {
  readonly client: Client;
  readonly staging: Staging;
}

const RISK = "Make room, or add --allow-data-loss to give up today's data once the backup has been verified";

export const titleOf = ({ claim, path, node }: Successor): string =>
  path === undefined ? `claim ${claim}` : `path ${path} on ${node}`;

export const isStagedVolume = ({ way, path }: Successor): boolean => way === 'staged' && path === undefined;

const bytesOf = (group: readonly Successor[]) => group.reduce((sum, { part }) => sum + part.bytes, 0);

export class Successors {
  private readonly allowsDataLoss: boolean;

  constructor(
    private readonly deps: SuccessorsDeps,
    restore: BackupRestore,
  ) {
    this.allowsDataLoss = restore.metadata.annotations?.[BACKUP_ANNOTATION.allowDataLoss] === 'true';
  }

  /** Gives each the way that its node has room for. Throws {@link BackupError} with the figures if there is none. */
  async fit(successors: readonly Successor[]): Promise<{ successors: Successor[]; warnings: string[] }> {
    const ways = new Map<Successor, Successor['way']>();
    const warnings: string[] = [];
    for (const [node, group] of byDisk(successors)) {
      const { way, warning } = await this.wayOn(node, group);
      for (const one of group) ways.set(one, way);
      if (warning !== undefined) warnings.push(warning);
    }
    return { successors: successors.map((one) => ({ ...one, way: ways.get(one) ?? one.way })), warnings };
  }

  /** Stages it or reads it, and resolves with what it has become. */
  async prepare(successor: Successor, target: OpenTarget): Promise<{ ready: Successor; notes: readonly string[] }> {
    const ready = { ...successor, isReady: true };
    if (successor.way !== 'staged') return target.verify(successor.part).then(() => ({ ready, notes: [] }));
    try {
      return { ready, notes: await target.stage(successor) };
    } catch (error) {
      // Small files take more room than their archive does.
      if (!hasBackupCode(error, 'ERR_NO_ROOM') || successor.old === undefined) throw error;
      if (!this.allowsDataLoss) throw new BackupError(`${errorText(error)} beside today's. ${RISK}`);
      return this.prepare({ ...successor, way: 'instead' }, target);
    }
  }

  /** Throws unless all that was staged is still there, and the trash can keep what it displaces. */
  async check(successors: readonly Successor[]): Promise<void> {
    for (const one of successors.filter(({ way }) => way === 'staged'))
      if (!(await this.deps.staging.has(one))) throw new BackupError(`${titleOf(one)}: its staged data is gone`);
    for (const [node, group] of this.allowsDataLoss ? [] : byDisk(successors)) {
      const room = await this.roomOn(node, group, 0);
      if (room.keepsOld) continue;
      const bytes = bytesOf(group);
      const before = { ...room, roomBytes: room.roomBytes + bytes, safeBytes: room.safeBytes + bytes };
      throw new BackupError(`${shortageText(node, bytes, before)}. ${RISK}`);
    }
  }

  /** Resolves with a warning for each that may be left on its node. */
  async discard(successors: readonly Successor[]): Promise<string[]> {
    const warnings: string[] = [];
    for (const one of successors.filter(({ way }) => way === 'staged')) {
      await this.deps.staging.discard(one).catch((error: unknown) => {
        warnings.push(`${titleOf(one)}: ${one.name} may be left on node ${one.node}: ${errorText(error)}`);
      });
    }
    return warnings;
  }

  private async wayOn(node: string, group: readonly Successor[]): Promise<{ way: Successor['way']; warning?: string }> {
    const bytes = bytesOf(group);
    let room: StagingRoom;
    try {
      room = await this.roomOn(node, group, bytes);
    } catch (error) {
      const warning = `the room on node ${node} is not known: ${errorText(error)}`;
      if (this.allowsDataLoss) return { way: 'later', warning };
      throw new BackupError(`${warning}. Try again, or add --allow-data-loss`);
    }
    const fit = fitOf(bytes, room);
    if (fit === 'both') return { way: 'staged' };
    const text = shortageText(node, bytes, room);
    if (fit === 'never' && (await this.deps.client.list(NODES)).items.filter(holdsVolumes).length < 2)
      throw new BackupError(`${text}. Make room first`);
    if (!this.allowsDataLoss) throw new BackupError(`${text}. ${RISK}`);
    if (fit === 'never') return { way: 'later', warning: `${text}: another node must take it` };
    return { way: fit === 'briefly' ? 'staged' : 'instead', warning: `${text}: today's data is not kept` };
  }

  private roomOn(node: string, group: readonly Successor[], bytes: number): Promise<StagingRoom> {
    const old = group.flatMap((one) => one.old ?? []);
    return this.deps.staging.room(node, { bytes, isDirectory: group[0]?.isDirectory === true, old });
  }
}

/** The staged volumes that share their free space, with their node. */
const byDisk = (successors: readonly Successor[]) =>
  [...Map.groupBy(successors.filter(isStagedVolume), ({ node, isDirectory }) => `${node} ${isDirectory}`).values()].map(
    (group) => [group[0]?.node ?? '', group] as const,
  );
