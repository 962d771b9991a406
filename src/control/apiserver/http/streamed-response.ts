/**
 * Answers that are made while they are sent, so that a long list is never in memory as a whole: neither its text nor
 * what a slow client has not taken yet.
 */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { constants, createGzip } from 'node:zlib';
import { bodyOf, isGone } from './exchange.js';
import { observerOf } from './exchange-observer.js';
import { acceptsGzip, answerHeaders, GZIP_FROM_BYTES, sendBytes, type SendOptions } from './response.js';
import type { ApiRequest, ApiResponse } from './messages.js';

const FAST = { level: constants.Z_BEST_SPEED };

/**
 * Sends a response in pieces; a short one is sent whole, with its length. Resolves when the response has begun; a later
 * error aborts it.
 */
export async function sendLong(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  pieces: Iterable<Buffer>,
  options: SendOptions,
): Promise<void> {
  const first: Buffer[] = [];
  let bytes = 0;
  const rest = pieces[Symbol.iterator]();
  // Whoever records whole answers, or asks only for their length, needs all of it.
  const whole = request.method === 'HEAD' || observerOf(request)?.answer !== undefined;
  let next = rest.next();
  for (; next.done !== true && (whole || bytes < GZIP_FROM_BYTES); next = rest.next()) {
    first.push(next.value);
    bytes += next.value.length;
  }
  if (next.done === true) return sendBytes(request, response, code, Buffer.concat(first), options);
  if (response.headersSent || isGone(response)) return;
  const gzip = acceptsGzip(request);
  response.writeHead(code, {
    ...answerHeaders(options),
    ...(gzip ? { 'Content-Encoding': 'gzip', Vary: 'Accept-Encoding' } : {}),
  });
  const begun = next.value;
  function* all(): Generator<Buffer> {
    yield* first.splice(0);
    yield begun;
    yield* { [Symbol.iterator]: () => rest };
  }
  // One piece is read ahead, so the reader sets the pace. The request counts as finished, so a slow reader does not
  // block others.
  const stages = [Readable.from(all(), { highWaterMark: 1 }), ...(gzip ? [createGzip(FAST)] : []), bodyOf(response)];
  pipeline(stages).catch(() => response.destroy());
}
