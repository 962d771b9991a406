import assert from 'node:assert/strict';
import { mkdtemp, open, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FileSink } from '../../../../src/platform/observability/file-sink.js';
import { eventually } from '../../../support/eventually.js';

describe('a log in a file', () => {
  it('keeps the order of lines, and counts those that came faster than the disk took them', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-sink-'));
    const file = await open(join(directory, 'log'), 'a');
    const sink = new FileSink(file.fd, (count) => `dropped ${count}\n`);
    const lines = Array.from({ length: 2_000 }, (_, n) => String(n).padEnd(1_023));
    for (const line of lines) sink.write(`${line}\n`);
    const { value } = await eventually('the loss is reported', 30_000, async () => {
      const text = await readFile(join(directory, 'log'), 'utf8');
      return /dropped \d+\n$/.test(text) && text.split('\n').slice(0, -1);
    });
    await file.close();
    await rm(directory, { recursive: true });
    const kept = value.length - 1;
    assert.ok(kept > 1_000);
    assert.deepEqual(value, [...lines.slice(0, kept), `dropped ${lines.length - kept}`]);
  });
});
