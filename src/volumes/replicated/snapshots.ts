/**
 * The snapshots of replicated volumes on one machine's btrfs: those made here, in `snapshots/`, and those that others
 * sent, in `copies/`. A sent one has the ending `.done` once it is complete; whatever has not is the remains of a
 * transfer that was broken off, or waits for the rest of its set. One that is taken here for a set has the ending
 * `.new` until then.
 */
import { mkdir, readdir, rename } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Readable } from 'node:stream';
import type { Command } from '../../platform/host/command.js';
import type { Clock } from '../../base/clock.js';
import { renameForGood, syncDirectory } from '../../base/directories.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { exists } from '../../base/expected-errors.js';
import { checkVolumeName, type PoolSpace } from '../pool/volume-pool.js';
import type { Sender, Untrusted } from '../subvolumes/receiver.js';
import { SharedStep } from '../subvolumes/shared-step.js';
import { Subvolumes } from '../subvolumes/subvolumes.js';
import { writeBack } from '../write-back.js';
import { memberText, type Member, type SnapshotSet } from './groups.js';
import { OutgoingClones } from './outgoing-clones.js';
import { Renames } from './renames.js';
import { compareNumbers, newestOf, numberText, parseNumber, type SnapshotNumber } from './snapshot-number.js';

/** Begins the names of snapshots that are there only while a volume is copied. */
export const CLONE = 'clone-';
/** Begins the names of points. */
export const POINT = `${CLONE}point-`;
const DONE = '.done';
const NEW = '.new';
/** Snapshots of a volume that stay: the last one sent, and the one before in case that did not arrive. */
const KEPT = 2;

/** What it takes to receive a copy from a worker, which is not trusted. */
export interface FromWorker extends Omit<Untrusted, 'signal'> {
  /** The volume whose snapshots the stream may build on, if the stream has another name. */
  readonly volume?: string;
}

/** Takes the snapshots while the writers of all the volumes are frozen. */
export type TakeFrozen = (snapshots: readonly { volume: string; source: string; path: string }[]) => Promise<void>;

/** A snapshot that is about to be taken. */
export interface Shot extends Member {
  readonly source: string;
  readonly path: string;
}

/** The journals of this machine. A volume whose log is under way gets no numbered snapshot without a cut in that. */
export interface Cuts {
  flush(volume: string): Promise<void>;
  needsCut(volumes: readonly string[]): boolean;
  /** `take` resolves with the snapshot's UUID. */
  cut(shots: readonly Shot[], take: (shot: Shot) => Promise<Uint8Array>): Promise<void>;
}

interface Found {
  readonly number: SnapshotNumber;
  readonly path: string;
}

export class Snapshots {
  readonly clones: OutgoingClones;
  private readonly own: string;
  private readonly received: string;
  private readonly receiving = new Set<string>();
  /** By volume, the newest copy that a worker sends. */
  private readonly fromWorkers = new Map<string, AbortController>();
  /** By volume, the snapshot that waits for the rest of its set. */
  private readonly staged = new Map<string, SnapshotNumber>();
  /** The paths that {@link sendAgainst} and {@link whileKept} are reading, once for each use. */
  private readonly bases: string[] = [];
  private readonly renames: Renames;
  private readonly turns = new KeyedMutex();
  private readonly subvolumes: Subvolumes;
  private readonly shared: { readonly writeBack: SharedStep; readonly naming: SharedStep } | undefined;

  /**
   * @param root of the btrfs that also holds the volumes, in `volumes/`.
   * @param clock lets copies that arrive together share the commits of the pool.
   */
  constructor(
    private readonly command: Command,
    private readonly root: string,
    private readonly takeFrozen: TakeFrozen = () => Promise.reject(new Error('writers cannot be frozen here')),
    room?: PoolSpace,
    clock?: Clock,
    private readonly cuts?: Cuts,
  ) {
    this.shared = clock && { writeBack: new SharedStep(clock), naming: new SharedStep(clock) };
    this.renames = new Renames(root);
    this.own = join(root, 'snapshots');
    this.received = join(root, 'copies');
    this.subvolumes = new Subvolumes(command, root, room);
    this.clones = new OutgoingClones(this.subvolumes, root);
  }

  /** Also removes what was in transit when the agent exited. */
  async prepare(): Promise<void> {
    for (const directory of [this.own, this.received]) await mkdir(directory, { recursive: true, mode: 0o700 });
    await this.renames.finish();
    for (const name of await readdir(this.own)) if (name.endsWith(NEW)) await this.delete(join(this.own, name));
    for (const name of await readdir(this.received)) {
      if (!name.endsWith(DONE)) await this.delete(join(this.received, name));
    }
    await this.clones.prepare();
  }

