/**
 * One machine's snapshots of protected volumes: those taken here for the standby, and those received from the home.
 * They are kept by claim, in `linked/NAMESPACE/CLAIM/ID` of the pool, so a former home finds the base for an
 * incremental copy back under the same name.
 *
 * Guarantees: `index.json` lists only snapshots that are complete and on disk; whatever else is in the directory is
 * deleted by the next change. A claim has at most two. Changes to one claim never overlap, and each aborts a reception
 * that is still running.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import type { Clock } from '../../../base/clock.js';
import { renameForGood } from '../../../base/directories.js';
import type { Random } from '../../../base/random.js';
import type { Command } from '../../../platform/host/command.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import { compareText } from '../../../base/text-order.js';
import type { MachinePool } from '../../../volumes/pool/machine-pool.js';
import { checkVolumeName } from '../../../volumes/pool/volume-pool.js';
import { Renames } from '../../../volumes/replicated/renames.js';
import type { TakeFrozen } from '../../../volumes/replicated/snapshots.js';
import type { Disposal, Trash } from '../../../volumes/trash/trash.js';
import { Subvolumes } from '../../../volumes/subvolumes/subvolumes.js';
import {
  isSnapshotId,
  type ClaimName,
  type CopyOperations,
  type Difference,
  type Take,
  type Taken,
} from './node-protocol.js';

export interface CopyStoreDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly command: Command;
  readonly pool: MachinePool;
  readonly trash: Pick<Trash, 'putSnapshot'>;
  readonly takeFrozen: TakeFrozen;
  /** `absent` also when another node may have written to it since; `used` while a pod has it. */
  readonly stateOf: (volume: string) => Promise<'absent' | 'idle' | 'used'>;
}

interface Entry {
  readonly id: string;
  /** When it was taken, by this machine's own clock. */
  readonly takenMs: number;
}

interface Index {
  readonly directory: string;
  readonly entries: readonly Entry[];
}

interface Locked extends Index {
  readonly staged: Difference | undefined;
}

type Request<Name extends keyof CopyOperations> = Parameters<CopyOperations[Name]>[0];

const REPLACED: Disposal = {
  cause: 'set-aside',
  reason: 'ReplacedCopy',
  note: 'A copy for a linked cluster. The home sent data that does not continue it.',
};
/** Copies are dropped only after their claim was deleted, their protection was ended, or another node got them. */
const DROPPED: Disposal = {
  cause: 'deleted',
  reason: 'LinkedCopyDropped',
  note: 'A copy for a linked cluster that this node no longer has to keep.',
};

const INDEX = 'index.json';

function pathIn(directory: string, id: string): string {
  if (!isSnapshotId(id)) throw new Error(`invalid snapshot id ${JSON.stringify(id)}`);
  return join(directory, id);
}

export class CopyStore implements CopyOperations {
  private readonly turns = new KeyedMutex();
  private readonly receptions = new Map<string, AbortController>();
  /** By directory, the snapshot that waits for the rest of its group. */
  private readonly staged = new Map<string, Difference>();
  private readonly subvolumes: Subvolumes;
  private readonly renames: Renames;

  constructor(private readonly deps: CopyStoreDeps) {
    this.subvolumes = new Subvolumes(deps.command, deps.pool.mount, deps.pool);
    this.renames = new Renames(deps.pool.mount, 'linked-renames');
  }

  /** Newest first. Throws on a machine that cannot keep copies. */
  async list(name: ClaimName) {
    await this.deps.pool.btrfs();
    await this.renames.finish();
    const nowMs = this.deps.clock.nowMs();
    const entries = await readIndex(this.directoryOf(name));
    return entries.map(({ id, takenMs }) => ({ id, ageMs: Math.abs(nowMs - takenMs) }));
  }

