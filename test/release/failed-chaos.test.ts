/** Replays the seed that `scripts/chaos` once failed on, up to the fault that failed. Run by `scripts/release-check chaos`. */
import assert from 'node:assert/strict';
import { callCounts } from '../chaos/calls.js';
import { rowsFile } from '../chaos/rows-file.js';
import { ChaosRun } from '../chaos/run.js';
import { DEFAULT_LIMITS, verdictText } from '../chaos/verdict.js';
import { HttpLoad } from '../e2e/harness/http-load.js';
import { note } from '../e2e/harness/report.js';

const FAULTS = 11;
const LAST_FAULT = 'split h2 h3 | h1';
const MAJORITY = [2, 3];
/** If the earlier faults have left h1 without a replica, its Service does not answer until the split ends. See test/README.md. */
const KNOWN_ISSUE = `${LAST_FAULT}: the Service did not answer`;

describe('chaos seed 283237', function () {
  this.timeout(1_200_000);
  let splitAtMs = Infinity;
  let hasPassed = false;
  const chaos = new ChaosRun({
    seed: 283237,
    hosts: 3,
    forMs: Infinity,
    maxFaults: FAULTS,
    database: rowsFile,
    log(text) {
      if (text.startsWith(LAST_FAULT)) splitAtMs = Date.now();
      note(text);
    },
  });

  before(() => chaos.open());
  after(() => chaos.close({ keepLogs: !hasPassed }));

  it('breaks no promise but that of its known issue, and only on the side of the minority', async () => {
    const { cluster } = chaos.stage;
    const service = await (await cluster.api(1)).get('/api/v1/namespaces/default/services/web');
    const url = `http://${service.spec.clusterIP}/`;
    const loads = MAJORITY.map((host) => new HttpLoad(cluster.lab, host, url, { perSecond: 2, timeoutMs: 1_500 }));
    const stopLoads = () => Promise.all(loads.map((load) => load.stop()));
    const verdict = await chaos.run().catch(async (error: unknown) => {
      await stopLoads();
      throw error;
    });
    const endMs = Date.now();
    const calls = await stopLoads();

    const text = verdictText(verdict);
    for (const line of text.trimEnd().split('\n')) note(line);
    const split = verdict.faults[FAULTS - 1];
    assert.equal(split?.fault, LAST_FAULT);
    const others = verdict.broken.filter((problem) => !problem.startsWith(KNOWN_ISSUE));
    assert.deepEqual(others, []);
    assert.ok(split.calls.others.outageMs <= split.lastedMs + DEFAULT_LIMITS.outageMs, 'h1 is served after the split');
    for (const [i, notes] of calls.entries()) {
      const { made, outageMs } = callCounts(notes, splitAtMs, endMs);
      assert.ok(made > 0 && outageMs <= DEFAULT_LIMITS.outageMs, `h${MAJORITY[i]} had no answer for ${outageMs} ms`);
    }
    hasPassed = true;
  });
});
