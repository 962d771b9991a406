/**
 * The lease of an exclusive namespace, as the third site and the standby each keep it. Pure.
 *
 * A register has no clock. Every change raises `version`. Whoever wants to take it watches one version for
 * `SITE_TAKEOVER_MS` on its own clock, and then names that version: so a restart of the site, or a peer that answers in
 * place of another, cannot shorten the wait.
 */
import { isRecord } from '../../../base/is-record.js';

export const MAX_EPOCH = 2 ** 31;

export interface Register {
  /** A cluster id. */
  readonly holder: string;
  readonly epoch: number;
  readonly version: number;
  /** Every node of the holder stops the namespace's pods when the lease runs out. */
  readonly armed: boolean;
}

export type Operation =
  | { readonly type: 'read' }
  | { readonly type: 'renew'; readonly epoch: number; readonly armed: boolean }
  /** `version` is 0 for a register that does not exist. */
  | { readonly type: 'take'; readonly epoch: number; readonly version: number }
  | { readonly type: 'remove' };

export interface Outcome {
  readonly accepted: boolean;
  readonly register?: Register | undefined;
}

/**
 * A higher epoch is accepted without waiting: it comes only from a handover, a completed takeover or an administrator.
 * Equal epochs of two clusters come only from administrators, and the lower id wins, as it does between the clusters
 * themselves.
 */
export const outranks = (one: Pick<Register, 'holder' | 'epoch'>, other: Pick<Register, 'holder' | 'epoch'>): boolean =>
  one.epoch > other.epoch || (one.epoch === other.epoch && one.holder < other.holder);

/**
 * Whether the home has declared that it stops its pods. If two registers differ, there is no way to know which of them
 * it renewed last.
 */
export function areArmed(registers: readonly (Register | undefined)[], home: string, epoch: number): boolean {
  const renewed = registers.filter((one) => one?.holder === home && one.epoch >= epoch);
  return renewed.length > 0 && renewed.every((one) => one?.armed);
}

export function applyOperation(register: Register | undefined, holder: string, operation: Operation): Outcome {
  const refused = { accepted: false, register };
  const version = register?.version ?? 0;
  switch (operation.type) {
    case 'read':
      return refused;
    case 'renew': {
      const { epoch, armed } = operation;
      if (register && outranks(register, { holder, epoch })) return refused;
      return { accepted: true, register: { holder, epoch, armed, version: version + 1 } };
    }
    case 'take': {
      const { epoch } = operation;
      if (operation.version !== version || epoch <= (register?.epoch ?? 0)) return refused;
      return { accepted: true, register: { holder, epoch, armed: false, version: version + 1 } };
    }
    case 'remove':
      return register?.holder === holder ? { accepted: true } : refused;
  }
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;
export const isEpoch = (value: unknown): value is number => isCount(value) && value > 0 && value <= MAX_EPOCH;

export function parseRegister(value: unknown): Register | undefined {
  if (!isRecord(value)) return undefined;
  const { holder, epoch, version, armed } = value;
  if (typeof holder !== 'string' || !isEpoch(epoch) || !isCount(version)) return undefined;
  return { holder, epoch, version, armed: armed === true };
}

export function parseOperation(value: unknown): Operation | undefined {
  if (!isRecord(value)) return undefined;
  const { type, epoch, version, armed } = value;
  if (type === 'read' || type === 'remove') return { type };
  if (!isEpoch(epoch)) return undefined;
  if (type === 'renew') return { type, epoch, armed: armed === true };
  return type === 'take' && isCount(version) ? { type, epoch, version } : undefined;
}
