/** Pool files on loop devices that pass discards on. Each function returns what removes its device after the unmount. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { eventually } from './eventually.js';

const LOOP_CTL_ADD = 0x4c80;
const LOOP_CTL_REMOVE = 0x4c81;
const CONTROL = "import fcntl, os, sys; fcntl.ioctl(os.open('/dev/loop-control', os.O_RDWR), *map(int, sys.argv[1:]))";

/** What can keep a loop device: a mount in any namespace, or a process that waits in the kernel. */
function holdersOf(dataDir: string): string {
  const script =
    'losetup -l | grep -F "$0"; grep -sF "$0" /proc/[0-9]*/mountinfo; ps -eo stat,pid,wchan:32,args | grep ^D';
  return spawnSync('sh', ['-c', script, dataDir], { encoding: 'utf8' }).stdout;
}

/** A device that a pool has used before has discards turned off for good, so this makes a new one. */
export function mountOnNewLoop(dataDir: string): () => Promise<void> {
  let number = 2_000 + (process.pid % 100_000);
  while (existsSync(`/sys/block/loop${number}`)) number++;
  const device = `/dev/loop${number}`;
  execFileSync('python3', ['-c', CONTROL, String(LOOP_CTL_ADD), String(number)]);
  // The kernel adds no nodes to the /dev of a system container.
  const needsNode = !existsSync(device);
  const majorAndMinor = readFileSync(`/sys/block/loop${number}/dev`, 'utf8').trim().split(':');
  if (needsNode) execFileSync('mknod', ['-m', '600', device, 'b', ...majorAndMinor]);
  execFileSync('losetup', [device, join(dataDir, 'volumes/pool.img')]);
  execFileSync('mount', ['-o', 'noatime,nodiscard', device, join(dataDir, 'volumes/btrfs')]);
  execFileSync('losetup', ['--detach', device]);
  return async () => {
    // The device stays if another process has been given it meanwhile.
    await eventually(`${device} is released`, 20_000, () => !execFileSync('losetup', ['-l']).includes(dataDir), {
      describe: () => holdersOf(dataDir),
    });
    spawnSync('python3', ['-c', CONTROL, String(LOOP_CTL_REMOVE), String(number)]);
    if (needsNode) rmSync(device);
  };
}

/** A pool as releases before ADR 72 made it: a btrfs that fills the whole length of a sparse file. */
export async function mountSparsePool(dataDir: string, bytes: number): Promise<() => Promise<void>> {
  const [file, mount] = [join(dataDir, 'volumes/pool.img'), join(dataDir, 'volumes/btrfs')];
  await mkdir(mount, { recursive: true });
  execFileSync('truncate', ['--size', String(bytes), file]);
  execFileSync('mkfs.btrfs', ['--quiet', '--metadata', 'single', '--label', 'skein', file]);
  const remove = mountOnNewLoop(dataDir);
  execFileSync('btrfs', ['balance', 'start', '-musage=1..100', mount], { stdio: 'ignore' });
  return remove;
}
