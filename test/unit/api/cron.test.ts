import assert from 'node:assert/strict';
import { CronError, parseCron } from '../../../src/api/cron.js';

describe('cron schedules', () => {
  it('read the durations of @every', () => {
    assert.deepEqual(parseCron('@every 1h1.5m500ms'), { kind: 'every', seconds: 3690 });
    assert.deepEqual(parseCron('@every -1s'), { kind: 'every', seconds: 1 });
    for (const wrong of ['', '1', 's', '1s1', '1.2.3s']) assert.throws(() => parseCron(`@every ${wrong}`), CronError);
  });

  it('refuse a long, almost valid duration without backtracking', () => {
    assert.throws(() => parseCron(`@every ${'11s'.repeat(100_000)}x`), CronError);
  });
});
