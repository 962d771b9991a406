/** Turns the commands of a log into a stream from which `btrfs receive` makes a snapshot. */
import { sealCommand } from '../../subvolumes/send-stream.js';
import {
  COMMAND,
  commandOf,
  commandsIn,
  FIELD,
  fieldOf,
  MAX_DATA_BYTES,
  readNumber,
  writeCommand,
  type Fields,
} from './commands.js';

const MAGIC = Buffer.from('btrfs-stream\0\x01\0\0\0', 'latin1');
const ZEROS = Buffer.alloc(MAX_DATA_BYTES);

export interface Replay {
  /** The name and UUID of the new snapshot. */
  readonly name: string;
  readonly uuid: Uint8Array;
  readonly baseUuid: Uint8Array;
}

const scratch = Buffer.alloc(64 * 1024);

function made(command: number, ...fields: Fields): Buffer {
  const bytes = Buffer.from(scratch.subarray(0, writeCommand(scratch, 0, command, fields)));
  sealCommand(bytes);
  return bytes;
}

function* zerosOf(command: Buffer): Generator<Buffer> {
  const path = fieldOf(command, FIELD.path);
  const from = readNumber(fieldOf(command, FIELD.offset), 0);
  const to = from + readNumber(fieldOf(command, FIELD.size), 0);
  for (let at = from; at < to; at += ZEROS.length)
    yield made(COMMAND.write, FIELD.path, path, FIELD.offset, at, FIELD.data, ZEROS.subarray(0, to - at));
}

export async function* replayStream(bodies: AsyncIterable<Buffer>, replay: Replay): AsyncGenerator<Buffer> {
  const { name, uuid, baseUuid } = replay;
  // `btrfs receive` keeps the last written file open, and knows it by its path. After a rename it would write to the
  // wrong file, unless a write to this one comes in between.
  const other = `.skein-${Buffer.from(uuid).toString('hex')}`;
  const forgetFile = made(COMMAND.write, FIELD.path, other, FIELD.offset, 0, FIELD.data, ZEROS.subarray(0, 1));
  const identity = [FIELD.uuid, uuid, FIELD.ctransid, 1, FIELD.cloneUuid, baseUuid, FIELD.cloneCtransid, 1];
  yield Buffer.concat([MAGIC, made(COMMAND.snapshot, FIELD.path, name, ...identity)]);
  yield made(COMMAND.mkfile, FIELD.path, other, FIELD.ino, 0);
  let hasOpenFile = false;
  let rootTimes: Buffer | undefined;
  for await (const body of bodies) {
    const ready: Buffer[] = [];
    for (const command of commandsIn(body)) {
      const type = commandOf(command);
      if (type === COMMAND.cut) continue;
      if (type === COMMAND.write || type === COMMAND.zeros) hasOpenFile = true;
      else if (hasOpenFile && (type === COMMAND.rename || type === COMMAND.unlink)) {
        ready.push(forgetFile);
        hasOpenFile = false;
      }
      if (type === COMMAND.zeros) {
        yield Buffer.concat(ready.splice(0));
        yield* zerosOf(command);
        continue;
      }
      sealCommand(command);
      ready.push(command);
      if (type === COMMAND.utimes && fieldOf(command, FIELD.path).length === 0) rootTimes = Buffer.from(command);
    }
    yield Buffer.concat(ready);
  }
  // Every cut notes the times of the root, which that file has changed.
  yield Buffer.concat([made(COMMAND.unlink, FIELD.path, other), ...(rootTimes ? [rootTimes] : []), made(COMMAND.end)]);
}
