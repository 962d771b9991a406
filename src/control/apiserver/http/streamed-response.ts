/**
 * Answers that are made while they are sent, so that a long list is never in memory as a whole: neither its text nor
 * what a slow client has not taken yet.
 */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { constants, createGzip } from 'node:zlib';
import type { Clock } from '../../../base/clock.js';
import { pauses } from './pauses.js';
import { bodyOf, isGone } from './exchange.js';
import { observerOf } from './exchange-observer.js';
import { acceptsGzip, answerHeaders, GZIP_FROM_BYTES, sendBytes, type SendOptions } from './response.js';
import type { ApiRequest, ApiResponse } from './messages.js';

const FAST = { level: constants.Z_BEST_SPEED };

/** Gives the event loop a turn whenever a slice of time is used up: a reader that keeps up would never cause one. */
async function* paced(pieces: Iterable<Buffer>, clock: Pick<Clock, 'monotonicMs' | 'timer'>): AsyncGenerator<Buffer> {
  const pause = pauses(clock);
  for (const piece of pieces) {
    if (piece.length > 0) yield piece;
    await pause();
  }
}

/**
 * Sends a response in pieces; a short one is sent whole, with its length. Resolves when the response has begun; a later
 * error aborts it.
 */
export async function sendLong(
  request: ApiRequest,
  response: ApiResponse,
  code: number,
  pieces: Iterable<Buffer>,
  options: SendOptions & { readonly clock: Clock },
): Promise<void> {
  const first: Buffer[] = [];
  let bytes = 0;
  const rest = paced(pieces, options.clock);
  // Whoever records whole answers, or asks only for their length, needs all of it.
  const whole = request.method === 'HEAD' || observerOf(request)?.answer !== undefined;
  let next = await rest.next();
  for (; next.done !== true && (whole || bytes < GZIP_FROM_BYTES); next = await rest.next()) {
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
  async function* all(): AsyncGenerator<Buffer> {
    yield* first.splice(0);
    yield begun;
    yield* rest;
  }
  // One piece is read ahead, so the reader sets the pace. The request counts as finished, so a slow reader does not
  // block others.
  const source = Readable.from(all(), { highWaterMark: 1 });
  const sent = gzip ? pipeline(source, createGzip(FAST), bodyOf(response)) : pipeline(source, bodyOf(response));
  sent.catch(() => response.destroy());
}
