/** Devices of this machine as containers are given them. */
import type { Stats } from 'node:fs';
import { lstat, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Device } from './specification.js';

/** The entries of `/dev` that every container has its own of. */
const OWN = new Set(['pts', 'shm', 'fd', 'mqueue', '.lxc', '.lxd-mounts', '.udev', 'console', '.skein']);

/** The numbers of a device (makedev(3)). */
const majorOf = (device: number): number =>
  (Math.floor(device / 256) & 0xfff) | (Math.floor(device / 2 ** 32) & ~0xfff);
const minorOf = (device: number): number => (device & 0xff) | (Math.floor(device / 2 ** 12) & 0xfff00);

/**
 * The device at `hostPath`, or all devices below it. Only `hostPath` itself may be a symbolic link: those inside a
 * directory, such as `/dev/stdin`, lead to whatever the agent has open.
 */
export const devicesAt = (hostPath: string, path: string, readOnly = false): Promise<Device[]> =>
  walk(hostPath, path, readOnly, stat);

async function walk(
  hostPath: string,
  path: string,
  readOnly: boolean,
  inspect: (path: string) => Promise<Stats>,
): Promise<Device[]> {
  const found = await inspect(hostPath).catch(() => undefined);
  if (!found) return [];
  if (found.isDirectory()) {
    const names = (await readdir(hostPath)).filter((name) => hostPath !== '/dev' || !OWN.has(name));
    return (
      await Promise.all(names.map((name) => walk(join(hostPath, name), join(path, name), readOnly, lstat)))
    ).flat();
  }
  if (!found.isCharacterDevice() && !found.isBlockDevice()) return [];
  const { mode, uid, gid, rdev } = found;
  const type = found.isBlockDevice() ? 'b' : 'c';
  const numbers = { major: majorOf(rdev), minor: minorOf(rdev) };
  return [{ path, type, ...numbers, fileMode: mode & 0o7777, uid, gid, ...(readOnly ? { readOnly } : {}) }];
}
