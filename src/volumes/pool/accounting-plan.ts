/**
 * Decides when the kernel keeps the counts of a pool's quota groups (ADR 86). Pure.
 *
 * To count, btrfs looks up every owner of every extent of a snapshot that is deleted, and writers wait for that in the
 * next commit. The work grows with the extents times the snapshots, and each round of copies deletes one.
 *
 * | state | becomes | when |
 * |---|---|---|
 * | counting | paused | commits have taken {@link MAX_DEBT_MS} beyond their share of the time, and the trees are large |
 * | paused | counting | the pause has lasted its time, and commits are short |
 */
const MINUTE_MS = 60_000;
/** The share of the time that commits may take. */
const ALLOWED_SHARE = 1 / 20;
export const MAX_DEBT_MS = 250;
/** With smaller trees, a slow commit is due to the disk. About 20,000 extents or 10,000 files. */
export const MIN_TREE_BYTES = 4 * 2 ** 20;
/** To count again, the kernel scans all extents. That starts only after commits have been short for this long. */
export const CALM_MS = MINUTE_MS;
const CALM_SHARE = 1 / 100;
export const FIRST_PAUSE_MS = 10 * MINUTE_MS;
export const LONGEST_PAUSE_MS = 24 * 60 * MINUTE_MS;

export interface Sample {
  /** Monotonic. */
  readonly atMs: number;
  /** The time that all commits so far have taken. */
  readonly commitMs: number;
}

export interface AccountingState {
  readonly isPaused: boolean;
  readonly sinceMs: number;
  /** The least length of this pause, or of the last one. Zero before the first. */
  readonly pauseMs: number;
  /** While counting, the last sample. In a pause, the first of the period in which it is judged. */
  readonly sample: Sample;
  readonly debtMs: number;
}

export const firstState = (sample: Sample): AccountingState => ({
  isPaused: false,
  sinceMs: sample.atMs,
  pauseMs: 0,
  sample,
  debtMs: 0,
});

export function nextState(state: AccountingState, sample: Sample, treeBytes: () => number): AccountingState {
  const passedMs = sample.atMs - state.sample.atMs;
  const spentMs = sample.commitMs - state.sample.commitMs;
  const lastedMs = sample.atMs - state.sinceMs;
  if (state.isPaused) {
    if (passedMs < CALM_MS) return state;
    const isOver = lastedMs >= state.pauseMs && spentMs <= passedMs * CALM_SHARE;
    return isOver ? { ...firstState(sample), pauseMs: state.pauseMs } : { ...state, sample };
  }
  const debtMs = Math.max(0, state.debtMs + spentMs - passedMs * ALLOWED_SHARE);
  if (debtMs < MAX_DEBT_MS) return { ...state, sample, debtMs };
  if (treeBytes() < MIN_TREE_BYTES) return { ...state, sample, debtMs: 0 };
  // An attempt that fails costs a scan and some slow commits, so attempts get rarer.
  const pauseMs = lastedMs < state.pauseMs ? Math.min(4 * state.pauseMs, LONGEST_PAUSE_MS) : FIRST_PAUSE_MS;
  return { isPaused: true, sinceMs: sample.atMs, pauseMs, sample, debtMs: 0 };
}

/** By series, the first release that frees the reservations of writes while it does not count. All from 6.9 do. */
const FIXED_IN: Readonly<Record<number, number>> = { 1: 84, 6: 24, 7: 12, 8: 3 };

/**
 * Whether a pause is safe. On other kernels, writes would in the end fail with EDQUOT.
 * @param versions begins with the kernel's release. Debian and Ubuntu give its true patch level only in later texts.
 */
export function mayPauseOn(versions: string): boolean {
  const [, major = 0, minor = 0] = (/^(\d+)\.(\d+)/.exec(versions) ?? []).map(Number);
  if (major !== 6 || minor >= 9) return major >= 6;
  return versions
    .split(/[^\d.]/)
    .map((word) => word.split('.').map(Number))
    .some(
      ([first, second, level = 0]) => first === major && second === minor && level >= (FIXED_IN[minor] ?? Infinity),
    );
}
