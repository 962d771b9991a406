/**
 * Pipes input to a program. Rejects if the input fails. The program may exit before the end: archives and streams mark
 * their own end, and padding may follow. Only its exit code shows whether it succeeded.
 */
import type { Readable, Writable } from 'node:stream';
import { finished } from 'node:stream/promises';

/** @param ended settles when the program has ended. */
export async function feed(input: Readable, program: Writable, ended: Promise<unknown>): Promise<void> {
  program.on('error', () => undefined);
  input.pipe(program);
  // The remaining input is read and discarded, or its connection would never be freed. This comes after `pipe`, whose
  // own listener pauses the input.
  program.once('close', () => input.resume());
  await Promise.race([finished(input, { writable: false }), ended]);
}
