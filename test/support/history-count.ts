/** CI runs this share of the histories, and `scripts/release-check breadth` runs all. */
const SHARE = process.env['SKEIN_TEST_BREADTH'] === '0' ? 0.2 : 1;

/** How many seeded histories a suite runs: its usual number, times `SKEIN_HISTORY_SCALE`, rounded up. */
export function historyCount(usual: number): number {
  const scale = Number(process.env['SKEIN_HISTORY_SCALE'] ?? SHARE);
  if (!(scale > 0)) throw new Error('SKEIN_HISTORY_SCALE must be a positive number');
  return Math.ceil(usual * scale);
}
