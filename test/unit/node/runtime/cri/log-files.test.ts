import assert from 'node:assert/strict';
import { mkdtemp, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../../../src/base/clock.js';
import { LogCopy } from '../../../../../src/node/logs/log-copy.js';
import { fromCri } from '../../../../../src/node/runtime/cri-lines.js';
import { rotateLog } from '../../../../../src/node/runtime/cri/log-files.js';

describe('logs of a CRI runtime', () => {
  const limits = { maxBytes: 3, maxFiles: 3 };
  let folder: string;
  let path: string;
  const reopen = () => writeFile(path, '');
  const files = async () =>
    Promise.all(
      (await readdir(folder)).toSorted().map(async (name) => `${name}=${await readFile(join(folder, name), 'utf8')}`),
    );

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-cri-logs-'));
    path = join(folder, 'log');
  });
  afterEach(() => rm(folder, { recursive: true }));

  it('are rotated when full, and the oldest file is dropped', async () => {
    for (const text of ['one', 'two', 'three', 'x']) {
      await writeFile(path, text);
      await rotateLog(folder, limits, reopen);
    }
    assert.deepEqual(await files(), ['log=x', 'log.1=three', 'log.2=two']);
  });

  it('are reopened at the next look after a rotation that was cut short', async () => {
    await writeFile(path, 'one');
    await assert.rejects(rotateLog(folder, limits, () => Promise.reject(new Error('no answer'))));
    await rotateLog(folder, limits, reopen);
    assert.deepEqual(await files(), ['log=', 'log.1=one']);
  });

  it('are copied on when there is no file for a while', async () => {
    const line = (text: string) => `2026-01-01T00:00:00.1Z stdout F ${text}\n`;
    await writeFile(path, line('before'));
    await rename(path, `${path}.1`);
    const waits = Promise.withResolvers<void>();
    const timer: typeof systemClock.timer = (ms, callback) => {
      waits.resolve();
      return systemClock.timer(ms, callback);
    };
    const clock = { ...systemClock, timer };
    const to = join(folder, 'copy');
    const copy = new LogCopy(clock, { from: path, to, limits: { maxBytes: 1 << 20, maxFiles: 2 } });
    const done = copy.run();
    await Promise.race([waits.promise, done]);
    await writeFile(path, line('after'));
    copy.end();
    await done;
    assert.equal(await readFile(to, 'utf8'), line('before') + line('after'));
  });

  it("have their times in UTC, whatever the machine's zone", () => {
    const times = ['2026-01-01T01:30:00.123456789+02:00', '2025-12-31T23:30:00+00:00'];
    assert.deepEqual(
      times.map((time) => fromCri(`${time} stdout F text`)?.time),
      ['2025-12-31T23:30:00.123456789Z', '2025-12-31T23:30:00Z'],
    );
  });
});
