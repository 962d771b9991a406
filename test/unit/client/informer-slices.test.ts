import assert from 'node:assert/strict';
import { once } from 'node:events';
import { PODS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import type { Client } from '../../../src/client/client.js';
import { Informer } from '../../../src/client/informer.js';

describe('an informer with a long list', () => {
  it('lets the event loop turn, and is synced only when it has delivered all', async () => {
    const items = Array.from({ length: 3_000 }, (_, at) => ({ metadata: { name: `p${at}`, resourceVersion: '1' } }));
    const client = {
      list: () => Promise.resolve({ items, resourceVersion: '1' }),
      async *watch(_: unknown, { signal }: { signal: AbortSignal }) {
        await once(signal, 'abort');
        yield* [];
      },
    } as unknown as Client;
    const informer = new Informer({ client, clock: systemClock, log: silentLogger }, PODS, { slicesFirstList: true });
    let delivered = 0;
    informer.addHandler({
      onUpsert() {
        delivered++;
        for (const endMs = performance.now() + 0.05; performance.now() < endMs;);
      },
    });
    const atTurn = new Promise<number>((resolve) => setImmediate(() => resolve(delivered)));
    await informer.start();
    await informer.synced;
    assert.equal(delivered, items.length);
    assert.ok((await atTurn) < 500, `${await atTurn} objects in one turn`);
    await informer.stop();
  });
});
