import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { FifoReader, makeFifos, openFifoWriter } from '../../../../src/node/runtime/containerd/fifos.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('the write end of a named pipe', () => {
  let directory: string;
  let path: string;

  /** `meanwhile` runs after an attempt has found no reader. */
  function open(meanwhile: () => unknown, signal = new AbortController().signal) {
    const clock = new ManualClock();
    clock.sleep = async () => {
      await meanwhile();
    };
    return openFifoWriter(clock, path, signal);
  }

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-fifo-'));
    path = join(directory, 'stdin');
    await makeFifos([path]);
  });
  afterEach(() => rm(directory, { recursive: true }));

  it('waits for a reader that is late', async () => {
    let reader!: FifoReader;
    const writer = await open(async () => (reader = await FifoReader.open(path)));
    reader.begin();
    writer?.end('input');
    assert.equal(await text(reader.socket), 'input');
  });

  it('gives up at an abort, and when the pipe is removed', async () => {
    const abort = new AbortController();
    assert.equal(await open(() => abort.abort(), abort.signal), undefined);
    assert.equal(await open(() => rm(path)), undefined);
  });
});
