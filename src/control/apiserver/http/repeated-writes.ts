/**
 * Lets a client whose peer has died send a write again through another. The store executes a request once for each id,
 * so the client's key becomes the id.
 */
import { createHash } from 'node:crypto';
import { timeout } from '../../../api/errors.js';
import { IDEMPOTENCY_KEY, REPEATED_HEADER } from '../../../api/skein/client-failover.js';
import type { Target } from './access.js';
import type { ApiRequest } from './messages.js';

/** A collection is deleted by many writes, and a repeat would number them differently. */
const ONE_WRITE = new Set<Target['verb'] | undefined>(['create', 'update', 'patch', 'delete']);

/** Undefined without a key. No user can choose the id of another's write, or of another write. */
export function keyedIdOf(request: ApiRequest, user: string, target: Target, body: Buffer): string | undefined {
  const key = request.headers[IDEMPOTENCY_KEY];
  if (key === undefined || !ONE_WRITE.has(target.verb)) return undefined;
  const about = JSON.stringify([user, key, request.method, request.url]);
  return createHash('sha256').update(about).update(body).digest('base64url');
}

/** @param stored the target, if this cluster's store executes the request. */
export function refuseUnsafeRepeat({ headers }: ApiRequest, stored: Target | undefined): void {
  if (headers[REPEATED_HEADER] === undefined) return;
  if (headers[IDEMPOTENCY_KEY] === undefined || !ONE_WRITE.has(stored?.verb))
    throw timeout('the peer that got this request failed before it answered, so the outcome is unknown');
}
