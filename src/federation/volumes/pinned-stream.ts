/**
 * Ties a send stream to the subvolumes that the receiver has chosen. A stream names its parent and the sources of its clones by UUID,
 * and `btrfs receive` looks those up in the whole file system: unchanged, a stream could copy any other volume of the machine into itself.
 */

const MAGIC_BYTES = 17;
/** Length, command and checksum. */
const HEAD_BYTES = 10;
const [CLONE, UUID, CLONE_UUID] = [16, 1, 20];
const UUID_BYTES = 16;

export interface Pins {
  /** For the new snapshot, in place of the sender's choice, which could shadow another's. */
  readonly own: Uint8Array;
  /** The only other subvolume that the stream may read. */
  readonly base: Uint8Array | undefined;
  /** Awaited after the first command, which creates the subvolume, and before any other is passed on. */
  readonly onCreated: () => Promise<void>;
}

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1;
  return crc;
});

/** Writes a command's checksum: CRC-32C with a seed of 0 and no final inversion, over the command with that field zeroed. */
export function sealCommand(command: Buffer): void {
  command.writeUInt32LE(0, 6);
  const crc = command.reduce((sum, byte) => (CRC_TABLE[(sum ^ byte) & 0xff] ?? 0) ^ (sum >>> 8), 0);
  command.writeUInt32LE(crc >>> 0, 6);
}

/** @param checked the output of `checkedStream`: chunks of whole, well-formed commands. They are changed in place. */
export async function* pinnedStream(checked: AsyncIterable<Buffer>, pins: Pins): AsyncGenerator<Buffer> {
  let sendersOwn: Buffer | undefined;
  function pin(command: Buffer): void {
    let isChanged = false;
    for (let at = HEAD_BYTES; at < command.length; at += 4 + command.readUInt16LE(at + 2)) {
      const type = command.readUInt16LE(at);
      if (type !== UUID && type !== CLONE_UUID) continue;
      const value = command.subarray(at + 4, at + 4 + command.readUInt16LE(at + 2));
      if (type === UUID) sendersOwn ??= Buffer.from(value);
      const isOwn = type === UUID || (command.readUInt16LE(4) === CLONE && sendersOwn?.equals(value) === true);
      const pinned = isOwn ? pins.own : pins.base;
      if (!pinned || value.length !== UUID_BYTES) throw new Error('the copy is refused: it refers to another volume');
      value.set(pinned);
      isChanged = true;
    }
    if (isChanged) sealCommand(command);
  }

  let skipped = MAGIC_BYTES;
  let isCreated = false;
  for await (const chunk of checked) {
    let passed = 0;
    for (let at = skipped; at < chunk.length;) {
      const end = at + HEAD_BYTES + chunk.readUInt32LE(at);
      pin(chunk.subarray(at, end));
      at = end;
      if (isCreated) continue;
      isCreated = true;
      yield chunk.subarray(0, (passed = end));
      await pins.onCreated();
    }
    skipped = Math.max(0, skipped - chunk.length);
    if (passed < chunk.length) yield chunk.subarray(passed);
  }
}
