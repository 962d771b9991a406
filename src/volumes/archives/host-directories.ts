/**
 * Directories of the machine that pods mount as `hostPath`, as the source and the target of an archive. A load erases
 * nothing: the files are unpacked beside the directory, which is then renamed and stays there.
 */
import { mkdir, opendir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { isWithin } from '../../api/backups/host-paths.js';
import { bytesText } from '../../base/bytes-text.js';
import { rfc3339, type Clock } from '../../base/clock.js';
import { makeDirectories, renameForGood } from '../../base/directories.js';
import { exists, fallBackOn } from '../../base/expected-errors.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { mountsBelow } from '../../platform/host/mounts.js';
import type { Bytes } from '../../platform/host/piped-command.js';
import { spaceAt } from '../pool/file-blocks.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { writeBack } from '../write-back.js';
import { NoData, Refusal } from './archive-error.js';
import { STAGING } from './unpack-plan.js';
import { roomIn, SPARED_BY_LOAD, type VolumeFiller } from './volume-filler.js';

export interface HostDirectoriesDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly pool: Pick<MachinePool, 'mount'>;
}

const REMOVE_MS = 3_600_000;
const PARTIAL = '.partial';
const KERNEL_PATHS = ['/dev', '/proc', '/sys'];

/** Follows the symbolic links in the part of the path that exists. */
async function resolved(path: string): Promise<string> {
  const real = await realpath(path).catch(fallBackOn(['ENOENT', 'ENOTDIR'], undefined));
  return real ?? join(await resolved(dirname(path)), basename(path));
}

async function hasFiles(directory: string): Promise<boolean> {
  if (await exists(directory)) for await (const _ of await opendir(directory)) return true;
  return false;
}

async function refuseMounts(directory: string): Promise<void> {
  if ((await exists(directory)) && (await mountsBelow(directory)).length > 0)
    throw new Refusal('a file system is mounted at or below it, so it cannot be renamed');
}

const stagedAt = (directory: string, name: string) => join(dirname(directory), `.skein-${name}`);

export class HostDirectories {
  private readonly turns = new KeyedMutex();

  constructor(
    private readonly deps: HostDirectoriesDeps,
    private readonly filler: Pick<VolumeFiller, 'unpackInto'>,
  ) {}

  /** Returns the directory to read. Throws {@link NoData} or {@link Refusal}. */
  async source(path: string): Promise<string> {
    const real = await this.resolve(path);
    if ([await this.dataDir(), ...KERNEL_PATHS].some((one) => isWithin(real, one)))
      throw new NoData('it belongs to skein or the kernel');
    const found = await stat(real).catch(fallBackOn(['ENOENT', 'ENOTDIR'], undefined));
    if (!found) throw new NoData('it does not exist');
    if (!found.isDirectory() && !found.isFile()) throw new NoData('it is a socket, a pipe or a device');
    return this.locate(path);
  }

  /** Resolves with sentences for the user. Throws {@link Refusal} if nothing was changed, and no retry would help. */
  load(path: string, replaces: boolean, archiveBytes: number, archive: Bytes): Promise<string[]> {
    return this.inTurn(path, async (directory) => {
      if (!replaces && (await hasFiles(directory))) throw new Refusal('it has files');
      const staging = join(dirname(directory), `${STAGING}-${basename(directory)}`);
      try {
        const notes = await this.unpack(directory, staging, archiveBytes, archive);
        return [...notes, ...(await this.putInPlace(staging, directory, replaces))];
      } finally {
        await this.clear(staging);
      }
    });
  }

  /** The first half of a {@link load} that replaces. Pods may go on using the directory. */
  stage(name: string, path: string, archiveBytes: number, archive: Bytes): Promise<string[]> {
    return this.inTurn(path, async (directory) => {
      const staged = stagedAt(directory, name);
      await this.clear(staged);
      try {
        const notes = await this.unpack(directory, staged + PARTIAL, archiveBytes, archive);
        await renameForGood(staged + PARTIAL, staged);
        return notes;
      } finally {
        await this.clear(staged + PARTIAL);
      }
    });
  }

  has(name: string, path: string): Promise<boolean> {
    return this.inTurn(path, (directory) => exists(stagedAt(directory, name)));
  }

  /** The second half, which can be repeated. Resolves with undefined if there are no files, staged or in place. */
  swap(name: string, path: string): Promise<string[] | undefined> {
    return this.inTurn(path, async (directory) => {
      const staged = stagedAt(directory, name);
      if (!(await exists(staged))) return (await hasFiles(directory)) ? [] : undefined;
      await refuseMounts(directory);
      return this.putInPlace(staged, directory, true);
    });
  }

  discard(name: string, path: string): Promise<void> {
    return this.inTurn(path, async (directory) => {
      const staged = stagedAt(directory, name);
      // Half of the files must not keep the name that says they are complete.
      await this.clear(staged + PARTIAL);
      if (await exists(staged)) await renameForGood(staged, staged + PARTIAL);
      await this.clear(staged + PARTIAL);
    });
  }

  private async unpack(directory: string, staging: string, archiveBytes: number, archive: Bytes): Promise<string[]> {
    await refuseMounts(directory);
    await makeDirectories(dirname(directory), 0o755);
    await this.clear(staging);
    const room = Math.max(0, roomIn(await spaceAt(dirname(directory)), SPARED_BY_LOAD));
    if (archiveBytes > room)
      throw new Refusal(
        `its disk has no room for the files: they need ${bytesText(archiveBytes)}, and ${bytesText(room)} are free`,
      );
    await mkdir(staging, 0o700);
    const omitted = await this.filler.unpackInto(staging, archive);
    await writeBack(this.deps.command, staging);
    return omitted > 0 ? [`${omitted} devices, owners or attributes could not be restored`] : [];
  }

  private async putInPlace(staging: string, directory: string, replaces: boolean): Promise<string[]> {
    const aside = `${directory}.replaced-${rfc3339(this.deps.clock.nowMs()).replaceAll(/[-:]/g, '')}`;
    const isTaken = replaces && (await hasFiles(directory));
    if (isTaken) await renameForGood(directory, aside);
    // This fails if the directory has got files meanwhile.
    await renameForGood(staging, directory);
    return isTaken ? [`its earlier files are in ${aside}, until you delete them`] : [];
  }

  private async clear(staging: string): Promise<void> {
    await runOrThrow(this.deps.command, 'rm', ['-rf', '--one-file-system', '--', staging], {
      timeoutMs: REMOVE_MS,
      disk: staging,
    });
  }

  private async inTurn<T>(path: string, work: (directory: string) => Promise<T>): Promise<T> {
    const directory = await this.locate(path);
    return this.turns.take(directory, () => work(directory));
  }

  private async resolve(path: string): Promise<string> {
    if (!isAbsolute(path) || path.includes('\0')) throw new Refusal('it is not an absolute path');
    return resolved(path);
  }

  private dataDir(): Promise<string> {
    return resolved(dirname(dirname(this.deps.pool.mount)));
  }

  private async locate(path: string): Promise<string> {
    const [directory, dataDir] = [await this.resolve(path), await this.dataDir()];
    if (directory === '/' || isWithin(dataDir, directory) || isWithin(directory, dataDir))
      throw new Refusal("it overlaps skein's data directory");
    if (KERNEL_PATHS.some((one) => isWithin(directory, one))) throw new Refusal('it belongs to the kernel');
    const found = await stat(directory).catch(fallBackOn(['ENOENT', 'ENOTDIR'], undefined));
    if (found && !found.isDirectory()) throw new Refusal('it is not a directory');
    return directory;
  }
}
