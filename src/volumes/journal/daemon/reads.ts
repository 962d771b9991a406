/** The requests that change nothing. They never wait for the log. */
import { constants, read } from 'node:fs';
import { readNumber, writeNumber } from '../log/commands.js';
import {
  attributesReply,
  entryReply,
  IN,
  numberReply,
  OP,
  out,
  OUT,
  reply,
  textAt,
  uniqueOf,
  type Handler,
} from './fuse.js';
import type { Inodes } from './inodes.js';
import { AT_FDCWD, call, errno, statfs, SYS } from './syscalls.js';

/** btrfs ends a directory with an offset that no number holds exactly. */
const LAST_OFFSET = 2 ** 52;
const DIRECTORY_BYTES = 4096;
const NAME_AT = 19;

/** Converts `linux_dirent64` to `fuse_dirent`. The kernel asks again from the last entry that fitted. */
function readDirectory(request: Buffer): number {
  const [fd, most] = [readNumber(request, IN), Math.min(request.readUInt32LE(IN + 16), DIRECTORY_BYTES)];
  const entries = Buffer.allocUnsafe(DIRECTORY_BYTES);
  const moved = call(SYS.lseek, fd, readNumber(request, IN + 8), 0);
  const length = moved < 0 ? moved : call(SYS.getdents64, fd, entries, entries.length);
  let to = OUT;
  for (let at = 0; at < length; at += entries.readUInt16LE(at + 16)) {
    const name = entries.subarray(at + NAME_AT, entries.indexOf(0, at + NAME_AT));
    const size = (24 + name.length + 7) & ~7;
    if (to - OUT + size > most) break;
    entries.copy(out.fill(0, to, to + size), to, at, at + 8);
    writeNumber(out, to + 8, Math.min(readNumber(entries, at + 8), LAST_OFFSET));
    out.writeUInt32LE(name.length, to + 16);
    out.writeUInt32LE(entries.readUInt8(at + 18), to + 20);
    name.copy(out, to + 24);
    to += size;
  }
  return length < 0 ? length : to - OUT;
}

export function readHandlers(inodes: Inodes, device: number): Record<number, Handler> {
  const result = out.subarray(OUT);
  const sizeOf = (request: Buffer) => Math.min(request.readUInt32LE(IN), result.length);
  /** A request without room asks for the size. */
  const sized = (request: Buffer, length: number) => (length < 0 || sizeOf(request) > 0 ? length : numberReply(length));
  return {
    [OP.lookup](request, parent) {
      const node = inodes.find(parent, textAt(request, IN));
      if (typeof node !== 'number') return entryReply(node);
      return node === -errno.ENOENT ? entryReply(undefined) : node;
    },
    [OP.getattr]: (_, node) => inodes.stat(node) || attributesReply(),
    [OP.readlink]: (_, node) =>
      inodes.isNamed(node)
        ? call(SYS.readlinkat, AT_FDCWD, inodes.pathOf(node), result, 4095)
        : call(SYS.readlinkat, node.held, '', result, 4095),
    [OP.read](request, node) {
      const [fd, unique, offset] = [inodes.fdOf(node), uniqueOf(request), readNumber(request, IN + 8)];
      if (fd < 0 || offset > LAST_OFFSET) return Math.min(fd, 0);
      const message = Buffer.allocUnsafe(OUT + request.readUInt32LE(IN + 16));
      node.busy++;
      read(fd, message, OUT, message.length - OUT, offset, (error, length) => {
        node.busy--;
        reply(device, unique, error ? (error.errno ?? -errno.EIO) : length, message);
      });
      return undefined;
    },
    [OP.statfs]() {
      const error = call(SYS.fstatfs, inodes.rootFd, statfs);
      statfs.copy(out.fill(0, OUT, OUT + 80), OUT, 16, 56);
      const blockBytes = statfs.readUInt32LE(8);
      [blockBytes, 255, blockBytes].forEach((word, index) => out.writeUInt32LE(word, OUT + 40 + 4 * index));
      return error || 80;
    },
    [OP.getxattr](request, node) {
      const [number, name] = [inodes.isNamed(node) ? SYS.lgetxattr : SYS.getxattr, textAt(request, IN + 8)];
      return sized(request, call(number, inodes.pathOf(node), name, result, sizeOf(request)));
    },
    [OP.listxattr](request, node) {
      const number = inodes.isNamed(node) ? SYS.llistxattr : SYS.listxattr;
      return sized(request, call(number, inodes.pathOf(node), result, sizeOf(request)));
    },
    [OP.opendir](_, node) {
      const fd = call(SYS.openat, AT_FDCWD, inodes.pathOf(node), constants.O_DIRECTORY);
      if (fd < 0) return fd;
      writeNumber(out.fill(0, OUT, OUT + 16), OUT, fd);
      return 16;
    },
    [OP.readdir]: readDirectory,
    [OP.releasedir]: (request) => call(SYS.close, readNumber(request, IN)),
    [OP.lseek](request, node) {
      const fd = inodes.fdOf(node);
      const found = fd < 0 ? fd : call(SYS.lseek, fd, readNumber(request, IN + 8), request.readUInt32LE(IN + 16));
      return found < 0 ? found : numberReply(found);
    },
    // Reflinks, `chattr` and subvolumes would change the volume in ways that no command of the log describes.
    [OP.ioctl]: () => -errno.ENOTTY,
  };
}
