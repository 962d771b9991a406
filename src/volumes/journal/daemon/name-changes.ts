/**
 * The requests that create, remove and rename files. The kernel has checked the caller's rights. Only what has
 * succeeded is recorded.
 */
import { constants } from 'node:fs';
import type { Random } from '../../../base/random.js';
import { COMMAND, FIELD, readNumber } from '../log/commands.js';
import { entryReply, IN, OP, textAt, type Handler } from './fuse.js';
import { MAX_PATH_BYTES, type Inode, type Inodes } from './inodes.js';
import type { Recorder } from './recorder.js';
import { AT_FDCWD, call, checked, errno, statRdev, STATX, statx, SYS } from './syscalls.js';

const { S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG, S_IFSOCK } = constants;
const [RENAME_NOREPLACE, RENAME_EXCHANGE] = [1, 2];
const AT_REMOVEDIR = 0x200;

const CREATORS = new Map<number, number>([
  [S_IFREG, COMMAND.mkfile],
  [S_IFDIR, COMMAND.mkdir],
  [S_IFIFO, COMMAND.mkfifo],
  [S_IFSOCK, COMMAND.mksock],
  [S_IFLNK, COMMAND.symlink],
]);

export class NameChanges {
  private umask = -1;

  constructor(
    private readonly inodes: Inodes,
    private readonly recorder: Recorder,
    private readonly random: Random,
  ) {}

  handlers(): Record<number, Handler> {
    const word = (request: Buffer, index: number) => request.readUInt32LE(IN + 4 * index);
    return {
      [OP.mknod]: (request, parent) =>
        this.create(request, parent, textAt(request, IN + 16), word(request, 2), (path) =>
          call(SYS.mknodat, AT_FDCWD, path, word(request, 0), word(request, 1)),
        ),
      [OP.mkdir]: (request, parent) =>
        this.create(request, parent, textAt(request, IN + 8), word(request, 1), (path) =>
          call(SYS.mkdirat, AT_FDCWD, path, word(request, 0)),
        ),
      [OP.symlink]: (request, parent) => {
        const name = textAt(request, IN);
        const target = textAt(request, IN + name.length + 1);
        return this.create(request, parent, name, 0, (path) => call(SYS.symlinkat, target, AT_FDCWD, path), target);
      },
      [OP.link]: (request, parent) => this.link(readNumber(request, IN), parent, textAt(request, IN + 8)),
      [OP.unlink]: (request, parent) => this.remove(parent, textAt(request, IN), COMMAND.unlink),
      [OP.rmdir]: (request, parent) => this.remove(parent, textAt(request, IN), COMMAND.rmdir),
      [OP.rename]: (request, parent) => this.rename(request, parent, IN + 8, 0),
      [OP.rename2]: (request, parent) => this.rename(request, parent, IN + 16, word(request, 2)),
    };
  }

  /** A file gets its owner as it is created, so no power failure leaves one of root's. */
  private create(request: Buffer, parent: Inode, name: string, umask: number, make: Make, target?: string): number {
    const { inodes, recorder } = this;
    const path = inodes.pathIn(parent, name);
    if (path.length > MAX_PATH_BYTES) return -errno.ENAMETOOLONG;
    if (umask !== this.umask) call(SYS.umask, (this.umask = umask));
    const error = asUser(request.readUInt32LE(24), request.readUInt32LE(28), () => make(path));
    if (error < 0) return error;
    const node = this.created(parent, name);
    const details = target === undefined ? [FIELD.mode, node.mode, FIELD.rdev, statRdev()] : [FIELD.pathLink, target];
    recorder.change(node, CREATORS.get(node.kind) ?? COMMAND.mknod, FIELD.ino, 0, ...details);
    const [uid, gid] = [statx.readUInt32LE(STATX.uid), statx.readUInt32LE(STATX.gid)];
    recorder.change(node, COMMAND.chown, FIELD.uid, uid, FIELD.gid, gid);
    if (target === undefined) recorder.change(node, COMMAND.chmod, FIELD.mode, node.mode & 0o7777);
    return entryReply(node);
  }

