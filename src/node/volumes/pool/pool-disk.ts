/**
 * What the btrfs of a machine's volumes is on, where the data directory has none: a file, or a disk that is there for
 * volumes alone.
 */
import { open, readFile, stat } from 'node:fs/promises';
import { runOrThrow, type Command } from '../../../platform/host/command.js';
import { renameForGood } from '../../../base/directories.js';
import { errorText, type Logger } from '../../../base/log.js';
import { exists, ifMissing } from '../../../base/expected-errors.js';
import { deviceSource, mountArguments, parseMountOptions } from '../mount-arguments.js';
import { PoolError } from './volume-pool.js';

export interface PoolDisk {
  readonly command: Command;
  readonly log: Logger;
  /** Where it is to be mounted. */
  readonly mount: string;
}

const TIMEOUT_MS = 120_000;
const LABEL = 'skein';

const runner =
  (command: Command) =>
  async (program: string, ...args: readonly string[]): Promise<string> =>
    (await runOrThrow(command, program, args, { timeoutMs: TIMEOUT_MS })).trim();

const btrfsArguments = (options: string, device: string, target: string) =>
  mountArguments('btrfs', parseMountOptions([options]), deviceSource(device), target);

/** Mounts the file. If it is missing, it is first created with the size given by `bytes`. */
export async function mountFile({ command, log, mount }: PoolDisk, file: string, bytes: () => Promise<number>) {
  const run = runner(command);
  try {
    if (!(await exists(file))) {
      const size = await bytes();
      const making = `${file}.making`;
      const handle = await open(making, 'w', 0o600);
      await handle.truncate(size);
      await handle.close();
      // Two copies of each record would be in one file of one disk, and cost every fsync twice.
      await run(
        'mkfs.btrfs',
        '--quiet',
        '--force',
        '--metadata',
        'single',
        '--label',
        LABEL,
        ...(await sectorSize()),
        making,
      );
      await renameForGood(making, file);
      log.info('created the volume pool file', { file, megabytes: Math.floor(size / 2 ** 20) });
    }
    // One file on two loop devices would be two disks with one identity.
    const present = await run('losetup', '--associated', file, '--noheadings', '--output', 'NAME');
    const device = present.split('\n')[0] || (await run('losetup', '--find', '--show', file));
    try {
      // Gaps that are given back at once must be allocated again by the next write, which costs every fsync a quarter
      // more. The pool trims.
      await run('mount', ...btrfsArguments('noatime,nodiscard', device, mount));
      // What btrfs keeps in memory need not be there a second time. Not every disk below can do that.
      await command.run('losetup', ['--direct-io=on', device]);
    } finally {
      // The loop device stays while it is mounted, and is released automatically afterwards.
      await command.run('losetup', ['--detach', device]);
    }
    await reserveMetadata(command, mount);
  } catch (error) {
    if (error instanceof PoolError) throw error;
    throw new PoolError('ERR_POOL', `cannot mount ${file}: ${errorText(error)}`, { cause: error });
  }
}

/** An empty disk gets a file system; one with a btrfs is used as it is, and one with anything else never. */
export async function mountDevice({ command, log, mount }: PoolDisk, device: string): Promise<void> {
  const run = runner(command);
  const refuse = (why: string, cause?: unknown) =>
    new PoolError('ERR_POOL', `no volumes on ${device}: ${why}`, { cause });
  const found = await stat(device).catch((error: unknown) => {
    throw refuse(errorText(error), error);
  });
  if (!found.isBlockDevice()) throw refuse('it is not a disk or partition');
  try {
    const content = new Set((await run('wipefs', '--noheadings', '--output', 'TYPE', device)).split(/\s+/));
    content.delete('');
    const [other] = [...content].filter((type) => type !== 'btrfs');
    if (other !== undefined) throw refuse(`it holds ${other}, which is left alone`);
    if (content.size === 0) {
      await run('mkfs.btrfs', '--quiet', '--label', LABEL, ...(await sectorSize()), device);
      log.info('created a file system for volumes', { device });
    }
    await run('mount', ...btrfsArguments('noatime', device, mount));
  } catch (error) {
    throw error instanceof PoolError ? error : refuse(errorText(error), error);
  }
}

/** btrfs-progs before 6.7 take the page size, and a kernel with smaller pages cannot mount the result. */
async function sectorSize(): Promise<string[]> {
  const sizes = await readFile('/sys/fs/btrfs/features/supported_sectorsizes', 'latin1').catch(ifMissing(''));
  return sizes.split(/\s/).includes('4096') ? ['--sectorsize', '4096'] : [];
}

/**
 * mkfs.btrfs gives metadata 8 MiB, most of which the kernel holds back. Once data had claimed all other chunks, no file
 * could be created although a tenth of the pool was free. A balance replaces that chunk with one of the usual size.
 * It fails in a pool that is full already, which is no worse off then.
 */
async function reserveMetadata(command: Command, mount: string): Promise<void> {
  const { stdout } = await command.run('btrfs', ['filesystem', 'df', '--raw', mount]);
  if (!stdout.includes(`Metadata, single: total=${8 * 2 ** 20},`)) return;
  // The filter leaves out the system chunk, which is all but empty.
  await command.run('btrfs', ['balance', 'start', '-musage=1..100', mount], { timeoutMs: TIMEOUT_MS });
}
