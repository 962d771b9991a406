/** Operations on a register at another site, as they travel over a link. */
import { isRecord } from '../../../base/is-record.js';
import { badRequest, serviceUnavailable } from '../../../api/errors.js';
import type { Link } from '../links/link.js';
import { parseOperation, parseRegister, type Operation, type Outcome } from './register.js';

export const LEASE_METHOD = 'protection.v1.lease';
export const CALL_TIMEOUT_MS = 4_000;
const MAX_NAME = 253;

export interface LeaseRequest {
  readonly namespace: string;
  /** The uid of the original Protection. */
  readonly id: string;
  /** The id of the caller's counterpart. */
  readonly peer: string;
  readonly operation: Operation;
}

export const isName = (value: unknown): value is string =>
  typeof value === 'string' && value.length > 0 && value.length <= MAX_NAME;

export function parseLeaseRequest(body: unknown): LeaseRequest {
  const { namespace, id, peer, operation: sent } = isRecord(body) ? body : ({} as Record<string, unknown>);
  const operation = parseOperation(sent);
  if (!isName(namespace) || !isName(id) || !isName(peer) || !operation) throw badRequest('malformed lease request');
  return { namespace, id, peer, operation };
}

export async function callRegister(link: Link | undefined, request: LeaseRequest): Promise<Outcome> {
  if (!link) throw serviceUnavailable('this cluster has no link to it');
  const answer = await link.request(LEASE_METHOD, request, { timeoutMs: CALL_TIMEOUT_MS });
  if (!isRecord(answer)) throw badRequest('malformed lease response');
  return { accepted: answer['accepted'] === true, register: parseRegister(answer['register']) };
}
