/** The requests that change the data or the attributes of one file. Only what has succeeded is recorded. */
import { constants } from 'node:fs';
import { COMMAND, FIELD, MAX_DATA_BYTES, readNumber, writeNumber } from '../log/commands.js';
import { attributesReply, IN, invalidate, MAX_WRITE_BYTES, OP, textAt, type Handler } from './fuse.js';
import type { Inode, Inodes } from './inodes.js';
import type { Recorder } from './recorder.js';
import { AT_FDCWD, call, checked, errno, STATX, statx, SYS } from './syscalls.js';

const { S_IFLNK, S_IFREG } = constants;
const SET = { mode: 1, uid: 2, gid: 4, size: 8, atime: 16, mtime: 32, atimeNow: 128, killPrivileges: 2048 };
const [UTIME_NOW, UTIME_OMIT] = [2 ** 30 - 1, 2 ** 30 - 2];
const [SET_UID, SET_GID, GROUP_EXECUTES] = [0o4000, 0o2000, 0o010];
const [KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE] = [0x01, 0x02, 0x10];
const [SEEK_DATA, SEEK_HOLE] = [3, 4];
const WRITE_KILLS_PRIVILEGES = 4;
const XATTR_KILLS_SET_GID = 1;
/** Offsets are exact up to here. */
const MAX_FILE_BYTES = 2 ** 52;
/** The commands of one request must fit into a frame. */
const MAX_RANGES = 64;
const ZEROS = Buffer.alloc(MAX_WRITE_BYTES);

export class FileChanges {
  constructor(
    private readonly inodes: Inodes,
    private readonly recorder: Recorder,
    private readonly device: number,
  ) {}

  handlers(): Record<number, Handler> {
    return {
      [OP.setattr]: (request, node) => this.setAttributes(request, node),
      [OP.fallocate]: (request, node) => this.allocate(request, node),
      [OP.setxattr]: (request, node) => this.setXattr(request, node),
      [OP.removexattr]: (request, node) => {
        const [number, name] = [this.inodes.isNamed(node) ? SYS.lremovexattr : SYS.removexattr, textAt(request, IN)];
        const error = call(number, this.inodes.pathOf(node), name);
        if (error === 0) this.recorder.change(node, COMMAND.removeXattr, FIELD.xattrName, name);
        return error;
      },
    };
  }

  /** Returns the bytes that were written. */
  write(request: Buffer, node: Inode): number {
    const { inodes, recorder } = this;
    const [fd, offset] = [inodes.fdOf(node, true), readNumber(request, IN + 8)];
    const data = request.subarray(IN + 40, IN + 40 + request.readUInt32LE(IN + 16));
    if (fd < 0 || offset > MAX_FILE_BYTES) return Math.min(fd, 0) || -errno.EFBIG;
    const refusal = request.readUInt32LE(IN + 20) & WRITE_KILLS_PRIVILEGES ? this.dropPrivileges(request, node) : 0;
    const length = refusal || call(SYS.pwrite64, fd, data, data.length, offset);
    // A write that fails on the quota has changed the file's time.
    recorder.touch(node);
    if (length <= 0 || !recorder.isOn) return length;
    // PostgreSQL fills each new WAL file.
    if (length >= 4096 && data.compare(ZEROS, 0, length, 0, length) === 0) recorder.zeros(node, offset, length);
    else
      for (let at = 0; at < length; at += MAX_DATA_BYTES) {
        const part = data.subarray(at, Math.min(length, at + MAX_DATA_BYTES));
        recorder.change(node, COMMAND.write, FIELD.offset, offset + at, FIELD.data, part);
      }
    return length;
  }

  private setAttributes(request: Buffer, node: Inode): number {
    const valid = request.readUInt32LE(IN);
    const idAt = (flag: number, at: number) => (valid & flag ? request.readUInt32LE(at) : -1);
    let error = valid & (SET.uid | SET.gid) ? this.chown(node, idAt(SET.uid, IN + 76), idAt(SET.gid, IN + 80)) : 0;
    if (valid & SET.mode) error ||= this.chmod(node, request.readUInt32LE(IN + 68));
    // That is all that `chown(-1, -1)` does.
    if (valid & SET.killPrivileges || valid === 0) error ||= this.dropPrivileges(request, node);
    if (valid & SET.size) error ||= this.truncate(node, readNumber(request, IN + 16));
    if (valid & (SET.atime | SET.mtime)) error ||= this.setTimes(request, node, valid);
    return error || this.inodes.stat(node) || attributesReply();
  }

  private chown(node: Inode, uid: number, gid: number): number {
    const { inodes, recorder } = this;
    const hadPrivileges = (node.mode & (SET_UID | SET_GID)) !== 0;
    const error = call(SYS.fchownat, AT_FDCWD, inodes.pathOf(node), uid, gid, inodes.flagsOf(node));
    if (error < 0) return error;
    checked('stat of a changed file', inodes.stat(node));
    const owner = [FIELD.uid, statx.readUInt32LE(STATX.uid), FIELD.gid, statx.readUInt32LE(STATX.gid)];
    recorder.change(node, COMMAND.chown, ...owner);
    // Kernels differ in which of these bits they clear.
    if (hadPrivileges) recorder.change(node, COMMAND.chmod, FIELD.mode, node.mode & 0o7777);
    return 0;
  }

