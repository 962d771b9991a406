/**
 * Request bodies, limited in size and time. A body is received before its request takes a seat, so a slow sender does
 * not block others; a budget for each client bounds memory instead.
 */
import { Transform, type Readable } from 'node:stream';
import { clientMemory, type Holder } from '../../../base/fair-pool.js';
import { meterMemory, shareOf } from '../../../base/memory-budget.js';
import type { Clock } from '../../../base/clock.js';
import { ApiError, badRequest, timeout, tooLarge } from '../../../api/errors.js';
import { MASTERS_GROUP, type UserInfo } from '../../../security/authn/user.js';
import { closeAfterResponse, hasNoBody, hasUnsizedBody } from './exchange.js';
import { observerOf } from './exchange-observer.js';
import type { ApiRequest, ApiResponse } from './messages.js';

export interface BodyLimits {
  readonly maxBytes: number;
  /** The whole body must arrive within this time. */
  readonly timeoutMs: number;
}

export const NO_BODY = Buffer.alloc(0);

export const requestTimeout = () => timeout('Timeout: request did not complete within the allotted timeout');
const endedEarly = () => badRequest('the request ended before its body did');
const overBudget = () =>
  new ApiError(429, 'TooManyRequests', 'too many request bodies of this client are in transit, please try again later');

/** One request's share of its client's budget. */
export interface BodyReservation {
  /** False when the budget does not cover these bytes. `evict` is called if other clients need the memory. */
  grow(bytes: number, evict: () => void): boolean;
  /** May be called more than once. */
  release(): void;
}

const UNLIMITED: BodyReservation = { grow: () => true, release: () => undefined };

export class BodyBudget {
  private readonly used = new Map<string, number>();

  /** @param limitBytes For one client's bodies that are being received or wait for a seat. */
  constructor(private readonly limitBytes = shareOf('each_client_bodies')) {
    meterMemory('each_client_bodies', () => [...this.used.values()].reduce((a, b) => Math.max(a, b), 0));
  }

  /** The service accounts of a namespace count as one client, because a user who has one can usually create more. */
  forUser({ name, groups }: UserInfo): BodyReservation {
    if (groups.includes(MASTERS_GROUP)) return UNLIMITED;
    const [, namespace] = /^system:serviceaccount:([^:]+):/.exec(name) ?? [];
    return this.reserve(namespace === undefined ? `user ${name}` : `namespace ${namespace}`);
  }

  forAddress(address = ''): BodyReservation {
    return this.reserve(`address ${address}`);
  }

  private reserve(client: string): BodyReservation {
    let held = 0;
    const holder: Holder = { caller: client, size: () => held, evict: () => undefined };
    return {
      grow: (bytes, evict) => {
        const total = (this.used.get(client) ?? 0) + bytes;
        if (total > this.limitBytes) return false;
        this.used.set(client, total);
        held += bytes;
        holder.evict = evict;
        clientMemory.charge(holder);
        return true;
      },
      release: () => {
        const rest = (this.used.get(client) ?? 0) - held;
        held = 0;
        clientMemory.release(holder);
        if (rest > 0) this.used.set(client, rest);
        else this.used.delete(client);
      },
    };
  }
}

export const hasBody = (request: ApiRequest): boolean => hasUnsizedBody(request) || !hasNoBody(request);

const declaresMoreThan = ({ headers }: ApiRequest, maxBytes: number) =>
  Number(headers['content-length'] ?? 0) > maxBytes;

/**
 * The whole body. Rejects with 413 past the size limit, 429 past the client's budget, 400 when the client goes away,
 * and 504 past the timeout, after which an HTTP/1.1 connection is closed.
 */
export function receiveBody(
  { request, response }: { readonly request: ApiRequest; readonly response: ApiResponse },
  { maxBytes, timeoutMs }: BodyLimits,
  reservation: BodyReservation,
  clock: Clock,
): Promise<Buffer> {
  if (declaresMoreThan(request, maxBytes)) return Promise.reject(tooLarge(maxBytes));
  if (request.destroyed) return Promise.reject(endedEarly());
  // Events, not iteration: this runs for every write, and iterating costs several times as much.
  return new Promise<Buffer>((resolve, reject) => {
    const parts: Buffer[] = [];
    let size = 0;
    const cancel = request.complete
      ? undefined
      : clock.timer(timeoutMs, () => {
          closeAfterResponse(response);
          fail(requestTimeout());
        });
    const stop = () => {
      cancel?.();
      request.off('data', onData).off('end', onEnd).off('close', onBroken);
    };
    const fail = (error: ApiError) => {
      stop();
      parts.length = 0;
      reject(error);
    };
    // A complete body is held by a request that waits for a seat.
    const evict = () => (request.readableEnded ? response.destroy() : fail(overBudget()));
    const onData = (part: Buffer) => {
      size += part.length;
      parts.push(part);
      if (size > maxBytes) fail(tooLarge(maxBytes));
      else if (!reservation.grow(part.length, evict)) fail(overBudget());
    };
    const onEnd = () => {
      stop();
      resolve(parts.length === 1 && parts[0] ? parts[0] : Buffer.concat(parts));
    };
    const onBroken = () => fail(endedEarly());
    request.on('data', onData).on('end', onEnd).on('close', onBroken).on('error', onBroken);
  });
}

/** Shows a received body to the audit log. */
export function recordBody(request: ApiRequest, body: Buffer): void {
  observerOf(request)?.body?.(body, request.headers['content-type'] ?? '');
}

/** The body as a stream, for uploads. It fails with 413 past the size limit and with 400 when the client goes away. */
export function streamBody(request: ApiRequest, maxBytes: number, onRead?: (bytes: number) => void): Readable {
  if (declaresMoreThan(request, maxBytes)) throw tooLarge(maxBytes);
  if (request.destroyed) throw endedEarly();
  let size = 0;
  const limited = new Transform({
    transform(part: Buffer, _encoding, callback) {
      size += part.length;
      onRead?.(part.length);
      if (size > maxBytes) callback(tooLarge(maxBytes));
      else callback(null, part);
    },
  });
  // The consumer may not have begun to listen.
  limited.on('error', () => undefined);
  const onBroken = () => {
    if (!request.readableEnded) limited.destroy(endedEarly());
  };
  request.on('close', onBroken).on('error', onBroken);
  return request.pipe(limited);
}
