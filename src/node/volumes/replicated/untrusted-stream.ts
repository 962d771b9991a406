/**
 * Receiving a send stream from a worker. `btrfs receive` runs as root and does what the stream says, so by itself it would let the
 * sender write to any file of this machine. Two things confine it to the one new snapshot: every path in the stream is checked, and the
 * file system is mounted so that symbolic links and device files, which a volume may hold, lead nowhere. A stream also names
 * subvolumes by UUID, which btrfs looks up in the whole file system: those of other volumes are refused, or it could read them.
 *
 * The format is that of btrfs-progs' `btrfs-send-stream(7)`, version 1.
 */
import { basename } from 'node:path';
import { Transform } from 'node:stream';
import { callbackify } from 'node:util';

const MAGIC = Buffer.from('btrfs-stream\0\x01\0\0\0', 'latin1');
/** Length, command and checksum. */
const HEAD_BYTES = 10;
const MAX_COMMAND_BYTES = 64 * 1024;
const [SUBVOL, SNAPSHOT, SYMLINK, END, LAST_COMMAND] = [1, 2, 8, 21, 22];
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

/**
 * The UUIDs, in hex, by which `btrfs receive` finds subvolumes that are no snapshots of `volume`.
 *
 * @param listing the output of `btrfs subvolume list -u -R`.
 */
export function foreignUuids(listing: string, volume: string): Set<string> {
  const uuids = listing.split('\n').flatMap((line) => {
    const words = line.split(' ').filter((word) => word !== '');
    const field = (label: string) => (words.includes(label) ? (words[words.indexOf(label) + 1] ?? '') : '');
    return basename(words.at(-1) ?? '').startsWith(`${volume}@`) ? [] : [field('received_uuid'), field('uuid')];
  });
  return new Set(uuids.map((text) => text.replaceAll('-', '')).filter((hex) => hex !== ''));
}

function checkCommand(
  command: number,
  body: Buffer,
  isFirst: boolean,
  name: string,
  foreign: ReadonlySet<string>,
): void {
  const isSubvolume = command === SUBVOL || command === SNAPSHOT;
  if (isSubvolume !== isFirst) throw new Error('it does not hold exactly one snapshot');
  if (command > LAST_COMMAND) throw new Error(`it has the unknown command ${command}`);
  for (const [type, value] of attributesOf(body)) {
    // btrfs reads 16 bytes. The stream's own UUID counts too: it would stand in for the other subvolume.
    if ((type === UUID || type === CLONE_UUID) && (value.length !== 16 || foreign.has(value.toString('hex'))))
      throw new Error('it refers to another volume');
    // A symbolic link may point anywhere: it is never followed.
    const isPath =
      type === PATH || type === PATH_TO || type === CLONE_PATH || (type === PATH_LINK && command !== SYMLINK);
    if (!isPath) continue;
    const path = value.toString('latin1');
    if (isSubvolume ? path !== name : !isInside(path)) throw new Error(`it names a path outside of ${name}`);
  }
}

/**
 * Passes on whole commands, each after it was checked. `name` is the snapshot that the stream must create; it may name none of the `foreign` UUIDs.
 * What follows the command that creates the snapshot is held back until `beforeContent` has resolved.
 */
export function checkedStream(
  name: string,
  foreign: ReadonlySet<string> = new Set(),
  beforeContent: () => Promise<void> = () => Promise.resolve(),
): Transform {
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
    checkCommand(command, data.subarray(HEAD_BYTES, length), state === 'first', name, foreign);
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

/** `$1` is where snapshots are received, `$2` an empty directory. btrfs finds a parent snapshot by the mount's root, so that is what is bound. */
const CONFINED_RECEIVE = `set -e
into=$(realpath "$1"); top=$(findmnt -n -f -o TARGET -T "$into")
mount --bind "$top" "$2"; mount -o remount,bind,nodev,nosymfollow "$2"
findmnt -n -o OPTIONS -M "$2" | grep -q nosymfollow || { echo 'a copy from a worker needs Linux 5.10 and util-linux 2.38' >&2; exit 1; }
exec btrfs receive -q -e "$2/\${into#"$top"}"`;

/** The command line of `btrfs receive` in a mount namespace of its own. */
export const confinedReceive = (directory: string, mountPoint: string): [string, ...string[]] => [
  'unshare',
  '--mount',
  'sh',
  '-c',
  CONFINED_RECEIVE,
  'sh',
  directory,
  mountPoint,
];