  private chmod(node: Inode, mode: number): number {
    if (node.kind === S_IFLNK) return -errno.EOPNOTSUPP;
    const error = call(SYS.fchmodat, AT_FDCWD, this.inodes.pathOf(node), mode & 0o7777);
    if (error < 0) return error;
    node.mode = node.kind | (mode & 0o7777);
    this.recorder.change(node, COMMAND.chmod, FIELD.mode, mode & 0o7777);
    return 0;
  }

  /** btrfs would leave them, because the daemon is root. */
  private dropPrivileges(request: Buffer, node: Inode): number {
    if (!(node.mode & (SET_UID | SET_GID)) || node.kind !== S_IFREG) return 0;
    const isMember = this.inodes.stat(node) === 0 && statx.readUInt32LE(STATX.gid) === request.readUInt32LE(28);
    const bits = node.mode & GROUP_EXECUTES || !isMember ? SET_UID | SET_GID : SET_UID;
    const error = this.chmod(node, node.mode & ~bits);
    invalidate(this.device, node);
    return error;
  }

  private truncate(node: Inode, size: number): number {
    const fd = size > MAX_FILE_BYTES ? -errno.EFBIG : this.inodes.fdOf(node, true);
    const error = fd < 0 ? fd : call(SYS.ftruncate, fd, size);
    if (error === 0) this.recorder.change(node, COMMAND.truncate, FIELD.size, size);
    else this.recorder.touch(node);
    return error;
  }

  private setTimes(request: Buffer, node: Inode, valid: number): number {
    const times = Buffer.allocUnsafe(32);
    for (const index of [0, 1]) {
      request.copy(times, 16 * index, IN + 32 + 8 * index, IN + 40 + 8 * index);
      const given = valid & (SET.atimeNow << index) ? UTIME_NOW : request.readUInt32LE(IN + 56 + 4 * index);
      writeNumber(times, 16 * index + 8, valid & (SET.atime << index) ? given : UTIME_OMIT);
    }
    this.recorder.touch(node);
    return call(SYS.utimensat, AT_FDCWD, this.inodes.pathOf(node), times, this.inodes.flagsOf(node));
  }

  /** The copy gets the zeros and the size, as from `btrfs send`, and no reservation. */
  private allocate(request: Buffer, node: Inode): number {
    const { inodes, recorder } = this;
    const [offset, length] = [readNumber(request, IN + 8), readNumber(request, IN + 16)];
    const [fd, mode] = [inodes.fdOf(node, true), request.readUInt32LE(IN + 24)];
    if (mode & ~(KEEP_SIZE | PUNCH_HOLE | ZERO_RANGE)) return -errno.EOPNOTSUPP;
    if (fd < 0 || offset + length > MAX_FILE_BYTES) return Math.min(fd, 0) || -errno.EFBIG;
    const ranges = mode & (PUNCH_HOLE | ZERO_RANGE) && recorder.isOn ? dataIn(fd, offset, offset + length) : [];
    if (ranges.length > MAX_RANGES) return -errno.EOPNOTSUPP;
    const error = call(SYS.fallocate, fd, mode, offset, length);
    // After a failure the range is undefined, and the next round makes the two sides equal again.
    if (error === 0) for (const [from, to] of ranges) recorder.zeros(node, from, to - from);
    checked('stat of a changed file', inodes.stat(node));
    recorder.change(node, COMMAND.truncate, FIELD.size, readNumber(statx, STATX.size));
    return error;
  }

  private setXattr(request: Buffer, node: Inode): number {
    const { inodes, recorder } = this;
    const name = textAt(request, IN + 16);
    const value = request.subarray(IN + 17 + name.length);
    if (value.length > MAX_DATA_BYTES) return -errno.E2BIG;
    const number = inodes.isNamed(node) ? SYS.lsetxattr : SYS.setxattr;
    const error = call(number, inodes.pathOf(node), name, value, value.length, request.readUInt32LE(IN + 4));
    if (error < 0) return error;
    recorder.change(node, COMMAND.setXattr, FIELD.xattrName, name, FIELD.xattrData, value);
    // An ACL changes the mode.
    checked('stat of a changed file', inodes.stat(node));
    const killsSetGid = request.readUInt32LE(IN + 8) & XATTR_KILLS_SET_GID && node.mode & SET_GID;
    return killsSetGid ? this.chmod(node, node.mode & ~SET_GID) : 0;
  }
}

/** The parts of a range that are no holes. A replay writes zeros over them, which must not fill a sparse file. */
function dataIn(fd: number, start: number, end: number): [from: number, to: number][] {
  const ranges: [number, number][] = [];
  for (let at = start; at < end && ranges.length <= MAX_RANGES;) {
    const from = call(SYS.lseek, fd, at, SEEK_DATA);
    if (from === -errno.ENXIO || checked('a search for data', from) >= end) break;
    at = checked('a search for a hole', call(SYS.lseek, fd, from, SEEK_HOLE));
    ranges.push([from, Math.min(at, end)]);
  }
  return ranges;
}
