/** The messages between the two clusters of a protection. The parsers bound every field and drop unknown ones. Pure. */
import { isRecord } from '../../../base/is-record.js';
import { badRequest } from '../../../api/errors.js';
import type { Phase, ProtectionSpec } from '../../../api/federation/protection.js';
import { isName } from '../lease/lease-calls.js';
import { isEpoch } from '../lease/register.js';
import type { ClaimSource } from './data.js';
import type { Readiness } from './state.js';

export const OFFERS_METHOD = 'protection.v1.offers';
export const REPORT_METHOD = 'protection.v1.report';
export const OBJECTS_METHOD = 'protection.v1.objects';

const MAX_OFFERS = 1_024;
export const MAX_OFFERED_CLAIMS = 64;
/** Problems and objects that a status names. */
export const MAX_LINES = 20;
const MAX_LINE = 400;
const MAX_SOURCE = 2_048;
const PHASES: readonly unknown[] = ['Starting', 'Active', 'Stopping', 'HandingOver', 'Demoting', 'Dormant'];

/** A protection for which the caller is meant to be the standby. */
export interface Offer {
  readonly namespace: string;
  readonly id: string;
  readonly mode: ProtectionSpec['mode'];
  readonly witnessId?: string | undefined;
}

export type Settings = Pick<ProtectionSpec, 'overrides' | 'emptyClaims' | 'maxDataAgeSeconds' | 'volumesMayDiverge'>;

export interface Report {
  readonly epoch: number;
  readonly phase: Phase;
  /** A majority has just confirmed this state. */
  readonly current: boolean;
  readonly released?: boolean | undefined;
  readonly ending?: boolean | undefined;
  /** The digest of the objects that the home has, or that the standby has stored. */
  readonly digest?: string | undefined;
  /** The original's settings; the schema of the Protection validates them. */
  readonly settings?: Settings | undefined;
  readonly claims?: readonly (readonly [string, ClaimSource])[] | undefined;
  /** Why the home sends no objects. */
  readonly problem?: string | undefined;
  /** The id of the sender's request to move the namespace in this epoch. */
  readonly request?: string | undefined;
  readonly readiness?: Readiness | undefined;
}

/** The response that the other cluster has no such protection, with the reason. */
export interface Absence {
  readonly absent: string;
}

export const fieldsOf = (value: unknown): Record<string, unknown> => (isRecord(value) ? value : {});
const listOf = (value: unknown, limit: number): unknown[] => (Array.isArray(value) ? value.slice(0, limit) : []);
const nameOf = (value: unknown) => (isName(value) ? value : undefined);

/** Fit for a condition and a terminal. */
export const lineOf = (value: unknown): string =>
  (typeof value === 'string' ? value : '').slice(0, MAX_LINE).replaceAll(/\p{Cc}/gu, ' ');
export const linesOf = (value: unknown): string[] => listOf(value, MAX_LINES).map(lineOf);

function pairsOf<T>(value: unknown, parse: (value: unknown) => T): [string, T][] {
  return listOf(value, MAX_OFFERED_CLAIMS).flatMap((pair): [string, T][] => {
    const [name, item] = listOf(pair, 2);
    return isName(name) ? [[name, parse(item)]] : [];
  });
}

function parseClaim(value: unknown): ClaimSource {
  const { type, why, source, final } = fieldsOf(value);
  if (type === 'unbound') return { type };
  if (type === 'copied' && JSON.stringify(source ?? null).length <= MAX_SOURCE)
    return { type, source, final: nameOf(final) };
  return { type: 'uncopied', why: lineOf(why) };
}

function parseReadiness(value: unknown): Readiness | undefined {
  const { checkedAtMs, ageSeconds, blockers, problems, snapshots } = fieldsOf(value);
  if (typeof checkedAtMs !== 'number' || typeof ageSeconds !== 'number') return undefined;
  return {
    checkedAtMs,
    ageSeconds: Math.min(Math.max(0, ageSeconds), 2 ** 30),
    blockers: linesOf(blockers),
    problems: linesOf(problems),
    snapshots: pairsOf(snapshots, lineOf),
  };
}

export function parseReport(value: unknown): Report | Absence {
  const fields = fieldsOf(value);
  if (typeof fields['absent'] === 'string') return { absent: lineOf(fields['absent']) };
  const { epoch, phase, settings, claims, problem } = fields;
  if (!isEpoch(epoch) || !PHASES.includes(phase)) throw badRequest('the other cluster sent a malformed report');
  return {
    epoch,
    phase: phase as Phase,
    current: fields['current'] === true,
    released: fields['released'] === true,
    ending: fields['ending'] === true,
    digest: nameOf(fields['digest']),
    settings: isRecord(settings) ? settingsOf(settings) : undefined,
    claims: claims === undefined ? undefined : pairsOf(claims, parseClaim),
    problem: lineOf(problem) || undefined,
    request: nameOf(fields['request']),
    readiness: parseReadiness(fields['readiness']),
  };
}

export const settingsOf = ({ overrides, emptyClaims, maxDataAgeSeconds, volumesMayDiverge }: Settings): Settings => ({
  ...(overrides === undefined ? {} : { overrides }),
  ...(emptyClaims === undefined ? {} : { emptyClaims }),
  ...(maxDataAgeSeconds === undefined ? {} : { maxDataAgeSeconds }),
  ...(volumesMayDiverge === undefined ? {} : { volumesMayDiverge }),
});

export function parseOffers(value: unknown): Offer[] {
  return listOf(value, MAX_OFFERS).flatMap((one): Offer[] => {
    const { namespace, id, mode, witnessId } = fieldsOf(one);
    if (!isName(namespace) || !isName(id) || (mode !== 'Available' && mode !== 'Exclusive')) return [];
    return [{ namespace, id, mode, witnessId: mode === 'Exclusive' ? nameOf(witnessId) : undefined }];
  });
}