  /** A change that cannot be recorded ends the daemon, and so the log. */
  private created(parent: Inode, name: string): Inode {
    const node = this.inodes.find(parent, name);
    if (typeof node === 'number') return checked('stat of a new file', node) as never;
    this.recorder.touch(parent);
    return node;
  }

  private link(id: number, parent: Inode, name: string): number {
    const { inodes } = this;
    const [node, path] = [inodes.get(id), inodes.pathIn(parent, name)];
    if (!node) return -errno.ESTALE;
    const refusal = path.length > MAX_PATH_BYTES ? -errno.ENAMETOOLONG : inodes.prepare(node);
    if (refusal < 0 || node.isUnlinked) return refusal || -errno.ENOENT;
    const source = inodes.pathOf(node);
    const error = call(SYS.linkat, AT_FDCWD, source, AT_FDCWD, path, 0);
    if (error < 0) return error;
    this.recorder.record(COMMAND.link, FIELD.path, path, FIELD.pathLink, source);
    return entryReply(this.created(parent, name));
  }

  /** Prepares the file of this name, if there is one, for losing it. */
  private release(parent: Inode, name: string): number {
    const node = parent.children?.get(name);
    if (this.inodes.pathIn(parent, name).length > MAX_PATH_BYTES) return -errno.ENAMETOOLONG;
    if (!node) return 0;
    this.recorder.recordTimes(node);
    return this.inodes.hold(node);
  }

  private remove(parent: Inode, name: string, command: number): number {
    const path = this.inodes.pathIn(parent, name);
    const flags = command === COMMAND.rmdir ? AT_REMOVEDIR : 0;
    const error = this.release(parent, name) || call(SYS.unlinkat, AT_FDCWD, path, flags);
    if (error < 0) return error;
    this.inodes.removeName(parent, name);
    this.recorder.record(command, FIELD.path, path);
    this.recorder.touch(parent);
    return 0;
  }

  private rename(request: Buffer, parent: Inode, at: number, flags: number): number {
    const { inodes, recorder } = this;
    const name = textAt(request, at);
    const [newParent, newName] = [inodes.get(readNumber(request, IN)), textAt(request, at + name.length + 1)];
    const [node, other] = [parent.children?.get(name), newParent?.children?.get(newName)];
    if (!node || !newParent) return -errno.ESTALE;
    if (flags & ~(RENAME_NOREPLACE | RENAME_EXCHANGE)) return -errno.EINVAL;
    const [from, to] = [inodes.pathIn(parent, name), inodes.pathIn(newParent, newName)];
    if (Math.max(from.length, to.length) > MAX_PATH_BYTES) return -errno.ENAMETOOLONG;
    // The paths below a directory may become too long.
    if (node.kind === S_IFDIR || other?.kind === S_IFDIR) recorder.recordAllTimes();
    const isExchange = (flags & RENAME_EXCHANGE) !== 0;
    const refusal = isExchange ? 0 : this.release(newParent, newName);
    const error = refusal || call(SYS.renameat2, AT_FDCWD, from, AT_FDCWD, to, flags);
    if (error < 0 || node === other) return error;
    inodes.removeName(parent, name);
    inodes.removeName(newParent, newName);
    inodes.addName(node, newParent, newName);
    const move = (source: string, target: string) =>
      recorder.record(COMMAND.rename, FIELD.path, source, FIELD.pathTo, target);
    if (isExchange) {
      if (other) inodes.addName(other, parent, name);
      const aside = `.skein-${Buffer.from(this.random.bytes(16)).toString('hex')}`;
      move(to, aside);
      move(from, to);
      move(aside, from);
      recorder.touch(inodes.root);
    } else move(from, to);
    recorder.touch(parent);
    recorder.touch(newParent);
    return 0;
  }
}

type Make = (path: string) => number;

/** The daemon keeps its capabilities meanwhile. Other threads stay root. */
function asUser(uid: number, gid: number, work: () => number): number {
  if (uid === 0 && gid === 0) return work();
  call(SYS.setfsgid, gid);
  call(SYS.setfsuid, uid);
  const result = work();
  call(SYS.setfsuid, 0);
  call(SYS.setfsgid, 0);
  return result;
}
