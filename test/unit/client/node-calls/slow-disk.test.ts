import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { methodServer } from '../../../../src/client/node-calls/server.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { eventually } from '../../../support/eventually.js';
import { PEER, portOf } from '../../../support/node-calls.js';
import { NodeClient } from '../../../../src/client/node-calls/client.js';

describe('a call that waits for a disk', () => {
  it('breaks the silence while that disk completes writes, and only then', async () => {
    const clock = new ManualClock();
    const begun = Promise.withResolvers<void>();
    const synced = Promise.withResolvers<void>();
    let writtenBytes = 0;
    const list = () => (begun.resolve(), synced.promise.then(() => ['1.1']));
    const deps = { clock, log: silentLogger, callerOf: () => PEER, writeProgress: () => () => writtenBytes };
    const server = createServer(methodServer(deps, { 'volumes.list': list }));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    let signs = 0;
    const client = new NodeClient(systemClock, (_, options) =>
      request({ ...options, host: '127.0.0.1', port: portOf(server), agent: false }).on('information', () => signs++),
    );
    try {
      const answer = client.call('b', 'volumes.list', { volume: 'data' });
      await begun.promise;
      await clock.advance(600_000);
      for (let minute = 1; minute <= 3; minute++) {
        writtenBytes += 480_000_000;
        await clock.advance(60_000);
        await eventually('a sign of life', 10_000, () => signs >= minute);
      }
      await clock.advance(600_000);
      synced.resolve();
      assert.deepEqual(await answer, ['1.1']);
      assert.deepEqual([signs, clock.pending], [3, 0]);
    } finally {
      server.close().closeAllConnections();
    }
  });
});
