/**
 * Buildah's storage: one sparse file with a file system for each namespace, so that no project reads or poisons the
 * layers and cache mounts of another, and deleting a cache never walks a tree that a build has made. A file is renamed
 * while it is in use, so one that a crash has left half written is never mounted again.
 */
import { mkdir, open, readdir, rename, rm, stat, statfs, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { reserveOf, type Room } from '../disk-limit.js';

const IN_USE = 'in-use';
const KEEP_MS = 14 * 86_400_000;
/** Of the disk, for all caches together. */
const SHARE = 0.2;
/** What a build can write before the disk is looked at again. Its limit says nothing of what it will use. */
const AHEAD_BYTES = 512 * 2 ** 20;
const OVERHEAD = { factor: 1.1, bytes: 32 * 2 ** 20 };

export interface CacheFile {
  readonly name: string;
  readonly bytes: number;
  readonly usedAtMs: number;
}

/** The caches to delete so that a build has `neededBytes`, the oldest first. `own` goes only to keep the reserve. */
export function surplusCaches(
  files: readonly CacheFile[],
  room: Room,
  { own, neededBytes, nowMs }: { readonly own: string; readonly neededBytes: number; readonly nowMs: number },
): string[] {
  const others = files.filter(({ name }) => name !== own).sort((a, b) => a.usedAtMs - b.usedAtMs);
  let total = files.reduce((sum, { bytes }) => sum + bytes, 0);
  let spare = room.bavail * room.bsize - reserveOf(room);
  const names: string[] = [];
  for (const { name, bytes, usedAtMs } of others) {
    if (nowMs - usedAtMs < KEEP_MS && total <= SHARE * room.blocks * room.bsize && spare >= neededBytes) break;
    names.push(name);
    total -= bytes;
    spare += bytes;
  }
  return spare < 0 ? [...names, own] : names;
}

async function sync(path: string): Promise<void> {
  const file = await open(path, 'r');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

function unlessMissing(error: unknown): undefined {
  if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
}

export class Cache {
  readonly file: string;
  /** An empty directory beside it. */
  readonly mountPoint: string;
  private readonly name: string;
  /** Of the owner's caches, whatever their limit. */
  private readonly prefix: string;

  /** `owner` is the namespace's uid, so a later namespace of the same name starts with nothing. */
  constructor(
    private readonly directory: string,
    owner: string,
    private readonly limitBytes: number,
  ) {
    [this.file, this.mountPoint] = [join(directory, IN_USE), join(directory, 'root')];
    this.prefix = `${owner.replaceAll(/[^\w-]/g, '_')}.`;
    this.name = `${this.prefix}${limitBytes}.ext4`;
  }

  /** Resolves with whether it was filled before. */
  async open(command: Command, nowMs: number): Promise<boolean> {
    const { directory, name, limitBytes } = this;
    await mkdir(this.mountPoint, { recursive: true, mode: 0o700 });
    await rm(this.file, { force: true });
    for (const one of await this.list())
      if (one.name.startsWith(this.prefix) && one.name !== name) await rm(join(directory, one.name), { force: true });
    const room = await this.makeRoom(nowMs);
    const isKept = await rename(join(directory, name), this.file).then(() => true, unlessMissing);
    if (isKept) await sync(directory);
    else await this.create(command, Math.min(limitBytes, room.blocks * room.bsize));
    return isKept === true;
  }

  /** Deletes the caches that the build is about to need the room of. Resolves with the room before that. */
  async makeRoom(nowMs: number): Promise<Room> {
    const { directory, name: own, limitBytes } = this;
    const room = await statfs(directory);
    const neededBytes = Math.min(limitBytes, AHEAD_BYTES);
    for (const one of surplusCaches(await this.list(), room, { own, neededBytes, nowMs }))
      await rm(join(directory, one), { force: true });
    return room;
  }

  /** Call it after the unmount. A cache larger than the limit is dropped, so a build always has that much room. */
  async close(isKept: boolean): Promise<void> {
    // Under disk pressure the kubelet deletes it.
    const stats = await stat(this.file).catch(unlessMissing);
    if (!isKept || !stats || stats.blocks * 512 > this.limitBytes) return rm(this.file, { force: true });
    await sync(this.file);
    await rename(this.file, join(this.directory, this.name));
  }

  private async create(command: Command, limitBytes: number): Promise<void> {
    await writeFile(this.file, '', { flag: 'wx', mode: 0o600 });
    await truncate(this.file, Math.ceil(2 * limitBytes * OVERHEAD.factor) + OVERHEAD.bytes);
    const options = ['-q', '-F', '-m', '0', '-b', '4096', '-i', '8192', '-O', '^has_journal,^resize_inode'];
    await runOrThrow(command, 'mkfs.ext4', [...options, this.file], { disk: this.directory });
  }

  private async list(): Promise<CacheFile[]> {
    const files: CacheFile[] = [];
    for (const name of (await readdir(this.directory)).filter((one) => one.endsWith('.ext4'))) {
      const stats = await stat(join(this.directory, name)).catch(unlessMissing);
      if (stats) files.push({ name, bytes: stats.blocks * 512, usedAtMs: stats.mtimeMs });
    }
    return files;
  }
}