  /** Removes all whose volumes have such names, except for points. */
  async forgetAll(prefix: string): Promise<void> {
    for (const directory of [this.own, this.received]) {
      for (const name of await readdir(directory))
        if (name.startsWith(prefix) && !name.startsWith(POINT)) await this.delete(join(directory, name));
    }
  }

  /** The names with this beginning that have a complete snapshot. */
  async names(prefix: string): Promise<string[]> {
    const own = (await readdir(this.own)).filter((name) => !name.endsWith(NEW));
    const received = (await readdir(this.received)).filter((name) => name.endsWith(DONE));
    const found = [...own, ...received].filter((name) => name.startsWith(prefix));
    return [...new Set(found.map((name) => name.slice(0, name.indexOf('@'))))];
  }

  /** Gives all snapshots of one name another, durably. */
  async rename(from: string, to: string): Promise<void> {
    checkVolumeName(to);
    for (const { path } of await this.find(from))
      await renameForGood(path, join(dirname(path), to + basename(path).slice(from.length)));
  }

  /** Lists all complete snapshots of a volume. */
  async list(volume: string): Promise<SnapshotNumber[]> {
    return (await this.find(volume)).map(({ number }) => number);
  }

  /** Like the newest of {@link list}, but one that waits for the rest of its set counts too. */
  async newestTaken(volume: string): Promise<SnapshotNumber | undefined> {
    const waiting = (await readdir(this.own)).filter((name) => name.startsWith(`${volume}@`) && name.endsWith(NEW));
    const numbers = waiting.flatMap((name) => parseNumber(name.slice(volume.length + 1, -NEW.length)) ?? []);
    return newestOf([...numbers, ...(await this.list(volume))]);
  }

  /** Freezes the volume as it is now, all of it at one instant. `as`: under another name than the volume's. */
  async take(volume: string, number: SnapshotNumber, as = volume): Promise<void> {
    checkVolumeName(volume);
    checkVolumeName(as);
    const path = join(this.own, `${as}@${numberText(number)}`);
    if (await exists(path)) return;
    await this.cuts?.flush(volume);
    if (as === volume && this.cuts?.needsCut([volume])) return this.takeTogether([{ volume, number }]);
    await this.subvolumes.take(join(this.root, 'volumes', volume), path);
  }

  /**
   * Takes snapshots of several volumes at one instant, all or none. btrfs cannot do that, so the writers are frozen
   * meanwhile, or their journals hold their changes.
   */
  async takeTogether(set: readonly (Member & { readonly as?: string })[]): Promise<void> {
    for (const { volume } of set) checkVolumeName(volume);
    const parts = set.map((one) => ({
      volume: one.volume,
      number: one.number,
      source: join(this.root, 'volumes', one.volume),
      path: join(this.own, memberText({ ...one, volume: one.as ?? one.volume }) + NEW),
    }));
    const paths = parts.map(({ path }) => path);
    const clear = async () => {
      for (const path of paths) if (await exists(path)) await this.delete(path);
    };
    await clear();
    for (const { volume } of set) await this.cuts?.flush(volume);
    // This shortens the freeze.
    await writeBack(this.command, this.root);
    const take = ({ source, path }: Shot) =>
      this.subvolumes.take(source, path).then(() => this.subvolumes.uuidOf(path));
    const numbered = set.flatMap(({ volume, as = volume }) => (as === volume ? volume : []));
    try {
      await (this.cuts?.needsCut(numbered) ? this.cuts.cut(parts, take) : this.takeFrozen(parts));
    } catch (error) {
      await clear();
      throw error;
    }
    await this.renames.all(paths.map((path) => [path, path.slice(0, -NEW.length)]));
  }

  /** Gives a snapshot a second name and number. */
  async duplicate(volume: string, number: SnapshotNumber, as: string, asNumber: SnapshotNumber): Promise<void> {
    checkVolumeName(as);
    const path = join(this.own, `${as}@${numberText(asNumber)}`);
    await this.subvolumes.take(await this.pathOf(volume, number), path);
  }

  /** See {@link Subvolumes.differs}. */
  async hasChanged(volume: string, since: SnapshotNumber): Promise<boolean> {
    const snapshot = join(this.own, `${volume}@${numberText(since)}`);
    return !(await exists(snapshot)) || this.subvolumes.differs(join(this.root, 'volumes', volume), snapshot);
  }

