/**
 * The connection from a daemon to a receiver: TLS with a key that is used for one log. Frames go one way. The other way
 * go answers of two numbers: how much of the log the receiver has, and how much of that is on its disk. The first
 * answer says where a new connection resumes.
 */
import { createHash } from 'node:crypto';
import { readNumber, writeNumber } from './commands.js';
import { FRAME_VERSION } from './frames.js';

export const ANSWER_BYTES = 16;

/** The second is fast on CPUs without AES instructions. */
export const TLS_OPTIONS = {
  minVersion: 'TLSv1.3',
  ciphers: 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256',
} as const;

export const identityOf = (key: string): string =>
  `${FRAME_VERSION}:${createHash('sha256').update(key).digest('hex').slice(0, 32)}`;

export function makeAnswer(received: number, durable: number): Buffer {
  const answer = Buffer.allocUnsafe(ANSWER_BYTES);
  writeNumber(answer, 0, received);
  writeNumber(answer, 8, durable);
  return answer;
}

export const answerAt = (bytes: Buffer, at: number) => ({
  received: readNumber(bytes, at),
  durable: readNumber(bytes, at + 8),
});
