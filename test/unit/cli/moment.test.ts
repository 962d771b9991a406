import assert from 'node:assert/strict';
import { linesUntil } from '../../../src/cli/log-window.js';
import { localText, momentOf } from '../../../src/cli/moment.js';

describe('--since and --until', () => {
  const nowMs = new Date(2027, 2, 1, 9, 30).getTime();

  it('take durations, local times and days', () => {
    const wanted = {
      '90m': '2027-03-01 08:00',
      '2d': '2027-02-27 09:30',
      '3:00': '2027-03-01 03:00',
      '23:00': '2027-02-28 23:00',
      today: '2027-03-01 00:00',
      'yesterday 23:15': '2027-02-28 23:15',
      '2027-01-31': '2027-01-31 00:00',
      '2027-01-31T03:04:05.5': '2027-01-31 03:04',
    };
    for (const [text, time] of Object.entries(wanted))
      assert.equal(localText(momentOf('--since', text, nowMs)), time, text);
    assert.equal(
      momentOf('--since', '2027-01-31T03:00:00.123456789+01:00', nowMs),
      Date.UTC(2027, 0, 31, 2, 0, 0, 123),
    );
    assert.equal(momentOf('--since', '1800000000', nowMs), 1.8e12);
  });

  it('refuse what is no time', () => {
    for (const text of ['', ' ', '5', '24:00', '2027-02-30', '2027-13-01', 'tomorrow', '-5m'])
      assert.throws(() => momentOf('--until', text, nowMs), /--until: .* is not a duration/, text);
  });

  it('end a log without reading the rest', async () => {
    async function* lines() {
      for (let at = 0; ; at++)
        yield await Promise.resolve([
          { time: new Date(at).toISOString(), pod: '', container: '', text: String(at), missingNode: undefined },
        ]);
    }
    const texts = async (tail?: number) =>
      (await Array.fromAsync(linesUntil(lines(), 2, tail)))
        .flat()
        .map(({ text }) => text)
        .join();
    assert.deepEqual([await texts(), await texts(2), await texts(0)], ['0,1,2', '1,2', '']);
  });
});