  /** Whether the volume, which nobody may be writing to, has exactly the files of a snapshot. */
  async equals(volume: string, number: SnapshotNumber): Promise<boolean> {
    const snapshot = await this.pathOf(volume, number);
    const present = join(this.own, `${volume}@compared${NEW}`);
    if (await exists(present)) await this.delete(present);
    await writeBack(this.command, this.root);
    await this.subvolumes.take(join(this.root, 'volumes', volume), present);
    try {
      return await this.subvolumes.isSame(present, snapshot);
    } finally {
      await this.delete(present);
    }
  }

  async pathOf(volume: string, number: SnapshotNumber): Promise<string> {
    const found = (await this.find(volume)).find((one) => compareNumbers(one.number, number) === 0);
    if (found) return found.path;
    throw new Error(`there is no snapshot ${numberText(number)} of ${volume} on this machine`);
  }

  async uuidOf(volume: string, number: SnapshotNumber): Promise<Uint8Array> {
    return this.subvolumes.uuidOf(await this.pathOf(volume, number));
  }

  /** Gives `use` the paths of snapshots, which are not pruned meanwhile. */
  async whileKept<T>(volume: string, numbers: readonly SnapshotNumber[], use: (paths: string[]) => Promise<T>) {
    const paths = await Promise.all(numbers.map((number) => this.pathOf(volume, number)));
    this.bases.push(...paths);
    return use(paths).finally(() => paths.forEach((path) => this.bases.splice(this.bases.indexOf(path), 1)));
  }

  /** Streams a snapshot, or its delta from an earlier one if given. The stream fails if btrfs does. */
  async send(volume: string, number: SnapshotNumber, base?: SnapshotNumber, signal?: AbortSignal): Promise<Readable> {
    const path = await this.sendable({ volume, number });
    const parent = base && (await this.find(volume)).find((one) => compareNumbers(one.number, base) === 0)?.path;
    return parent ? this.subvolumes.sendDifference(path, parent, signal) : this.subvolumes.send(path, parent, signal);
  }

  /** Streams a point or a user's snapshot as its difference from a snapshot of its volume, which stays meanwhile. */
  async sendAgainst(named: Member, base: Member, signal?: AbortSignal): Promise<Readable> {
    const path = await this.sendable(named);
    const parent = await this.pathOf(base.volume, base.number);
    this.bases.push(parent);
    return this.subvolumes.sendDifference(path, parent, signal, () => this.bases.splice(this.bases.indexOf(parent), 1));
  }

  /** The name is sent with the stream: with a copy's suffix, the receiver would treat it as complete at once. */
  private async sendable({ volume, number }: Member): Promise<string> {
    const kept = await this.pathOf(volume, number);
    const path = join(this.own, basename(kept, DONE));
    if (path !== kept) await this.subvolumes.take(kept, path);
    return path;
  }

  /**
   * Receives what {@link send} produced elsewhere. The snapshot is complete and on disk when this resolves. `admit`
   * is called once all data has arrived, and returns whether it called `keep`. Workers share one quota for a volume: a
   * new copy aborts the previous one, whose connection may be dead.
   */
  async receive(
    volume: string,
    number: SnapshotNumber,
    content: Readable,
    admit: (keep: () => Promise<void>) => boolean | Promise<boolean> = (keep) => keep().then(() => true),
    fromWorker?: FromWorker,
  ): Promise<void> {
    await this.takeIn({ volume, number }, content, fromWorker, async (path) => {
      const ticket = this.sharedBy(volume)?.naming.expect();
      const sync = () => syncDirectory(this.received);
      const keep = async () => {
        await rename(path, `${path}${DONE}`);
        await (ticket ? ticket.share(sync) : sync());
      };
      try {
        if (!(await admit(keep))) throw new Error(`${basename(path)} is no longer needed`);
      } finally {
        ticket?.drop();
      }
    });
  }

  /** Receives a snapshot that does not count until {@link commit}. It replaces the one that was staged before. */
  async stage({ volume, number }: Member, content: Readable, fromWorker?: FromWorker): Promise<void> {
    checkVolumeName(volume);
    await this.renames.finish();
    this.staged.delete(volume);
    await this.sweep(volume);
    await this.takeIn({ volume, number }, content, fromWorker, () => void this.staged.set(volume, number));
  }

  /** Lets staged snapshots count, all or none. */
  async commit(set: SnapshotSet): Promise<void> {
    const names = set.map(memberText);
    const isStaged = ({ volume }: Member, at: number) => this.stagedName(volume) === names[at];
    if (!set.every(isStaged) || names.some((name) => this.receiving.has(name)))
      throw new Error(`not all of ${names.join()} have arrived`);
    for (const name of names) this.receiving.add(name);
    try {
      await this.renames.all(names.map((name) => [join(this.received, name), join(this.received, name + DONE)]));
    } finally {
      for (const name of names) this.receiving.delete(name);
    }
  }

