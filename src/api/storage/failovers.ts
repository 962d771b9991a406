/** The failovers that a user may not have heard of yet. Pure. */
import type { PersistentVolumeClaim } from '../types/core-v1.js';
import { FAILED_OVER } from './claims.js';

/** The reason of the condition `Copied` while a volume's writer is lost and no copy has taken over. */
export const WRITER_NOT_READY = 'WriterNotReady';

/**
 * On a claim, for a user who may not write Leases: a copy may take over from its lost writer. The value is the
 * `lastProbeTime` of the condition that named the missing writes, so it never applies to a later loss.
 */
export const FAIL_OVER = 'volumes.skein.dev/fail-over';

export const lostWriterOf = ({ status }: PersistentVolumeClaim) =>
  status?.conditions?.find(({ reason }) => reason === WRITER_NOT_READY);

/** What a user who sees only the claim confirms, and the merge patch that asks for it. Undefined if they cannot ask. */
export function failoverByClaim(claim: PersistentVolumeClaim) {
  const { message = '', lastProbeTime } = lostWriterOf(claim) ?? {};
  if (!lastProbeTime) return undefined;
  const { namespace, name, uid } = claim.metadata;
  return {
    text: [
      `${namespace}/${name}: ${message.split('. ')[0]}.`,
      'That includes acknowledged writes and any rewind. The other claims of its pod fail over too.',
    ],
    patch: { metadata: { uid, annotations: { [FAIL_OVER]: lastProbeTime } } },
  };
}

const RECENT_MS = 7 * 86_400_000;

/** A sentence for each claim whose writer is lost. */
export const lostWriters = (claims: readonly PersistentVolumeClaim[]): string[] =>
  claims.flatMap((claim) => {
    const condition = lostWriterOf(claim);
    return condition ? `volume ${claim.metadata.name}: ${condition.message}` : [];
  });

/** A sentence for each claim that failed over in the last week. */
export const recentFailovers = (claims: readonly PersistentVolumeClaim[], nowMs: number): string[] =>
  claims.flatMap(({ metadata, status }) => {
    const { lastTransitionTime = '', message = '' } =
      status?.conditions?.find(({ type }) => type === FAILED_OVER) ?? {};
    return nowMs - Date.parse(lastTransitionTime) < RECENT_MS ? `volume ${metadata.name} failed over. ${message}` : [];
  });
