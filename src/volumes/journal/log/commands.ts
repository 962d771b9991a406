/**
 * The commands in a log. They are those of `btrfs-send-stream(7)`, version 1, so that `btrfs receive` replays them, and
 * two of our own. Their checksums are left out, because each frame has one. Pure.
 */
export const COMMAND = {
  snapshot: 2,
  mkfile: 3,
  mkdir: 4,
  mknod: 5,
  mkfifo: 6,
  mksock: 7,
  symlink: 8,
  rename: 9,
  link: 10,
  unlink: 11,
  rmdir: 12,
  setXattr: 13,
  removeXattr: 14,
  write: 15,
  truncate: 17,
  chmod: 18,
  chown: 19,
  utimes: 20,
  end: 21,
  /** Writes `size` zeros at `offset`. */
  zeros: 1000,
  /** The volume is now the same as the snapshot with this `uuid`. Its number is the `data`. */
  cut: 1001,
} as const;

export const FIELD = {
  uuid: 1,
  ctransid: 2,
  ino: 3,
  size: 4,
  mode: 5,
  uid: 6,
  gid: 7,
  rdev: 8,
  ctime: 9,
  mtime: 10,
  atime: 11,
  xattrName: 13,
  xattrData: 14,
  path: 15,
  pathTo: 16,
  pathLink: 17,
  offset: 18,
  data: 19,
  cloneUuid: 20,
  cloneCtransid: 21,
} as const;

/** Length, command and checksum. */
const HEAD_BYTES = 10;
/** With its path, a command with this much data stays within the format's 64 KiB. */
export const MAX_DATA_BYTES = 48 * 1024;

/** Types and values by turns. Strings are Latin-1, which keeps every byte of a name. */
export type Fields = readonly (number | string | Uint8Array)[];

/** Exact up to 2^53. */
export const readNumber = (buffer: Buffer, at: number): number =>
  buffer.readUInt32LE(at) + buffer.readUInt32LE(at + 4) * 2 ** 32;

export function writeNumber(buffer: Buffer, at: number, value: number): void {
  buffer.writeUInt32LE(value >>> 0, at);
  buffer.writeUInt32LE(Math.floor(value / 2 ** 32), at + 4);
}

/** Returns where the command ends. */
export function writeCommand(buffer: Buffer, start: number, command: number, fields: Fields): number {
  let at = start + HEAD_BYTES;
  for (let index = 0; index < fields.length; index += 2) {
    const value = fields[index + 1] ?? '';
    const length = typeof value === 'number' ? 8 : value.length;
    if (at + 4 + length > buffer.length) throw new RangeError('a command does not fit into its frame');
    buffer.writeUInt16LE(Number(fields[index]), at);
    buffer.writeUInt16LE(length, at + 2);
    if (typeof value === 'number') writeNumber(buffer, at + 4, value);
    else if (typeof value === 'string') buffer.write(value, at + 4, 'latin1');
    else buffer.set(value, at + 4);
    at += 4 + length;
  }
  buffer.writeUInt32LE(at - start - HEAD_BYTES, start);
  buffer.writeUInt16LE(command, start + 4);
  buffer.writeUInt32LE(0, start + 6);
  return at;
}

export const commandOf = (command: Buffer): number => command.readUInt16LE(4);

export function* commandsIn(body: Buffer): Generator<Buffer> {
  for (let at = 0; at < body.length;) {
    const end = at + HEAD_BYTES + body.readUInt32LE(at);
    if (end > body.length) throw new RangeError('a command is cut off');
    yield body.subarray(at, end);
    at = end;
  }
}

export function fieldOf(command: Buffer, type: number): Buffer {
  for (let at = HEAD_BYTES; at < command.length; at += 4 + command.readUInt16LE(at + 2))
    if (command.readUInt16LE(at) === type) return command.subarray(at + 4, at + 4 + command.readUInt16LE(at + 2));
  throw new RangeError(`a command lacks its field ${type}`);
}
