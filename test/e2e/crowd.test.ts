/** A short run of `scripts/chaos --crowd`. `scripts/release-check crowd` exhausts every resource, beside PostgreSQL. */
import assert from 'node:assert/strict';
import type { Case } from '../chaos/crowd/findings.js';
import { crowdText } from '../chaos/crowd/report.js';
import { CrowdRun } from '../chaos/crowd/run.js';
import { rowsFile } from '../chaos/rows-file.js';
import { noHostsReason } from './harness/lab.js';
import { dump, loudlySkipped, note } from './harness/report.js';

const CASES: readonly Case[] = [
  { resource: 'disk', fault: 'none' },
  { resource: 'processes', fault: 'cut' },
];

describe('a crowded machine', function () {
  this.timeout(900_000);
  const log: string[] = [];
  // Only the time limits are wider than in a release check.
  const crowd = new CrowdRun({
    cases: CASES,
    engine: rowsFile,
    forMs: 15_000,
    patience: 2,
    log: (text) => log.push(text),
  });
  let passed = false;

  before('hosts, agents and pods are up', async function () {
    const reason = noHostsReason();
    if (reason !== undefined) {
      loudlySkipped(reason);
      this.skip();
    }
    await crowd.open();
  });
  after(async () => {
    if (noHostsReason() !== undefined) return;
    if (!passed) dump([...log, `logs of the agents: ${crowd.logDir}`].join('\n'));
    await crowd.close({ keepLogs: !passed });
  });

  it('loses no write when a pod fills its disk, and has no second writer when it is cut off without processes', async () => {
    const verdict = await crowd.run();
    const text = crowdText(verdict);
    assert.deepEqual(verdict.broken, [], text);
    assert.equal(verdict.cases.length, CASES.length, text);
    passed = true;
    for (const line of text.split('\n')) note(line);
  });
});
