/**
 * What the btrfs of a machine's volumes is on, where the data directory has none: a file, or a disk that is there for
 * volumes alone.
 */
import { open, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { Program } from '../../platform/host/programs.js';
import { renameForGood } from '../../base/directories.js';
import { errorText, type Logger } from '../../base/log.js';
import { exists, fallBackOn, ifMissing } from '../../base/expected-errors.js';
import { deviceSource, mountArguments, parseMountOptions } from '../mount-arguments.js';
import { FileBlocks, spaceAt } from './file-blocks.js';
import { MARGIN_BYTES, MIN_POOL_BYTES } from './size-plan.js';
import { PoolError } from './volume-pool.js';

export interface PoolDisk {
  readonly command: Command;
  readonly log: Logger;
  /** Where it is to be mounted. */
  readonly mount: string;
}

const TIMEOUT_MS = 120_000;
/** A node in a container has device files for the first 64. */
const FIRST_LOOP = 32;
const LABEL = 'skein';

const runner =
  (command: Command, disk?: string) =>
  async (program: Program, ...args: readonly string[]): Promise<string> =>
    (await runOrThrow(command, program, args, { timeoutMs: TIMEOUT_MS, ...(disk !== undefined && { disk }) })).trim();

const btrfsArguments = (options: string, device: string, target: string) =>
  mountArguments('btrfs', parseMountOptions([options]), deviceSource(device), target);

/** The loop devices that a file is attached to. */
export async function loopsOf(command: Command, file: string): Promise<string[]> {
  const names = await runner(command)('losetup', '--associated', file, '--noheadings', '--output', 'NAME');
  return names.split('\n').filter((name) => name !== '');
}

/** Discards stay off for the next user of a loop device, so pools avoid the devices that others get first. */
async function attach(command: Command, file: string): Promise<string> {
  for (let number = FIRST_LOOP, attempts = 0; attempts < 3; number++) {
    if (await exists(`/sys/block/loop${number}/loop`)) continue;
    if ((await command.run('losetup', [`/dev/loop${number}`, file])).code === 0) return `/dev/loop${number}`;
    attempts++;
  }
  // In a container, a new device does not appear in /dev.
  return runner(command)('losetup', '--find', '--show', file);
}

/** Lends a loop device for the file. It stays for as long as `use` has mounted it, and is released afterwards. */
export async function withLoop(command: Command, file: string, use: (device: string) => Promise<void>): Promise<void> {
  // One file on two loop devices would be two disks with one identity.
  const [present] = await loopsOf(command, file);
  // A device that was unmounted a moment ago is released when it is last closed, so it is held open and checked again.
  const held =
    present === undefined ? undefined : await open(present).catch(fallBackOn(['ENXIO', 'ENOENT'], undefined));
  try {
    const isKept = present !== undefined && held !== undefined && (await loopsOf(command, file)).includes(present);
    await lend(command, isKept ? present : await attach(command, file), use);
  } finally {
    await held?.close();
  }
}

async function lend(command: Command, device: string, use: (device: string) => Promise<void>): Promise<void> {
  try {
    await use(device);
    // What btrfs keeps in memory need not be there a second time. Not every disk below can do that.
    await command.run('losetup', ['--direct-io=on', device]);
  } finally {
    await command.run('losetup', ['--detach', device]);
  }
}

/** The file systems, partition tables and the like that a disk or file holds. */
export async function signaturesOf(command: Command, path: string): Promise<{ type: string; uuid: string }[]> {
  const lines = (await runner(command)('wipefs', '--noheadings', '--output', 'TYPE,UUID', path)).split('\n');
  const rows = lines.filter((line) => line !== '').map((line) => line.trim().split(/\s+/));
  return rows.map(([type = '', uuid = '']) => ({ type, uuid }));
}

/** Mounts the file. If it is missing, it is first created with the length given by `bytes`. */
export async function mountFile(disk: PoolDisk, file: string, bytes: () => Promise<number>) {
  const { command, mount } = disk;
  try {
    if (!(await exists(file))) await createFile(disk, file, await bytes());
    await withLoop(command, file, async (device) => {
      // A discard would punch a hole into the file.
      await runner(command, file)('mount', ...btrfsArguments('noatime,nodiscard', device, mount));
    });
    await reserveMetadata(command, mount);
  } catch (error) {
    if (error instanceof PoolError) throw error;
    throw new PoolError('ERR_POOL', `cannot mount ${file}: ${errorText(error)}`, { cause: error });
  }
}

/** The btrfs begins at its smallest size, on blocks that the file owns. */
async function createFile({ command, log }: PoolDisk, file: string, length: number): Promise<void> {
  const making = `${file}.making`;
  const blocks = new FileBlocks(command, making);
  try {
    await writeFile(making, '', { mode: 0o600 });
    await truncate(making, length);
    const canAllocate = await blocks.canAllocate();
    if (canAllocate && (await spaceAt(making)).freeBytes < MIN_POOL_BYTES + MARGIN_BYTES) throw noRoom();
    // Two copies of each record would be in one file of one disk, and cost every fsync twice.
    const options = ['--quiet', '--force', '--metadata', 'single', '--label', LABEL, ...(await blockSizes())];
    await runner(command)(
      'mkfs.btrfs',
      ...options,
      '--byte-count',
      String(canAllocate ? MIN_POOL_BYTES : length),
      making,
    );
    if (canAllocate && !(await blocks.allocate(0, MIN_POOL_BYTES, 0))) throw noRoom();
    await renameForGood(making, file);
  } catch (error) {
    await rm(making, { force: true });
    throw (error as NodeJS.ErrnoException).code === 'ENOSPC' ? noRoom() : error;
  }
  log.info('created the volume pool file', { file });
}

const noRoom = () => new PoolError('ERR_POOL_FULL', 'the disk has no room for a volume pool');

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
    const content = await signaturesOf(command, device);
    const other = content.find(({ type }) => type !== 'btrfs');
    if (other !== undefined) throw refuse(`it holds ${other.type}, which is left alone`);
    if (content.length === 0) {
      await run('mkfs.btrfs', '--quiet', '--label', LABEL, ...(await blockSizes()), device);
      log.info('created a file system for volumes', { device });
    }
    await run('mount', ...btrfsArguments('noatime', device, mount));
  } catch (error) {
    throw error instanceof PoolError ? error : refuse(errorText(error), error);
  }
}

/**
 * btrfs-progs before 6.7 take the page size for sectors, and a kernel with smaller pages cannot mount the result. Each
 * commit rewrites whole tree nodes, so half the usual size saves a third of what a snapshot writes. Nodes of 4 KiB
 * could not hold the longest symbolic links, which backups and copies from other pools may have.
 */
async function blockSizes(): Promise<string[]> {
  const sizes = await readFile('/sys/fs/btrfs/features/supported_sectorsizes', 'latin1').catch(ifMissing(''));
  return sizes.split(/\s/).includes('4096') ? ['--sectorsize', '4096', '--nodesize', '8192'] : [];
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
  await command.run('btrfs', ['balance', 'start', '-musage=1..100', mount], { timeoutMs: TIMEOUT_MS, disk: mount });
}
