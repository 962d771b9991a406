/**
 * The files that the kernel knows, and their paths from the working directory, which is the volume's root.
 *
 * Invariant: only this process changes the tree, one step at a time, and a directory is kept for as long as a file has
 * a name in it. So every path is true, and none leads through a symbolic link.
 */
import { constants } from 'node:fs';
import { writeNumber } from '../log/commands.js';
import {
  addressOf,
  AT_FDCWD,
  AT_SYMLINK_NOFOLLOW,
  call,
  checked,
  errno,
  O_PATH,
  stat,
  statDevice,
  statIno,
  statMode,
  STATX,
  statx,
  SYS,
} from './syscalls.js';

const { O_NOFOLLOW, O_RDONLY, O_RDWR, S_IFDIR, S_IFMT, S_IFREG } = constants;

/** The copy replays below a directory of its own, within PATH_MAX. */
export const MAX_PATH_BYTES = 3_500;
const MAX_OPEN_FILES = 512;
const ROOT_ID = 1;
const FIRST_INO = 256;
const BTRFS_IOC_INO_PATHS = 0xc0389423;

export class Inode {
  /** The kernel's references. */
  lookups = 0;
  names: { readonly parent: Inode; readonly name: string }[] = [];
  children: Map<string, Inode> | undefined;
  /** A descriptor that reaches it after it has lost its names. */
  held = -1;
  /** It has no name at all, so its changes are not logged. */
  isUnlinked = false;
  fd = -1;
  isWritable = false;
  /** Reads and flushes of {@link fd} that are under way. */
  busy = 0;
  /** For its latest writes, their bytes and where they end in the log. */
  inFlight: { readonly bytes: number; readonly end: number }[] = [];

  constructor(
    readonly id: number,
    public mode: number,
  ) {}

  get kind(): number {
    return this.mode & S_IFMT;
  }
}

export class Inodes {
  readonly root = new Inode(ROOT_ID, S_IFDIR);
  private readonly byId = new Map([[ROOT_ID, this.root]]);
  private readonly open = new Set<Inode>();
  private readonly device: number;

  /** @param rootFd the root, open for reading. */
  constructor(readonly rootFd: number) {
    checked('stat of the volume', stat('.'));
    this.device = statDevice();
  }

  get(id: number): Inode | undefined {
    return this.byId.get(id);
  }

  isNamed(node: Inode): boolean {
    return node.names.length > 0 || node === this.root;
  }

  pathOf(node: Inode): string {
    const [first] = node.names;
    if (first) return this.pathIn(first.parent, first.name);
    return node === this.root ? '.' : `/proc/self/fd/${node.held}`;
  }

  pathIn(parent: Inode, name: string): string {
    return parent === this.root ? name : `${this.pathOf(parent)}/${name}`;
  }

  /** For calls on {@link pathOf}: only the link in /proc is followed. */
  flagsOf(node: Inode): number {
    return this.isNamed(node) ? AT_SYMLINK_NOFOLLOW : 0;
  }

  stat(node: Inode): number {
    const error = stat(this.pathOf(node), this.flagsOf(node));
    if (error === 0) node.mode = statMode();
    return error;
  }

  /** Finds a file and leaves its attributes in `statx`. Returns a negative number if it fails. */
  find(parent: Inode, name: string): Inode | number {
    const error = stat(this.pathIn(parent, name));
    if (error < 0) return error;
    const id = statIno();
    // A nested subvolume has numbers of its own, and no snapshot has its files.
    if (statDevice() !== this.device || id <= FIRST_INO) return -errno.EXDEV;
    const node = this.byId.get(id) ?? new Inode(id, 0);
    this.byId.set(id, node);
    node.mode = statMode();
    if (parent.children?.get(name) !== node) this.addName(node, parent, name);
    return node;
  }

  addName(node: Inode, parent: Inode, name: string): void {
    node.names.push({ parent, name });
    (parent.children ??= new Map()).set(name, node);
  }

  removeName(parent: Inode, name: string): void {
    const node = parent.children?.get(name);
    if (node) node.names = node.names.filter((one) => one.parent !== parent || one.name !== name);
    parent.children?.delete(name);
  }

  /** Must succeed before a file loses a name, because it may be open. */
  hold(node: Inode): number {
    if (node.held < 0 && node.names.length === 1)
      node.held = call(SYS.openat, AT_FDCWD, this.pathOf(node), O_PATH | O_NOFOLLOW);
    return node.names.length === 1 ? Math.min(node.held, 0) : 0;
  }

  /**
   * Must succeed before a file is changed. Afterwards it has a path that can be logged, or is unlinked. It may have a
   * hard link that the kernel has never looked up, and btrfs knows where.
   */
  prepare(node: Inode): number {
    if (!this.isNamed(node) && !node.isUnlinked) {
      const error = this.stat(node);
      if (error < 0) return error;
      node.isUnlinked = statx.readUInt32LE(STATX.nlink) === 0;
      if (!node.isUnlinked && !this.findOtherName(node)) return -errno.ENAMETOOLONG;
    }
    return this.pathOf(node).length > MAX_PATH_BYTES ? -errno.ENAMETOOLONG : 0;
  }

  /** A file is opened for writing only when it must be, because a fenced subvolume refuses that. */
  fdOf(node: Inode, isWritable = false): number {
    if (node.fd >= 0 && (node.isWritable || !isWritable)) return node.fd;
    if (node.kind !== S_IFREG && node.kind !== S_IFDIR) return -errno.EINVAL;
    if (this.open.size >= MAX_OPEN_FILES) this.close(this.open.values().find(({ busy }) => busy === 0));
    const [path, follow] = [this.pathOf(node), this.isNamed(node) ? O_NOFOLLOW : 0];
    const fd = call(SYS.openat, AT_FDCWD, path, (isWritable ? O_RDWR : O_RDONLY) | follow);
    if (fd < 0) return fd;
    if (node.fd < 0) node.fd = fd;
    else {
      // Another thread may be reading.
      checked('replacing a descriptor', call(SYS.dup3, fd, node.fd, 0));
      call(SYS.close, fd);
    }
    this.open.add(Object.assign(node, { isWritable }));
    return node.fd;
  }

  /** Drops a file that nothing refers to any more, and the directories that were kept only for it. */
  collect(node: Inode): void {
    if (node === this.root || node.lookups > 0 || node.busy > 0 || node.children?.size) return;
    if (!this.byId.delete(node.id)) return;
    this.close(node);
    if (node.held >= 0) call(SYS.close, node.held);
    for (const { parent, name } of node.names) {
      this.removeName(parent, name);
      this.collect(parent);
    }
  }

  private close(node: Inode | undefined): void {
    if (!node || !this.open.delete(node)) return;
    call(SYS.close, node.fd);
    node.fd = -1;
  }

  private findOtherName(node: Inode): boolean {
    const [request, found] = [Buffer.alloc(56), Buffer.alloc(4096)];
    writeNumber(request, 0, node.id);
    writeNumber(request, 8, found.length);
    request.writeBigUInt64LE(addressOf(found), 48);
    if (call(SYS.ioctl, this.rootFd, BTRFS_IOC_INO_PATHS, request) < 0 || found.readUInt32LE(8) === 0) return false;
    const start = 16 + found.readUInt32LE(16);
    let at: Inode | number = this.root;
    for (const name of found.toString('latin1', start, found.indexOf(0, start)).split('/'))
      at = typeof at === 'number' ? at : this.find(at, name);
    return at === node;
  }
}
