/** The failovers that a user may not have heard of yet. Pure. */
import type { PersistentVolumeClaim } from '../types/core-v1.js';
import { FAILED_OVER } from './claims.js';

/** The reason of the condition `Copied` while a volume's writer is lost and no copy has taken over. */
export const WRITER_NOT_READY = 'WriterNotReady';

const RECENT_MS = 7 * 86_400_000;

/** A sentence for each claim whose writer is lost. */
export const lostWriters = (claims: readonly PersistentVolumeClaim[]): string[] =>
  claims.flatMap(({ metadata, status }) => {
    const condition = status?.conditions?.find(({ reason }) => reason === WRITER_NOT_READY);
    return condition ? `volume ${metadata.name}: ${condition.message}` : [];
  });

/** A sentence for each claim that failed over in the last week. */
export const recentFailovers = (claims: readonly PersistentVolumeClaim[], nowMs: number): string[] =>
  claims.flatMap(({ metadata, status }) => {
    const { lastTransitionTime = '', message = '' } =
      status?.conditions?.find(({ type }) => type === FAILED_OVER) ?? {};
    return nowMs - Date.parse(lastTransitionTime) < RECENT_MS ? `volume ${metadata.name} failed over. ${message}` : [];
  });
