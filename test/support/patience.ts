/**
 * The factor for deadlines that only keep a test from hanging. `npm test` sets it to 10, because it must pass on a slow or busy
 * machine. CI keeps it at 1, so that code that has become very slow still fails there.
 */
export const PATIENCE = Number(process.env['SKEIN_TEST_PATIENCE'] ?? 1);
if (!(PATIENCE >= 1)) throw new Error('SKEIN_TEST_PATIENCE must be a number of at least 1');
