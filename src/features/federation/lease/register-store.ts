/** Where a cluster keeps registers: in Leases, which change only with a majority of its peers. */
import { createHash } from 'node:crypto';
import type { Stored } from '../../../api/object.js';
import { ApiError, isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import { FENCING_NAMESPACE } from '../../../api/federation/fencing.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Client } from '../../../client/client.js';
import { applyOperation, parseRegister, type Operation, type Outcome } from './register.js';

/** Registers that one linked cluster may create. */
export const MAX_REGISTERS = 256;
const REGISTER = 'federation.skein.dev/register';
const CREATOR = 'federation.skein.dev/creator';
const ATTEMPTS = 3;

export interface RegisterStore {
  /** Atomic, and durable before it resolves. */
  apply(key: string, caller: string, operation: Operation): Promise<Outcome>;
}

export const shortHash = (...parts: readonly string[]): string =>
  createHash('sha256').update(JSON.stringify(parts)).digest('hex').slice(0, 32);

/** The caller is always one of the two clusters, so no other cluster can name this register. */
export const registerKey = (id: string, one: string, other: string): string => shortHash(id, ...[one, other].sort());

export const registerLeaseName = (key: string): string => `register-${key}`;

export const tooManyRegisters = (): ApiError =>
  new ApiError(403, 'Forbidden', `this site keeps at most ${MAX_REGISTERS} leases for one cluster`);

export async function findLease(client: Client, name: string): Promise<Stored<Lease> | undefined> {
  try {
    return await client.get(LEASES, FENCING_NAMESPACE, name);
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

export function leaseRegisters(client: Client): RegisterStore {
  async function attempt(name: string, caller: string, operation: Operation): Promise<Outcome> {
    const lease = await findLease(client, name);
    const stored = lease && parseRegister(JSON.parse(lease.metadata.annotations?.[REGISTER] ?? '{}'));
    const outcome = applyOperation(stored, caller, operation);
    if (!outcome.accepted) return outcome;
    if (!outcome.register) {
      const preconditions = { resourceVersion: lease?.metadata.resourceVersion ?? '' };
      await client.delete(LEASES, FENCING_NAMESPACE, name, { preconditions });
      return outcome;
    }
    const annotations = { [REGISTER]: JSON.stringify(outcome.register) };
    const spec = { holderIdentity: caller };
    if (lease) {
      await client.update(LEASES, { metadata: { ...lease.metadata, annotations }, spec });
      return outcome;
    }
    const creator = shortHash(caller);
    const namespace = FENCING_NAMESPACE;
    const { items } = await client.list(LEASES, { namespace, labelSelector: `${CREATOR}=${creator}` });
    if (items.length >= MAX_REGISTERS) throw tooManyRegisters();
    const labels = { [CREATOR]: creator };
    await client.create(LEASES, { metadata: { namespace, name, labels, annotations }, spec });
    return outcome;
  }

  return {
    async apply(key, caller, operation) {
      for (let left = ATTEMPTS - 1; ; left--) {
        try {
          return await attempt(registerLeaseName(key), caller, operation);
        } catch (error) {
          if (left === 0 || !(isConflict(error) || isAlreadyExists(error))) throw error;
        }
      }
    },
  };
}