  /** A round must not wait for a point, which may in turn wait for that round to have made way. */
  private sharedBy(name: string): Snapshots['shared'] {
    return name.startsWith(POINT) ? undefined : this.shared;
  }

  private stagedName(volume: string): string | undefined {
    const number = this.staged.get(volume);
    return number && memberText({ volume, number });
  }

  private async takeIn(
    { volume, number }: Member,
    content: Readable,
    fromWorker: FromWorker | undefined,
    onArrived: (path: string) => void | Promise<void>,
  ): Promise<void> {
    checkVolumeName(volume);
    const path = join(this.received, `${volume}@${numberText(number)}`);
    if (!fromWorker) return this.keep(path, content, onArrived, { trust: 'peer' });
    const abort = new AbortController();
    this.fromWorkers.get(volume)?.abort(new Error(`another copy of ${volume} is arriving`));
    this.fromWorkers.set(volume, abort);
    const sender: Sender = { volume, ...fromWorker, trust: 'worker', signal: abort.signal };
    try {
      await this.turns.take(volume, () => this.keep(path, content, onArrived, sender));
    } finally {
      if (this.fromWorkers.get(volume) === abort) this.fromWorkers.delete(volume);
    }
  }

  private async keep(
    path: string,
    content: Readable,
    onArrived: (path: string) => void | Promise<void>,
    sender: Sender,
  ): Promise<void> {
    if (await exists(`${path}${DONE}`)) {
      content.resume();
      return;
    }
    const name = basename(path);
    if (this.receiving.has(name)) throw new Error(`${name} is being received already`);
    this.receiving.add(name);
    const ticket = this.sharedBy(name)?.writeBack.expect();
    try {
      if (await exists(path)) await this.delete(path);
      await this.subvolumes.receive(path, content, sender, ticket);
      await onArrived(path);
    } catch (error) {
      if (await exists(path)) await this.delete(path);
      throw error;
    } finally {
      ticket?.drop();
      this.receiving.delete(name);
    }
  }

  /** Removes all but the newest of a volume, and remains of transfers. `keep`: also those that others still need. */
  async prune(volume: string, keep: readonly SnapshotNumber[] = [], newest = KEPT): Promise<void> {
    const found = (await this.find(volume)).sort((a, b) => compareNumbers(b.number, a.number));
    const staged = this.staged.get(volume);
    if (staged && found.some(({ number }) => compareNumbers(number, staged) >= 0)) this.staged.delete(volume);
    for (const { number, path } of found.slice(newest)) {
      if (!keep.some((one) => compareNumbers(one, number) === 0) && !this.bases.includes(path)) await this.delete(path);
    }
    await this.sweep(volume);
  }

  /** Like {@link prune}, but only the very newest stays, and the room comes back without delay. */
  async shed(volume: string, keep: readonly SnapshotNumber[]): Promise<void> {
    await this.prune(volume, keep, 1);
    await this.subvolumes.wakeCleaner();
  }

  /** Nothing happens if there is none. */
  async remove(volume: string, number: SnapshotNumber): Promise<void> {
    for (const one of await this.find(volume))
      if (compareNumbers(one.number, number) === 0) await this.delete(one.path);
  }

  /** Removes all of a volume. */
  async forget(volume: string): Promise<void> {
    for (const { path } of await this.find(volume)) await this.delete(path);
    this.staged.delete(volume);
    await this.sweep(volume);
  }

  /** What transfers left that were broken off. */
  private async sweep(volume: string): Promise<void> {
    for (const name of await readdir(this.received)) {
      if (!name.startsWith(`${volume}@`) || name.endsWith(DONE) || this.receiving.has(name)) continue;
      if (name !== this.stagedName(volume)) await this.delete(join(this.received, name));
    }
  }

  private async find(volume: string): Promise<Found[]> {
    checkVolumeName(volume);
    await this.renames.finish();
    const found: Found[] = [];
    for (const [directory, ending] of [
      [this.own, ''],
      [this.received, DONE],
    ] as const) {
      for (const name of await readdir(directory)) {
        if (!name.startsWith(`${volume}@`) || !name.endsWith(ending)) continue;
        const number = parseNumber(name.slice(volume.length + 1, name.length - ending.length));
        if (number) found.push({ number, path: join(directory, name) });
      }
    }
    return found;
  }

  private delete(path: string): Promise<void> {
    return this.subvolumes.erase(path);
  }
}