  /** Takes snapshots of one instant, unless no volume has changed since one that the standby has. */
  take({ namespace, id, isFinal, others, ...first }: Take): Promise<Taken> {
    return this.changeAll(namespace, [first, ...(others ?? [])], async (members) => {
      const { clock, pool, stateOf, takeFrozen } = this.deps;
      const parts = [];
      for (const { volume, have, directory, entries } of members) {
        const [state, source] = [await stateOf(volume), await pool.find(volume)];
        if (state === 'absent' || source === undefined) throw new Error('the volume is not on its node yet');
        if (isFinal && state === 'used') throw new Error('a pod still has the volume');
        const base = have.flatMap((one) => entries.find((entry) => entry.id === one) ?? []).at(0);
        parts.push({ volume, source, directory, base, path: pathIn(directory, id) });
      }
      const answer = ([own = { id }, ...rest]: readonly Difference[]) => ({ ...own, ...(others && { others: rest }) });
      const taken = answer(parts.map(({ base }) => ({ id, base: base?.id })));
      if (members.some(({ entries }) => entries.some((entry) => entry.id === id))) return taken;
      let isDue = isFinal;
      for (const { source, directory, base } of parts)
        isDue ||= !base || (await this.subvolumes.differs(source, pathIn(directory, base.id)));
      if (!isDue) return answer(parts.map(({ base }) => ({ id: base?.id ?? id, base: base?.id })));
      const takenMs = clock.nowMs();
      if (parts.length > 1) await takeFrozen(parts);
      else for (const { source, path } of parts) await this.subvolumes.take(source, path);
      await this.keepOnly(
        ...parts.map(({ directory, base }) => ({ directory, entries: [{ id, takenMs }, ...(base ? [base] : [])] })),
      );
      return taken;
    });
  }

  async send({ id, base, ...name }: Request<'send'>): Promise<Readable> {
    const directory = this.directoryOf(name);
    const ids = (await readIndex(directory)).map((entry) => entry.id);
    if (![id, base ?? id].every((one) => ids.includes(one))) throw new Error('the snapshot is no longer there');
    return this.subvolumes.send(pathIn(directory, id), base === undefined ? undefined : pathIn(directory, base));
  }

  /** The new snapshot replaces all others, once it is on disk. A staged one waits for {@link confirm}. */
  receive({ id, base, ageMs, bytes, isStaged, ...name }: Request<'receive'>, content: Readable): Promise<void> {
    const takenMs = this.deps.clock.nowMs() - ageMs;
    return this.change(name, async (directory, entries, signal) => {
      const ids = entries.map((entry) => entry.id);
      if (ids.includes(id)) throw new Error('the snapshot is here already');
      if (base !== undefined && !ids.includes(base)) throw new Error('the base of the copy is not here');
      const path = pathIn(directory, id);
      const { clock, random, pool } = this.deps;
      await (await pool.btrfs()).pool.checkRoom(bytes);
      const baseUuid = base === undefined ? undefined : await this.subvolumes.uuidOf(pathIn(directory, base));
      try {
        await this.subvolumes.receive(path, content, {
          trust: 'linked',
          clock,
          bytes,
          signal,
          uuid: random.bytes(16),
          baseUuid,
        });
      } catch (error) {
        await this.sweep(directory, entries);
        throw error;
      }
      if (isStaged) return void this.staged.set(directory, { id, base });
      if (entries[0]?.id !== base) await this.setAside(name, entries[0], REPLACED);
      await this.keepOnly({ directory, entries: [{ id, takenMs }] });
    });
  }

  /** These snapshots, staged or not, are the home's newest. They replace all others, for all the claims or for none. */
  confirm({ namespace, ageMs, others = [], ...first }: Request<'confirm'>): Promise<void> {
    const takenMs = this.deps.clock.nowMs() - ageMs;
    return this.changeAll(namespace, [first, ...others], async (members) => {
      if (!members.every(({ id, entries, staged }) => staged ?? entries.some((entry) => entry.id === id)))
        throw new Error('the snapshot is no longer there');
      for (const { claim, id, entries, staged } of members)
        if (entries[0]?.id !== (staged ? staged.base : id))
          await this.setAside({ namespace, claim }, entries[0], REPLACED);
      await this.keepOnly(...members.map(({ directory, id }) => ({ directory, entries: [{ id, takenMs }] })));
    });
  }

  /** Makes a volume from the newest snapshot, unless it exists. */
  restore({ volume, bytes, ...name }: Request<'restore'>): Promise<void> {
    return this.change(name, async (directory, [newest]) => {
      if (await this.deps.pool.find(volume)) return;
      if (!newest) throw new Error('the copy is no longer there');
      await (await this.deps.pool.btrfs()).pool.restore(volume, bytes, pathIn(directory, newest.id));
    });
  }

