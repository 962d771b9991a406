import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { newestRun } from '../../../../../src/control/controllers/cronjob/plan.js';
import { scheduleOf } from '../../../../../src/api/cron-times.js';

const HOUR_MS = 3_600_000;
const FROM_MS = Date.parse('2026-03-20T00:00:00Z');

describe('the newest run that was missed', () => {
  it('is the last one before now, also of schedules with gaps and in zones that change their clocks', async () => {
    const schedules = fc
      .tuple(
        fc.constantFrom('0', '30', '*/20', '5,10'),
        fc.constantFrom('*', '9-17', '6-16/4', '0', '2'),
        fc.constantFrom('*', '1', '28-31'),
        fc.constantFrom('*', '1-5', '0'),
      )
      .map(([minute, hour, day, weekday]) => `${minute} ${hour} ${day} * ${weekday}`);
    const zones = fc.constantFrom('UTC', 'Europe/Berlin', 'Asia/Kolkata', 'America/New_York');
    const moments = fc.tuple(fc.nat(240), fc.nat(120));
    const property = fc.property(schedules, zones, moments, (text, zone, [since, elapsed]) => {
      const schedule = scheduleOf(text, zone);
      const earliest = FROM_MS + since * HOUR_MS;
      const now = earliest + elapsed * HOUR_MS;
      let last: number | undefined;
      for (let at = schedule.next(earliest); at !== undefined && at <= now; at = schedule.next(at)) last = at;
      assert.equal(newestRun(schedule, earliest, now).newest, last, `${text} in ${zone}`);
    });
    await fc.assert(property, { seed: 20_261_218, numRuns: 60 });
  });

  it('keeps the distance of @every', () => {
    const schedule = scheduleOf('@every 7m');
    const { newest, missed } = newestRun(schedule, FROM_MS, FROM_MS + 24 * HOUR_MS);
    assert.equal(newest, FROM_MS + 205 * 7 * 60_000);
    assert.equal(missed, 205);
  });
});
