/**
 * A log is a sequence of frames, which are the same on the wire and on both disks. A frame holds whole operations, so
 * the volume after any frame is one that a power failure could have left. Pure.
 *
 * | offset | bytes | field |
 * |---|---|---|
 * | 0 | 4 | CRC-32 of the rest, seeded by the log's name, so that no frame of another log passes |
 * | 4 | 4 | the length of the commands, which are padded to {@link ALIGNMENT} |
 * | 8 | 8 | its position: the bytes of all frames before it |
 * | 16 | 8 | the position up to which the log was on every disk when this frame was made |
 * | 24 | 8 | the position before which the log is no longer needed |
 * | 32 | 4 | flags |
 */
import { crc32 } from 'node:zlib';
import { readNumber, writeNumber } from './commands.js';

/** A daemon outlives upgrades, so a receiver names the versions that it takes. */
export const FRAME_VERSION = 1;
export const HEADER_BYTES = 40;
export const ALIGNMENT = 8;
export const MAX_FRAME_BYTES = 2 ** 20;
const WANTS_FLUSH = 1;

export interface FrameHeader {
  readonly position: number;
  readonly flushed: number;
  readonly keepFrom: number;
  readonly wantsFlush: boolean;
}

const padded = (bytes: number) => Math.ceil(bytes / ALIGNMENT) * ALIGNMENT;

export const seedOf = (log: string): number => crc32(log);

export function makeFrame(seed: number, header: FrameHeader, body: Buffer): Buffer {
  const frame = Buffer.allocUnsafe(HEADER_BYTES + padded(body.length));
  frame.writeUInt32LE(body.length, 4);
  writeNumber(frame, 8, header.position);
  writeNumber(frame, 16, header.flushed);
  writeNumber(frame, 24, header.keepFrom);
  writeNumber(frame, 32, header.wantsFlush ? WANTS_FLUSH : 0);
  frame.fill(0, HEADER_BYTES + body.copy(frame, HEADER_BYTES));
  frame.writeUInt32LE(crc32(frame.subarray(4), seed), 0);
  return frame;
}

/** These read the header of what may be a frame at `at`. */
export const lengthOf = (bytes: Buffer, at = 0): number => HEADER_BYTES + padded(bytes.readUInt32LE(at + 4));
export const positionOf = (bytes: Buffer, at = 0): number => readNumber(bytes, at + 8);

export const flushedOf = (frame: Buffer): number => readNumber(frame, 16);
export const keepFromOf = (frame: Buffer): number => readNumber(frame, 24);
export const wantsFlush = (frame: Buffer): boolean => (frame.readUInt32LE(32) & WANTS_FLUSH) !== 0;
export const bodyOf = (frame: Buffer): Buffer => frame.subarray(HEADER_BYTES, HEADER_BYTES + frame.readUInt32LE(4));

/** The frame at `at`, if it is whole, sound, and has that position. */
export function frameAt(seed: number, bytes: Buffer, at: number, position: number): Buffer | undefined {
  if (at + HEADER_BYTES > bytes.length || positionOf(bytes, at) !== position) return undefined;
  const length = lengthOf(bytes, at);
  if (length > MAX_FRAME_BYTES || at + length > bytes.length) return undefined;
  const frame = bytes.subarray(at, at + length);
  return frame.readUInt32LE(0) === crc32(frame.subarray(4), seed) ? frame : undefined;
}
