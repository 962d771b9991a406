/**
 * Checks an untrusted send stream. `btrfs receive` runs as root and does what the stream says, so every path in it must
 * stay inside the one new snapshot. A stream also names its parent and the sources of its clones by UUID, and btrfs
 * looks those up in the whole file system: unless they are pinned to subvolumes that the receiver has chosen, a stream
 * could copy any other volume of the machine into itself.
 *
 * The format is that of btrfs-progs' `btrfs-send-stream(7)`, version 1.
 */
import { basename } from 'node:path';
import { Transform } from 'node:stream';
import { callbackify } from 'node:util';
import { crc32c } from '../../base/crc32c.js';

const MAGIC = Buffer.from('btrfs-stream\0\x01\0\0\0', 'latin1');
/** Length, command and checksum. */
const HEAD_BYTES = 10;
const UUID_BYTES = 16;
const MAX_COMMAND_BYTES = 64 * 1024;
const [SUBVOL, SNAPSHOT, SYMLINK, CLONE, END, LAST_COMMAND] = [1, 2, 8, 16, 21, 22];
const [UUID, PATH, PATH_TO, PATH_LINK, CLONE_UUID, CLONE_PATH] = [1, 15, 16, 17, 20, 22];

/** The root of the snapshot is the empty path. */
const isInside = (path: string) =>
  path === '' ||
  (!path.includes('\0') && path.split('/').every((part) => part !== '' && part !== '.' && part !== '..'));

function* attributesOf(body: Buffer): Generator<readonly [type: number, value: Buffer]> {
  for (let at = 0; at < body.length;) {
    const end = at + 4 > body.length ? Infinity : at + 4 + body.readUInt16LE(at + 2);
    if (end > body.length) throw new Error('an attribute is cut off');
    yield [body.readUInt16LE(at), body.subarray(at + 4, end)];
    at = end;
  }
}

/** Whether a whole stream ends right after the command that creates its snapshot. */
export const isEmptyStream = (stream: Buffer): boolean =>
  stream.length === MAGIC.length + HEAD_BYTES + stream.readUInt32LE(MAGIC.length) + HEAD_BYTES;

/** Each returns what btrfs gets in place of a UUID that the stream names. Undefined refuses the stream. */
export interface Pins {
  /** The UUID for the new snapshot. The sender's choice could shadow another subvolume. */
  own(named: Buffer): Uint8Array | undefined;
  /** The UUID for another subvolume that the stream reads. */
  source(named: Buffer): Uint8Array | undefined;
}

export const pinnedTo = (own: Uint8Array | undefined, base: Uint8Array | undefined): Pins => ({
  own: () => own,
  source: () => base,
});

/** Allows only snapshots of `volume` as sources. `listing` is the output of `btrfs subvolume list -u -R`. */
export function pinnedToVolume(listing: string, volume: string): Pins {
  const [ofVolume, foreign] = [new Set<string>(), new Set<string>()];
  for (const line of listing.split('\n')) {
    const words = line.split(' ').filter((word) => word !== '');
    const uuids = basename(words.at(-1) ?? '').startsWith(`${volume}@`) ? ofVolume : foreign;
    for (const label of ['received_uuid', 'uuid'].filter((one) => words.includes(one)))
      uuids.add((words[words.indexOf(label) + 1] ?? '').replaceAll('-', ''));
  }
  const own = (named: Buffer) => (foreign.has(named.toString('hex')) ? undefined : named);
  return { own, source: (named) => (ofVolume.has(named.toString('hex')) ? own(named) : undefined) };
}

/**
 * Writes a command's checksum: CRC-32C with a seed of 0 and no final inversion, over the command with that field
 * zeroed.
 */
export function sealCommand(command: Buffer): void {
  command.writeUInt32LE(0, 6);
  command.writeUInt32LE(~crc32c(command, -1) >>> 0, 6);
}

