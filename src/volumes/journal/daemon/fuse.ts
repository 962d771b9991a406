/** The messages of /dev/fuse, as `linux/fuse.h` defines them for version 7.36. Offsets include the headers. */
import { readNumber, writeNumber } from '../log/commands.js';
import type { Inode } from './inodes.js';
import { call, statMode, statRdev, STATX, statx, SYS } from './syscalls.js';

export const OP = {
  lookup: 1,
  forget: 2,
  getattr: 3,
  setattr: 4,
  readlink: 5,
  symlink: 6,
  mknod: 8,
  mkdir: 9,
  unlink: 10,
  rmdir: 11,
  rename: 12,
  link: 13,
  read: 15,
  write: 16,
  statfs: 17,
  fsync: 20,
  setxattr: 21,
  getxattr: 22,
  listxattr: 23,
  removexattr: 24,
  init: 26,
  opendir: 27,
  readdir: 28,
  releasedir: 29,
  fsyncdir: 30,
  interrupt: 36,
  ioctl: 39,
  batchForget: 42,
  fallocate: 43,
  rename2: 45,
  lseek: 46,
} as const;

export const MAX_WRITE_BYTES = 128 * 1024;
export const MAX_MESSAGE_BYTES = MAX_WRITE_BYTES + 8192;
/** Where the arguments of a request, and of a reply, begin. */
export const IN = 40;
export const OUT = 16;
/** Nothing changes beside the mount, so the kernel's caches stay right. */
const VALID_SECONDS = 86_400;
const NOTIFY_INVAL_INODE = 2;

/** The length of the reply in {@link out}, or a negated error number. Undefined: no reply, or a later one. */
export type Outcome = number | undefined;
export type Handler = (request: Buffer, node: Inode) => Outcome;

export const opcodeOf = (request: Buffer): number => request.readUInt32LE(4);
export const uniqueOf = (request: Buffer): bigint => request.readBigUInt64LE(8);
export const threadOf = (request: Buffer): number => request.readUInt32LE(32);
export const nodeIdOf = (request: Buffer): number => readNumber(request, 16);

/** The text that begins at `at`, with one character for each byte. */
export const textAt = (request: Buffer, at: number): string => request.toString('latin1', at, request.indexOf(0, at));

/** The reply that is being made. */
export const out = Buffer.alloc(MAX_MESSAGE_BYTES);

export function reply(device: number, unique: bigint, result: number, message = out): void {
  const length = OUT + Math.max(result, 0);
  message.writeUInt32LE(length, 0);
  message.writeInt32LE(Math.min(result, 0), 4);
  message.writeBigUInt64LE(unique, 8);
  // It fails only if the request or the mount has gone.
  call(SYS.write, device, message, length);
}

/** Has the kernel ask for the attributes again. It leaves the cached data alone, so it waits for no lock. */
export function invalidate(device: number, { id }: Inode): void {
  const message = Buffer.alloc(OUT + 24);
  message.writeUInt32LE(message.length, 0);
  message.writeUInt32LE(NOTIFY_INVAL_INODE, 4);
  writeNumber(message, OUT, id);
  message.writeBigInt64LE(-1n, OUT + 8);
  call(SYS.write, device, message, message.length);
}

export function numberReply(value: number): number {
  writeNumber(out, OUT, value);
  return 8;
}

function copyWords(to: number, from: number, words: number): void {
  for (let at = 0; at < 4 * words; at += 4) out.writeUInt32LE(statx.readUInt32LE(from + at), to + at);
}

/** A `fuse_attr` from `statx`. */
function writeAttributes(at: number): void {
  copyWords(at, STATX.ino, 6);
  [STATX.atime, STATX.mtime, STATX.ctime].forEach((time, index) => {
    copyWords(at + 24 + 8 * index, time, 2);
    copyWords(at + 48 + 4 * index, time + 8, 1);
  });
  out.writeUInt32LE(statMode(), at + 60);
  copyWords(at + 64, STATX.nlink, 3);
  out.writeUInt32LE(statRdev(), at + 76);
  writeNumber(out, at + 80, 4096);
}

/** The reply to a request for attributes, from `statx`. */
export function attributesReply(): number {
  writeNumber(out, OUT, VALID_SECONDS);
  writeNumber(out, OUT + 8, 0);
  writeAttributes(OUT + 16);
  return 104;
}

/** Gives the kernel a reference to the file in `statx`. Without one, it remembers that the name does not exist. */
export function entryReply(node: Inode | undefined): number {
  out.fill(0, OUT, OUT + 128);
  writeNumber(out, OUT + 16, VALID_SECONDS);
  if (!node) return 128;
  node.lookups++;
  writeNumber(out, OUT, node.id);
  writeNumber(out, OUT + 24, VALID_SECONDS);
  writeAttributes(OUT + 40);
  return 128;
}

/**
 * Neither the writeback cache, which would delay ENOSPC, nor passthrough, which would hide writes. The kernel itself
 * handles locks, and the opening of files.
 */
const FEATURES = {
  asyncRead: 0,
  bigWrites: 5,
  dontMask: 6,
  asyncDirectIo: 15,
  noOpen: 17,
  parallelDirectories: 18,
  posixAcl: 20,
  cacheSymlinks: 23,
  killPrivileges: 28,
  extendedSetxattr: 29,
};

export function initReply(request: Buffer): number {
  const features = Object.values(FEATURES).reduce((all, bit) => all | (1 << bit), 0);
  const [background, congestion] = [64, 48];
  const readAhead = request.readUInt32LE(IN + 8);
  const words = [7, 36, readAhead, features & request.readUInt32LE(IN + 12), background | (congestion << 16)];
  out.fill(0, OUT, OUT + 64);
  [...words, MAX_WRITE_BYTES, 1].forEach((word, index) => out.writeUInt32LE(word, OUT + 4 * index));
  return 64;
}

/** Before Linux 5.13 this request is shorter. */
export const hasExtendedSetxattr = (init: Buffer): boolean =>
  (init.readUInt32LE(IN + 12) & (1 << FEATURES.extendedSetxattr)) !== 0;
