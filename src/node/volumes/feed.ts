/**
 * Gives a program its input. Rejects when the input breaks off. The program may leave before the end: archives and
 * streams say themselves where they end, and padding may follow. Whether it was content, only its exit code says.
 */
import type { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';

/** @param ended settles when the program has ended. */
export async function feed(input: Readable, program: Writable, ended: Promise<unknown>): Promise<void> {
  program.on('error', () => undefined);
  input.pipe(program);
  // What is left is read and forgotten, or the connection that it comes from would never be free. After `pipe`, whose
  // own listener pauses the input.
  program.once('close', () => input.resume());
  await Promise.race([finished(input, { writable: false }), ended]);
}
