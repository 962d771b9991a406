/**
 * Turns the entries of an archive into steps for native/src/unpacker.c. It touches no file, so it also tells whether an
 * archive could be unpacked. No step leaves the directory, and none creates a device.
 */
import type { Bytes } from '../../platform/host/piped-command.js';
import { ArchiveError, shownName } from './archive-error.js';
import { aclValue, type IdOf } from './posix-acl.js';
import { readTar, type TarEntry } from './tar-reader.js';

/** In the order of the enumeration in unpacker.c. */
export const STEP_TYPES = [
  'end',
  'enter',
  'leave',
  'base',
  'lift',
  'create',
  'write',
  'close',
  'symlink',
  'link',
  'fifo',
  'whiteout',
  'owner',
  'xattr',
  'mode',
  'time',
] as const;

export interface Step {
  readonly type: (typeof STEP_TYPES)[number];
  /** An entry of the current directory, or `.`. */
  readonly name?: string;
  readonly data?: Buffer;
  readonly a?: bigint;
  readonly b?: bigint;
}

/** The directory in which an archive is unpacked inside a volume that pods may have mounted. It is never restored. */
export const STAGING = '.skein-loading';
const MAX_PATH_BYTES = 64 * 1024;
/** NAME_MAX, PATH_MAX and XATTR_SIZE_MAX of Linux. */
const [MAX_NAME_BYTES, MAX_TARGET_BYTES, MAX_XATTR_BYTES] = [255, 4095, 64 * 1024];
/** The memory limit of the directories above an entry, whose attributes wait until they are left. */
const MAX_HELD_BYTES = 32 * 2 ** 20;
const STEP_BYTES = 100;
/** A label belongs to the policy of the machine, and the runtime sets it for each pod. */
const SELINUX_LABEL = 'security.selinux';
const SECOND_NS = 1_000_000_000n;

const bytesOf = (text: string) => Buffer.from(text, 'latin1');
const weightOf = (steps: readonly Step[]) => steps.reduce((sum, { data }) => sum + STEP_BYTES + (data?.length ?? 0), 0);

function namesIn(path: string): string[] {
  if (path.length > MAX_PATH_BYTES)
    throw new ArchiveError(`the path ${shownName(path)} is longer than ${MAX_PATH_BYTES} bytes`);
  const names = path.split('/').filter((name) => name !== '' && name !== '.');
  if (names.some((name) => name === '..' || name.length > MAX_NAME_BYTES || name.includes('\0')))
    throw new ArchiveError(`the path ${shownName(path)} is not allowed`);
  return names;
}

export class UnpackPlan {
  /** Device nodes that were left out. */
  devices = 0;
  /** The steps that give the current directory the attributes of the archive's root; the caller adds them. */
  root: readonly Step[] = [];
  /**
   * The open directories, from the root to the current one. Adding entries changes a directory's time, so its
   * attributes are set last.
   */
  private readonly open: { readonly name: string; last: readonly Step[] }[] = [];
  private heldBytes = 0;
  private file: { readonly name: string; readonly size: bigint; readonly last: Step[]; end: bigint } | undefined;

  constructor(private readonly idOf: IdOf) {}

  /**
   * Yields once for each item of the archive, and ends in the directory in which it began. Throws {@link ArchiveError}.
   */
  async *steps(content: Bytes): AsyncGenerator<readonly Step[]> {
    for await (const item of readTar(content)) {
      if (item.type === 'padding') yield [];
      else if (item.type !== 'data') yield [...this.close(), ...this.add(item)];
      else if (this.file) {
        this.file.end = item.offset + BigInt(item.bytes.length);
        yield [{ type: 'write', name: this.file.name, a: item.offset, data: item.bytes }];
      } else yield [];
    }
    yield [...this.close(), ...this.goTo([])];
  }

  private *close(): Generator<Step> {
    if (!this.file) return;
    const { name, size, end, last } = this.file;
    this.file = undefined;
    yield { type: 'close', name, a: size, b: BigInt(end < size) };
    yield* last;
  }

