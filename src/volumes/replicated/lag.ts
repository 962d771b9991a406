/**
 * How far a volume's newest copy may lag behind it, which is what is lost with its machine. A claim reports the lag in
 * steps, so that it is not updated with each copy. Pure.
 */
export interface LastCopy {
  /** When what it has was taken. */
  readonly takenMs: number;
  /** How long it took to take and send it. */
  readonly tookMs: number;
}

export interface Lag {
  /** Undefined while this agent has made no copy. */
  readonly behindMs: number | undefined;
  /** For how long this agent has held the volume. */
  readonly heldMs: number;
  /** The machines at which copies arrive, however late. */
  readonly receivers: readonly string[];
}

/** `slow`: copies advance, but so late that none may take over, or soon will. `stopped`: they do not advance. */
export type Pace = 'follows' | 'slow' | 'stopped';

/** The share of the allowed delay from which a claim warns: 27 s by default. */
const WARNING_SHARE = 0.4;

export function paceOf({ behindMs, heldMs, receivers }: Lag, syncMs: number, maxLossMs: number): Pace {
  const warningMs = syncMs + WARNING_SHARE * (maxLossMs - syncMs);
  if (receivers.length > 0 && (behindMs ?? heldMs) >= warningMs) return 'slow';
  const lateMs = receivers.length > 0 ? warningMs : Math.min(warningMs, 4 * syncMs + 5_000);
  return behindMs !== undefined && behindMs < lateMs ? 'follows' : 'stopped';
}

const STEPS_S = [10, 20, 30, 60, 120, 300, 600, 1_800, 3_600, 21_600, 86_400];

/** The most until the next copy is there, which is late when it is later than ever. */
export const mostBehindMs = ({ takenMs, tookMs }: LastCopy, syncMs: number, nowMs: number): number =>
  Math.max(nowMs - takenMs, syncMs + tookMs);

/** @param shown the value that the claim shows now: a slightly lower one is not worth a write. */
export function shownSeconds(behindMs: number, shown?: number): number {
  const seconds = behindMs / 1000;
  if (shown !== undefined && seconds <= shown && seconds > shown / 3) return shown;
  return STEPS_S.find((step) => seconds <= step) ?? Math.ceil(seconds / 86_400) * 86_400;
}

export const durationText = (seconds: number): string =>
  seconds < 120 ? `${seconds} s` : seconds < 7_200 ? `${seconds / 60} min` : `${seconds / 3_600} h`;
