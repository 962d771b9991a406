import assert from 'node:assert/strict';
import { Readable } from 'node:stream';
import { lastOf, MAX_TAIL_CHARS } from '../../../../src/node/logs/merge-by-time.js';

const last = (lines: string[], count?: number) => Readable.from(lastOf(Readable.from(lines), count)).toArray();

describe('the last lines of a sequence', () => {
  it('are as many as asked for', async () => {
    const lines = Array.from({ length: 100 }, (_, i) => `line ${i}`);
    for (const count of [0, 1, 7, 100]) assert.deepEqual(await last(lines, count), lines.slice(100 - count));
    assert.deepEqual(await last(lines, 1e9), lines);
    assert.deepEqual(await last(lines), lines);
  });

  it('are fewer when they are very long', async () => {
    const long = 'x'.repeat(MAX_TAIL_CHARS / 4);
    const kept = (await last([...Array.from({ length: 20 }, () => long), 'end'], 100)) as string[];
    assert.deepEqual(
      kept.map(({ length }) => length),
      [long.length, long.length, long.length, 3],
    );
  });
});
