/** The request and the answer in a node's Lease `fence-NODE`. Pure. */
import { PERMIT_ANSWER, PERMIT_REQUEST } from '../../../api/federation/fencing.js';
import type { Lease } from '../../../api/types/coordination-v1.js';

export interface PermitRequest {
  readonly nonce: string;
  /** The uids of the fenced namespaces' Leases: this node enforces them. */
  readonly known: readonly string[];
  /** Namespaces that need a permit. The node has given up all others. */
  readonly wants: readonly string[];
  /** The wanted namespaces for which the node holds a permit. */
  readonly holds: readonly string[];
}

export interface PermitAnswer {
  readonly nonce: string;
  /** Namespaces, each with milliseconds from the request or {@link UNLIMITED}. */
  readonly permits: readonly (readonly [string, number])[];
}

export const UNLIMITED = -1;

function parsed(lease: Lease | undefined, annotation: string): Record<string, unknown> {
  try {
    return { ...(JSON.parse(lease?.metadata.annotations?.[annotation] ?? '{}') as object) };
  } catch {
    return {};
  }
}

const texts = (value: unknown): string[] =>
  Array.isArray(value) ? value.filter((one) => typeof one === 'string') : [];

export function requestOf(lease: Lease | undefined): PermitRequest | undefined {
  const { nonce, known, wants, holds } = parsed(lease, PERMIT_REQUEST);
  return typeof nonce === 'string'
    ? { nonce, known: texts(known), wants: texts(wants), holds: texts(holds) }
    : undefined;
}

const isPermit = (value: unknown): value is [string, number] =>
  Array.isArray(value) && typeof value[0] === 'string' && typeof value[1] === 'number';

export function answerOf(lease: Lease | undefined): PermitAnswer | undefined {
  const { nonce, permits } = parsed(lease, PERMIT_ANSWER);
  return typeof nonce === 'string' && Array.isArray(permits) ? { nonce, permits: permits.filter(isPermit) } : undefined;
}
