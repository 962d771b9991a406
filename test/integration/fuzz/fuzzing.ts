/** What the fuzzers of the listeners share. SKEIN_FUZZ_SCALE multiplies the number of cases; SKEIN_PROPERTY_SEED picks other ones. */
import type { Duplex } from 'node:stream';
import * as fc from 'fast-check';

const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);

/** For mocha: tells a hang from a busy machine. */
export const FUZZ_TIMEOUT_MS = 120_000 * Math.max(1, SCALE);

/** Failures are not shrunk: a listener that has crashed fails for every input. */
export function fuzz<T>(runs: number, inputs: fc.Arbitrary<T>, property: (input: T) => Promise<void>): Promise<void> {
  const numRuns = Math.ceil(runs * SCALE);
  return fc.assert(fc.property(inputs, property), { numRuns, endOnFailure: true, plugins: [fc.timeout(60_000)] });
}

export const noise = fc.uint8Array({ maxLength: 300, size: 'max' }).map((bytes) => Buffer.from(bytes));

/** Sends bytes and the end of the stream, and resolves when the other side has closed too. */
export function sendAndClose(socket: Duplex, bytes: Buffer): Promise<void> {
  return new Promise((resolve) => {
    socket.on('error', () => undefined).on('close', () => resolve());
    socket.resume().end(bytes);
  });
}
