import assert from 'node:assert/strict';
import { request } from 'node:http';
import { PassThrough } from 'node:stream';
import { STALL_MS } from '../../../../src/base/progress.js';
import { paced, SLOWEST } from '../../../../src/volumes/subvolumes/pace.js';
import {
  CopyTransport,
  MAX_FETCHES_PER_WORKER,
  ONLY,
  transferHandlers,
} from '../../../../src/volumes/replicated/transfer.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { NodeClient } from '../../../../src/client/node-calls/client.js';
import { PEER, portOf, serveMethods, workerNamed } from '../../../support/node-calls.js';

describe('a transfer with a worker', () => {
  async function endOf(bytesPerMinute: number) {
    const clock = new ManualClock();
    const began = clock.monotonicMs();
    const stream = paced(clock).on('error', () => undefined);
    for (stream.resume(); !stream.destroyed; await clock.advance(60_000)) stream.write(Buffer.alloc(bytesPerMinute));
    return [stream.errored?.message, clock.monotonicMs() - began];
  }

  it('ends when it only trickles', async () => {
    assert.deepEqual(await endOf(100), ['the transfer has stalled: no progress for 120 s', STALL_MS]);
  });

  it('goes on while it makes progress, but not for ever', async () => {
    assert.deepEqual(await endOf(64 * 1024), ['the transfer has stalled: no progress for 21600 s', SLOWEST.stallMs]);
  });

  it('may take days on a link of 1 Mbit/s', async () => {
    const clock = new ManualClock();
    const stream = paced(clock).resume();
    const minute = Buffer.alloc(7_500_000);
    for (let minutes = 0; minutes < 2 * 24 * 60; minutes++) {
      stream.write(minute);
      await clock.advance(60_000);
    }
    assert.equal(stream.destroyed, false);
    stream.destroy();
  });

  it("is refused beside too many fetches of that worker, which end at their deadline, unlike a peer's", async () => {
    const clock = new ManualClock();
    const sources: PassThrough[] = [];
    const read = () => {
      const source = new PassThrough();
      source.write('begun');
      sources.push(source);
      return Promise.resolve(source);
    };
    const receiver = { read, clone: read, list: () => Promise.resolve([]), receive: () => Promise.resolve() };
    const server = await serveMethods(transferHandlers(receiver, clock), ({ headers: { from = '' } }) =>
      from === 'peer' ? PEER : workerNamed(from),
    );
    const as = new CopyTransport(
      new NodeClient(clock, (from, options) =>
        request({ ...options, host: '127.0.0.1', port: portOf(server), agent: false, headers: { from } }),
      ),
    );
    try {
      await as.fetch('peer', 'data', ONLY);
      for (let count = 0; count < MAX_FETCHES_PER_WORKER; count++) await as.clone('w1', 'data', 'clone-a');
      await assert.rejects(as.fetch('w1', 'data', ONLY), /status 409: w1 is fetching 8 volumes already/);
      await as.fetch('w2', 'data', ONLY);
      const closed = sources.slice(1).map((source) => new Promise((resolve) => source.once('close', resolve)));
      await clock.advance(STALL_MS);
      await Promise.all(closed);
      assert.equal(sources[0]?.destroyed, false);
    } finally {
      server.close().closeAllConnections();
    }
  });
});