/** Returns a function that pins the UUIDs in each command of one stream, in place. */
function pinner(pins: Pins): (command: Buffer) => void {
  let sendersOwn: Buffer | undefined;
  return (command) => {
    let isChanged = false;
    for (const [type, value] of attributesOf(command.subarray(HEAD_BYTES))) {
      if (type !== UUID && type !== CLONE_UUID) continue;
      if (type === UUID) sendersOwn ??= Buffer.from(value);
      const isOwn = type === UUID || (command.readUInt16LE(4) === CLONE && sendersOwn?.equals(value) === true);
      const pinned = isOwn ? pins.own(value) : pins.source(value);
      // btrfs reads 16 bytes, whatever the attribute's length.
      if (!pinned || value.length !== UUID_BYTES) throw new Error('it refers to another volume');
      if (value.equals(pinned)) continue;
      value.set(pinned);
      isChanged = true;
    }
    if (isChanged) sealCommand(command);
  };
}

function checkCommand(command: number, body: Buffer, isFirst: boolean, name: string): void {
  const isSubvolume = command === SUBVOL || command === SNAPSHOT;
  if (isSubvolume !== isFirst) throw new Error('it does not hold exactly one snapshot');
  if (command > LAST_COMMAND) throw new Error(`it has the unknown command ${command}`);
  for (const [type, value] of attributesOf(body)) {
    // A symbolic link may point anywhere: it is never followed.
    const isPath =
      type === PATH || type === PATH_TO || type === CLONE_PATH || (type === PATH_LINK && command !== SYMLINK);
    if (!isPath) continue;
    const path = value.toString('latin1');
    if (isSubvolume ? path !== name : !isInside(path)) throw new Error(`it names a path outside of ${name}`);
  }
}

/**
 * Passes on whole commands, each after it was checked and pinned. `name` is the snapshot that the stream must create.
 * What follows the command that creates the snapshot is held back until `beforeContent` has resolved.
 */
export function checkedStream(
  name: string,
  pins: Pins = pinnedTo(undefined, undefined),
  beforeContent: () => Promise<void> = () => Promise.resolve(),
): Transform {
  const pin = pinner(pins);
  let rest: Buffer = Buffer.alloc(0);
  let hasContent = false;
  let state: 'magic' | 'first' | 'commands' | 'ended' = 'magic';
  /** The length of the part at the beginning of `data`; 0 if that is not complete. */
  function check(data: Buffer): number {
    if (state === 'ended' && data.length > 0) throw new Error('it goes on after its end');
    if (data.length < (state === 'magic' ? MAGIC.length : HEAD_BYTES)) return 0;
    if (state === 'magic') {
      if (!MAGIC.equals(data.subarray(0, MAGIC.length))) throw new Error('it is no send stream of version 1');
      state = 'first';
      return MAGIC.length;
    }
    const [length, command] = [HEAD_BYTES + data.readUInt32LE(0), data.readUInt16LE(4)];
    if (length > MAX_COMMAND_BYTES) throw new Error('a command is too long');
    if (data.length < length) return 0;
    checkCommand(command, data.subarray(HEAD_BYTES, length), state === 'first', name);
    pin(data.subarray(0, length));
    state = command === END ? 'ended' : 'commands';
    return length;
  }
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      const data = Buffer.concat([rest, chunk]);
      let at = 0;
      let contentAt: number | undefined;
      try {
        for (let length = check(data); length > 0; length = check(data.subarray(at))) {
          at += length;
          if (!hasContent && state === 'commands') [hasContent, contentAt] = [true, at];
        }
      } catch (cause) {
        return done(new Error(`the copy is refused: ${(cause as Error).message}`, { cause }));
      }
      rest = data.subarray(at);
      if (contentAt === undefined) return done(null, data.subarray(0, at));
      this.push(data.subarray(0, contentAt));
      callbackify(() => beforeContent().then(() => data.subarray(contentAt, at)))(done);
    },
    flush: (done) => done(state === 'ended' ? null : new Error('the copy ended early')),
  });
}
