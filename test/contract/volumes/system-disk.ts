/** A small ext4 of a test's own, which stands for the system disk, and pools on it. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, statfsSync, statSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger as log } from '../../../src/base/log.js';
import { FileKeeper } from '../../../src/volumes/pool/file-keeper.js';
import { MachinePool } from '../../../src/volumes/pool/machine-pool.js';
import { systemCommand, type Command } from '../../../src/platform/host/command.js';
import { refusesWrites, unmountBelow } from '../../../src/platform/host/mounts.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';
import { mountSparsePool } from '../../support/sparse-pool.js';

export const MIB = 2 ** 20;
export const ROWS = randomBytes(MIB);
export const able = process.getuid?.() === 0 && existsSync('/sbin/mkfs.btrfs') && existsSync('/dev/loop-control');
export const run = (program: string, ...args: string[]) =>
  execFileSync(program, args, { stdio: 'pipe' }).toString().trim();

export const cleanups: (() => unknown)[] = [];
const keepers: FileKeeper[] = [];
export let directory: string;
export let root: string;

export const file = () => join(root, 'volumes/pool.img');
export const mount = () => join(root, 'volumes/btrfs');
export const at = (name: string) => join(mount(), 'volumes/data', name);
export const owned = () => statSync(file()).blocks * 512;
export const size = () => statfsSync(mount()).blocks * statfsSync(mount()).bsize;
export const freeAt = (path: string) => statfsSync(path).bavail * statfsSync(path).bsize;
export const take = (path: string, bytes: number) => run('fallocate', '--length', String(bytes), path);
export const newPool = (fileBytes = 0, more: { device?: string } = {}, command = systemCommand) =>
  new MachinePool({ command, log }, { root, fileBytes, ...more });
export const reboot = () => run('umount', mount());

export async function disk(megabytes: number, ...options: string[]): Promise<void> {
  const image = join(directory, 'disk.img');
  run('truncate', '--size', `${megabytes}M`, image);
  run('mkfs.ext4', '-q', '-m', '0', '-b', '4096', ...options, image);
  await mkdir(root);
  run('mount', '-o', 'loop', image, root);
}
export function fillDisk(): void {
  spawnSync('fallocate', ['--length', '8G', join(root, 'ballast')]);
  spawnSync('dd', ['if=/dev/zero', `of=${join(root, 'rest')}`, 'bs=4k']);
  assert.ok(freeAt(root) < MIB);
}
export async function emptyDisk(): Promise<void> {
  for (const name of ['ballast', 'rest']) await rm(join(root, name), { force: true });
  run('sync', '-f', root);
}
export async function opened(pool: MachinePool) {
  await pool.btrfs();
  return pool.poolFile ?? assert.fail('the pool has no file');
}
/** Writes files without syncing until one is refused, and checks after a reboot that all others are there. */
export async function assertLosesNoWriteOnFullDisk(): Promise<void> {
  // Most of the room goes without any I/O.
  take(at('bulk'), Math.max(MIB, freeAt(mount()) - 40 * MIB));
  fillDisk();
  let count = 0;
  await assert.rejects(
    async () => {
      for (; count < 250; count++) await writeFile(at(`file${count}`), ROWS);
    },
    { code: 'ENOSPC' },
  );
  assert.ok(count > 0);
  run('sync', '-f', mount());
  assert.equal(await refusesWrites(mount()), false);
  reboot();
  await newPool().btrfs();
  for (let index = 0; index < count; index++) assert.ok(ROWS.equals(await readFile(at(`file${index}`))));
}
export function keeperOf(pool: MachinePool) {
  const [clock, said] = [new ManualClock(), [] as string[]];
  const events = {
    event: (_object: unknown, _type: unknown, reason: string, text: string) => void said.push(`${reason} ${text}`),
  };
  const keeper = new FileKeeper({ clock, log, events, pool }, 'h1');
  void keeper.start();
  keepers.push(keeper);
  const until = (what: string, isSo: () => boolean) =>
    eventually(what, 100_000, async () => {
      await clock.advance(5_000);
      return isSo();
    });
  return { said, until, stop: () => keeper.stop() };
}
/** The agent is killed before its command number `count` that changes something. */
export const killedAt = (count: number): Command => ({
  run: (program, args, options) => {
    if (count >= 0 && /fallocate|resize|device (add|remove)/.test([program, ...args].join(' '))) count--;
    return count < 0 ? Promise.reject(new Error('killed')) : systemCommand.run(program, args, options);
  },
});

/** Its rows lie far beyond the size that the disk can hold. */
export async function sparsePool(megabytes: number, rows = ROWS): Promise<void> {
  await disk(megabytes);
  cleanups.push(await mountSparsePool(root, 2_048 * MIB));
  await newPool().create('data', 1_000 * MIB);
  take(join(mount(), 'gap'), 1_600 * MIB - rows.length);
  await writeFile(at('rows'), rows, { flush: true });
  await rm(join(mount(), 'gap'));
  run('btrfs', 'filesystem', 'sync', mount());
}

export async function poolAndDevice(megabytes = 512): Promise<string> {
  await disk(1_000);
  await newPool().create('data', 20 * MIB);
  await writeFile(at('rows'), ROWS);
  return blankDevice('device', megabytes);
}
export function blankDevice(name: string, megabytes: number): string {
  run('truncate', '--size', `${megabytes}M`, join(directory, `${name}.img`));
  const device = run('losetup', '--find', '--show', join(directory, `${name}.img`));
  cleanups.push(() => run('losetup', '--detach', device));
  return device;
}
export async function assertMoved(device: string): Promise<void> {
  assert.doesNotMatch(run('ls', join(root, 'volumes')), /pool\.img/);
  assert.equal(run('findmnt', '-no', 'SOURCE', mount()), device);
  reboot();
  await newPool(0, { device }).btrfs();
  assert.ok(ROWS.equals(await readFile(at('rows'))));
}

/** Gives each test of the suite a new directory. */
export function useSystemDisk(): void {
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-pool-'));
    root = join(directory, 'disk');
  });
  afterEach(async () => {
    for (const keeper of keepers.splice(0)) await keeper.stop();
    await unmountBelow(directory);
    for (const cleanup of cleanups.splice(0)) await cleanup();
    await rm(directory, { recursive: true, force: true });
  });
}
