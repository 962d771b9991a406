import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../../../src/base/clock.js';
import { readLog } from '../../../../../src/node/runtime/containerd/logs.js';

const inParts = (line: string) => ['P li\n', `F ${line.slice(2)}`].map((part) => `2026-01-01T00:00:00Z stdout ${part}`);

describe('the tail of a containerd log', function () {
  this.timeout(60_000);
  const lines = Array.from({ length: 15_000 }, (_, i) => `line ${i}\n`);
  let folder: string;

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'containerd-log-'));
    await writeFile(join(folder, 'log.1'), lines.slice(0, 10_000).flatMap(inParts).join(''));
    await writeFile(join(folder, 'log'), lines.slice(10_000).flatMap(inParts).join(''));
  });
  after(() => rm(folder, { recursive: true }));

  for (const tailLines of [0, 3, 8_000, 1e9]) {
    it(`has the last ${tailLines} lines, whether or not they fit in the buffer`, async () => {
      const options = {
        follow: false,
        tailLines,
        sinceMs: undefined,
        timestamps: false,
        signal: new AbortController().signal,
      };
      const parts: Uint8Array[] = [];
      for await (const { data } of readLog(systemClock, folder, () => false, options)) parts.push(data);
      assert.equal(Buffer.concat(parts).toString(), lines.slice(Math.max(0, lines.length - tailLines)).join(''));
    });
  }
});
