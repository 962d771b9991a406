/**
 * Directories of the machine that pods mount as `hostPath`, as the source and the target of an archive. A load erases
 * nothing: the files are unpacked beside the directory, which is then renamed and stays there.
 */
import { mkdir, opendir, realpath, stat, statfs } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { isWithin } from '../../../api/backups/host-paths.js';
import { rfc3339, type Clock } from '../../../base/clock.js';
import { makeDirectories, renameForGood } from '../../../base/directories.js';
import { fallBackOn } from '../../../base/expected-errors.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { mountsBelow } from '../../../platform/host/mounts.js';
import type { Bytes } from '../../../platform/host/piped-command.js';
import type { MachinePool } from '../pool/machine-pool.js';
import { writeBack } from '../write-back.js';
import { Refusal } from './archive-error.js';
import { STAGING } from './unpack-plan.js';
import { SPARED_BY_LOAD, type VolumeFiller } from './volume-filler.js';

export interface HostDirectoriesDeps {
  readonly clock: Clock;
  readonly command: Command;
  readonly pool: Pick<MachinePool, 'mount'>;
}

const REMOVE_MS = 3_600_000;
const KERNEL_PATHS = ['/dev', '/proc', '/sys'];

/** Follows the symbolic links in the part of the path that exists. */
async function resolved(path: string): Promise<string> {
  const real = await realpath(path).catch(fallBackOn(['ENOENT', 'ENOTDIR'], undefined));
  return real ?? join(await resolved(dirname(path)), basename(path));
}

async function hasFiles(directory: string): Promise<boolean> {
  for await (const _ of await opendir(directory)) return true;
  return false;
}

export class HostDirectories {
  private readonly turns = new KeyedMutex();

  constructor(
    private readonly deps: HostDirectoriesDeps,
    private readonly filler: Pick<VolumeFiller, 'unpackInto'>,
  ) {}

  /** Returns the directory to read. Throws {@link Refusal}. */
  async source(path: string): Promise<string> {
    const { directory, exists } = await this.locate(path);
    if (!exists) throw new Refusal('it does not exist');
    return directory;
  }

  /** Resolves with sentences for the user. Throws {@link Refusal} if nothing was changed, and no retry would help. */
  async load(path: string, replaces: boolean, archiveBytes: number, archive: Bytes): Promise<string[]> {
    return this.turns.take('', async () => {
      const { clock, command } = this.deps;
      const { directory, exists } = await this.locate(path);
      const isTaken = async () => exists && (await hasFiles(directory));
      if (!replaces && (await isTaken())) throw new Refusal('it has files');
      if (exists && (await mountsBelow(directory)).length > 0)
        throw new Refusal('a file system is mounted at or below it, so it cannot be renamed');
      await makeDirectories(dirname(directory), 0o755);
      const staging = join(dirname(directory), `${STAGING}-${basename(directory)}`);
      const clear = () =>
        runOrThrow(command, 'rm', ['-rf', '--one-file-system', '--', staging], { timeoutMs: REMOVE_MS });
      await clear();
      const { bavail, blocks, bsize } = await statfs(dirname(directory));
      if (archiveBytes > bavail * bsize - Math.min(blocks * bsize * SPARED_BY_LOAD[0], SPARED_BY_LOAD[1]))
        throw new Refusal('its disk has no room for the files');
      try {
        await mkdir(staging, 0o700);
        const omitted = await this.filler.unpackInto(staging, archive);
        await writeBack(command, staging);
        const notes = omitted > 0 ? [`${omitted} devices, owners or attributes could not be restored`] : [];
        if (replaces && (await isTaken())) {
          const aside = `${directory}.replaced-${rfc3339(clock.nowMs()).replaceAll(/[-:]/g, '')}`;
          await renameForGood(directory, aside);
          notes.push(`its earlier files are in ${aside}, until you delete them`);
        }
        // This fails if the directory has got files meanwhile.
        await renameForGood(staging, directory);
        return notes;
      } finally {
        await clear();
      }
    });
  }

  private async locate(path: string): Promise<{ directory: string; exists: boolean }> {
    if (!isAbsolute(path) || path.includes('\0')) throw new Refusal('it is not an absolute path');
    const directory = await resolved(path);
    const dataDir = await resolved(dirname(dirname(this.deps.pool.mount)));
    if (directory === '/' || isWithin(dataDir, directory) || isWithin(directory, dataDir))
      throw new Refusal("it overlaps skein's data directory");
    if (KERNEL_PATHS.some((one) => isWithin(directory, one))) throw new Refusal('it belongs to the kernel');
    const found = await stat(directory).catch(fallBackOn(['ENOENT', 'ENOTDIR'], undefined));
    if (found && !found.isDirectory()) throw new Refusal('it is not a directory');
    return { directory, exists: found !== undefined };
  }
}