  private *add(entry: TarEntry): Generator<Step> {
    const { type, path, target, size } = entry;
    const names = namesIn(path);
    if (names[0] === STAGING) return;
    if (type === 'device') {
      this.devices++;
      return;
    }
    if (type === 'directory') {
      yield* this.goTo(names);
      return this.hold([...this.attributes(entry, '.')]);
    }
    const name = names.pop();
    if (name === undefined) throw new ArchiveError('the root of the archive is not a directory');
    yield* this.goTo(names);
    if (type === 'link')
      return yield { type, name, data: bytesOf(namesIn(target).join('\0')), a: BigInt(this.devices) };
    const last = [...this.attributes(entry, name)];
    if (type === 'file') {
      this.file = { name, size, last, end: 0n };
      return yield { type: 'create', name };
    }
    if (type === 'symlink' && (target === '' || target.length > MAX_TARGET_BYTES || target.includes('\0')))
      throw new ArchiveError(`the target of the symbolic link ${shownName(path)} is not allowed`);
    yield type === 'symlink' ? { type, name, data: bytesOf(target) } : { type, name };
    yield* last;
  }

  private hold(steps: readonly Step[]): void {
    const directory = this.open.at(-1);
    if (!directory) return void (this.root = steps);
    this.heldBytes += weightOf(steps) - weightOf(directory.last);
    directory.last = steps;
    if (this.heldBytes > MAX_HELD_BYTES)
      throw new ArchiveError(
        `the directories of one path have more than ${MAX_HELD_BYTES / 2 ** 20} MiB of attributes`,
      );
  }

  private *goTo(names: readonly string[]): Generator<Step> {
    let shared = 0;
    while (shared < this.open.length && this.open[shared]?.name === names[shared]) shared++;
    for (const { name, last } of this.open.splice(shared).reverse()) {
      this.heldBytes -= weightOf(last);
      // Attributes are set from outside, because the mode may not let the agent's user leave the directory.
      yield { type: 'leave' };
      for (const step of last) yield { ...step, name };
    }
    for (const name of names.slice(shared)) {
      this.open.push({ name, last: [] });
      yield { type: 'enter', name };
    }
  }

  /** The order matters: chown clears capabilities and the setuid bit, and an ACL changes the mode. */
  private *attributes({ type, path, uid, gid, mode, mtimeNs, xattrs, acls }: TarEntry, name: string): Generator<Step> {
    yield { type: 'owner', name, a: uid, b: gid };
    // The text names users as the saving machine knew them, so it counts only where the attribute itself is missing.
    const fromText = [...acls].filter(([key]) => !xattrs.has(key));
    for (const [key, value] of [
      ...xattrs,
      ...fromText.map(([one, text]) => [one, aclValue(text, this.idOf)] as const),
    ]) {
      if (value === undefined || key === SELINUX_LABEL) continue;
      if (key === '' || key.length > MAX_NAME_BYTES || key.includes('\0') || value.length > MAX_XATTR_BYTES)
        throw new ArchiveError(`the attribute ${shownName(key)} of ${shownName(path)} is not allowed`);
      yield { type: 'xattr', name, data: bytesOf(`${key}\0${value}`) };
    }
    if (type !== 'symlink') yield { type: 'mode', name, a: mode };
    const nanoseconds = ((mtimeNs % SECOND_NS) + SECOND_NS) % SECOND_NS;
    yield { type: 'time', name, a: BigInt.asIntN(64, (mtimeNs - nanoseconds) / SECOND_NS), b: nanoseconds };
  }
}

/** Passes an archive on, and throws {@link ArchiveError} unless a restore would accept it. */
export async function* checkedArchive(content: Bytes): Bytes {
  const seen: Uint8Array[] = [];
  async function* tapped(): Bytes {
    for await (const chunk of content) {
      seen.push(chunk);
      yield chunk;
    }
  }
  for await (const _ of new UnpackPlan(() => 0).steps(tapped())) yield* seen.splice(0);
}