  /** Deletes the snapshots of the namespace's other claims. */
  async retain({ namespace, claims }: Request<'retain'>): Promise<void> {
    checkVolumeName(namespace);
    if (!(await this.deps.pool.hasBtrfs())) return;
    const { root } = await this.deps.pool.btrfs();
    const present = await readdir(join(root, 'linked', namespace)).catch(orEmpty);
    for (const claim of present.filter((one) => !claims.includes(one))) {
      await this.change({ namespace, claim }, async (directory, [newest]) => {
        await this.setAside({ namespace, claim }, newest, DROPPED);
        await this.keepOnly({ directory, entries: [] });
        await rm(directory, { recursive: true });
      });
    }
  }

  /**
   * Moves a received copy to the trash. A snapshot that was taken here is only an older state of a volume that is here.
   */
  private async setAside(name: ClaimName, entry: Entry | undefined, disposal: Disposal): Promise<void> {
    if (!entry) return;
    const path = pathIn(this.directoryOf(name), entry.id);
    if (!(await this.subvolumes.isReceived(path))) return;
    const claim = { namespace: name.namespace, name: name.claim };
    await this.deps.trash.putSnapshot(path, name.claim, { ...disposal, claim });
  }

  private directoryOf({ namespace, claim }: ClaimName): string {
    checkVolumeName(namespace);
    checkVolumeName(claim);
    return join(this.deps.pool.mount, 'linked', namespace, claim);
  }

  /** Locks the claims in the order of their names. `work` gets them in the given order. */
  private async changeAll<M extends { readonly claim: string; readonly id?: string }, T>(
    namespace: string,
    members: readonly M[],
    work: (members: readonly (M & Locked)[]) => Promise<T>,
  ): Promise<T> {
    if (new Set(members.map(({ claim }) => claim)).size < members.length) throw new Error('a claim is named twice');
    const locked: (M & Locked)[] = [];
    const lock = ([next, ...rest]: readonly M[]): Promise<T> =>
      next
        ? this.change({ ...next, namespace }, (directory, entries, _, staged) => {
            locked[members.indexOf(next)] = { ...next, directory, entries, staged };
            return lock(rest);
          })
        : work(locked);
    return lock(members.toSorted((a, b) => compareText(a.claim, b.claim)));
  }

  /** Deletes a staged snapshot unless it has this `id`. */
  private async change<T>(
    name: ClaimName & { readonly id?: string },
    work: (directory: string, entries: readonly Entry[], signal: AbortSignal, staged?: Difference) => Promise<T>,
  ): Promise<T> {
    const directory = this.directoryOf(name);
    const own = new AbortController();
    this.receptions.get(directory)?.abort(new Error('the copy was aborted: another request for the claim has arrived'));
    this.receptions.set(directory, own);
    try {
      return await this.turns.take(directory, async () => {
        await this.deps.pool.btrfs();
        await mkdir(directory, { recursive: true, mode: 0o700 });
        await this.renames.finish();
        const entries = await readIndex(directory);
        const staged = this.staged.get(directory)?.id === name.id ? this.staged.get(directory) : undefined;
        this.staged.delete(directory);
        await this.sweep(directory, staged ? [...entries, staged] : entries);
        return work(directory, entries, own.signal, staged);
      });
    } finally {
      if (this.receptions.get(directory) === own) this.receptions.delete(directory);
    }
  }

  private async keepOnly(...indexes: readonly Index[]): Promise<void> {
    const renames: [string, string][] = [];
    for (const { directory, entries } of indexes) {
      const file = join(directory, INDEX);
      await writeFile(`${file}.new`, JSON.stringify(entries), { flush: true });
      renames.push([`${file}.new`, file]);
    }
    if (renames.length > 1) await this.renames.all(renames);
    else for (const [from, to] of renames) await renameForGood(from, to);
    for (const { directory, entries } of indexes) await this.sweep(directory, entries);
  }

  /** Fails for a snapshot that is still being sent, so that those cannot pile up. */
  private async sweep(directory: string, entries: readonly Pick<Entry, 'id'>[]): Promise<void> {
    for (const id of await readdir(directory)) {
      if (isSnapshotId(id) && !entries.some((entry) => entry.id === id))
        await this.subvolumes.erase(join(directory, id));
    }
  }
}

async function readIndex(directory: string): Promise<readonly Entry[]> {
  const file = join(directory, INDEX);
  const entries = existsSync(file) ? (JSON.parse(await readFile(file, 'utf8')) as readonly Entry[]) : [];
  return entries.filter(({ id }) => existsSync(pathIn(directory, id)));
}

function orEmpty(error: NodeJS.ErrnoException): never[] {
  if (error.code === 'ENOENT') return [];
  throw error;
}
