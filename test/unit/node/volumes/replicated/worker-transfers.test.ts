import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { PassThrough } from 'node:stream';
import { silentLogger } from '../../../../../src/base/log.js';
import { paced, STALL_MS, TRANSFER_MS } from '../../../../../src/node/volumes/replicated/pace.js';
import {
  fetchFrom,
  MAX_FETCHES_PER_WORKER,
  transferHandler,
  type NodeRequest,
} from '../../../../../src/node/volumes/replicated/transfer.js';
import { ManualClock } from '../../../../../src/testing/manual-clock.js';

describe('a transfer with a worker', () => {
  async function endOf(bytesPerMinute: number) {
    const clock = new ManualClock();
    const began = clock.monotonicMs();
    const stream = paced(clock).on('error', () => undefined);
    for (stream.resume(); !stream.destroyed; await clock.advance(60_000)) stream.write(Buffer.alloc(bytesPerMinute));
    return [stream.errored?.message, clock.monotonicMs() - began];
  }

  it('ends when it only trickles', async () => {
    assert.deepEqual(await endOf(100), ['the transfer has stalled', STALL_MS]);
  });

  it('goes on while it makes progress, but not for ever', async () => {
    assert.deepEqual(await endOf(64 * 1024), ['the transfer takes too long', TRANSFER_MS]);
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
    const handler = transferHandler(receiver, silentLogger, {
      clock,
      nameOf: ({ headers: { from } }) => (from === 'peer' ? undefined : from),
    });
    const server = createServer((...both) => void handler(...both)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const as: NodeRequest = (from, method, path) =>
      request({ host: '127.0.0.1', port, method, path, agent: false, headers: { from } });
    try {
      await fetchFrom(as, 'peer', 'data/1.1');
      for (let count = 0; count < MAX_FETCHES_PER_WORKER; count++) await fetchFrom(as, 'w1', 'data/as/clone-a');
      await assert.rejects(fetchFrom(as, 'w1', 'data/1.1'), /status 409: w1 is fetching 8 volumes already/);
      await fetchFrom(as, 'w2', 'data/1.1');
      const closed = sources.slice(1).map((source) => new Promise((resolve) => source.once('close', resolve)));
      await clock.advance(STALL_MS);
      await Promise.all(closed);
      assert.equal(sources[0]?.destroyed, false);
    } finally {
      server.close().closeAllConnections();
    }
  });
});
