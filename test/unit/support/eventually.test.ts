import assert from 'node:assert/strict';
import { eventually, waiter } from '../../support/eventually.js';

describe('eventually', () => {
  for (const value of [false, undefined, null, 0, ''])
    it(`times out on ${JSON.stringify(value)}`, () =>
      assert.rejects(
        eventually('it', 5, () => value, { pollMs: 1, describe: () => 'the state' }),
        /^Error: it: not within 5 ms\nthe state$/,
      ));

  it('returns the first truthy value, and acts between the probes', async () => {
    let count = 0;
    assert.equal(await waiter(10_000, { pollMs: 1, between: () => count++ })(() => count > 2 && count), 3);
  });

  it('reports the last error at the timeout, or the first one at once', async () => {
    const probe = () => Promise.reject(new Error('refused'));
    await assert.rejects(eventually('it', 5, probe, { pollMs: 1 }), /it: not within 5 ms: refused/);
    await assert.rejects(eventually('it', 60_000, probe, { failOnError: true }), /^Error: refused$/);
  });
});
