/** System calls that Node.js lacks, or makes too slowly: the interface of native/src/syscalls.c. */
import { constants } from 'node:os';
import { getSystemErrorName } from 'node:util';
import { nativeAddonPath } from '../../../platform/host/native.js';
import { readNumber } from '../log/commands.js';

type Name =
  | ('read' | 'write' | 'openat' | 'close' | 'lseek' | 'ioctl' | 'pwrite64' | 'ftruncate' | 'fallocate')
  | ('mkdirat' | 'mknodat' | 'symlinkat' | 'linkat' | 'unlinkat' | 'renameat2' | 'readlinkat' | 'getdents64')
  | ('fchmodat' | 'fchownat' | 'utimensat' | 'statx' | 'fstatfs' | 'umask' | 'setfsuid' | 'setfsgid' | 'prctl')
  | `${'l' | ''}${'set' | 'get' | 'list' | 'remove'}xattr`
  | ('mount' | 'open_tree' | 'mount_setattr' | 'fchdir' | 'dup3');

interface Addon extends Readonly<Record<Name, number>> {
  /** Strings are passed as Latin-1. A negative result is the negated error number. */
  readonly call: (number: number, ...values: (number | string | Uint8Array)[]) => number;
  readonly addressOf: (buffer: Uint8Array) => bigint;
  /** syncfs(2) in another thread, with a result like that of `call`. */
  readonly syncFileSystem: (fd: number) => Promise<number>;
  readonly whenReadable: (fd: number, read: () => void) => number;
}

const addon = { exports: {} };
process.dlopen(addon, nativeAddonPath('syscalls', process.arch) ?? `no addon for ${process.arch}`);

/** The numbers of the calls on this CPU. */
export const SYS = addon.exports as Addon;
export const { call, addressOf, syncFileSystem, whenReadable } = SYS;
export const { errno } = constants;

export const AT_FDCWD = -100;
export const AT_SYMLINK_NOFOLLOW = 0x100;
export const AT_EMPTY_PATH = 0x1000;
export const O_PATH = 0o10000000;

export function checked(what: string, result: number): number {
  if (result < 0) throw new Error(`${what} has failed with ${getSystemErrorName(result)}`);
  return result;
}

/** A `struct statx`. Each call overwrites it. */
export const statx = Buffer.alloc(256);
export const STATX = { nlink: 16, uid: 20, gid: 24, mode: 28, ino: 32, size: 40, atime: 64, ctime: 96, mtime: 112 };
const STATX_BASIC_STATS = 0x7ff;

export const stat = (path: string, flags = AT_SYMLINK_NOFOLLOW): number =>
  call(SYS.statx, AT_FDCWD, path, flags, STATX_BASIC_STATS, statx);

export const statMode = (): number => statx.readUInt16LE(STATX.mode);
export const statIno = (): number => readNumber(statx, STATX.ino);
/** Each subvolume has its own. */
export const statDevice = (): number => readNumber(statx, 136);

/** The device that a special file stands for, as FUSE and btrfs encode it. */
export function statRdev(): number {
  const [major, minor] = [statx.readUInt32LE(128), statx.readUInt32LE(132)];
  return ((minor & 0xff) | (major << 8) | ((minor & ~0xff) << 12)) >>> 0;
}

/** A `struct statfs`. */
export const statfs = Buffer.alloc(120);

/** Whether the whole file system refuses writes, as btrfs does after an error. */
export const isReadOnly = (fd: number): boolean =>
  call(SYS.fstatfs, fd, statfs) < 0 || (statfs.readUInt32LE(80) & 1) !== 0;
