/** How many seeded histories a suite runs: its number for CI, times `SKEIN_HISTORY_SCALE`, rounded up. */
export function historyCount(inCi: number): number {
  const scale = Number(process.env['SKEIN_HISTORY_SCALE'] ?? 1);
  if (!(scale > 0)) throw new Error('SKEIN_HISTORY_SCALE must be a positive number');
  return Math.ceil(inCi * scale);
}
