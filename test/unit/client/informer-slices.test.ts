import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { KubeObject } from '../../../src/api/object.js';
import { EVENTS, PODS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import type { Client } from '../../../src/client/client.js';
import { InformerSet } from '../../../src/control/controllers/informer-set.js';

describe("the controllers' informer with a long list", () => {
  for (const resource of [PODS, EVENTS]) {
    it(`of ${resource.resource} lets the event loop turn, and is synced only when it has delivered all`, async () => {
      const items = Array.from({ length: 3_000 }, (_, at) => ({ metadata: { name: `p${at}`, resourceVersion: '1' } }));
      const client = {
        list: () => Promise.resolve({ items, resourceVersion: '1' }),
        async *watch(_: unknown, { signal }: { signal: AbortSignal }) {
          await once(signal, 'abort');
          yield* [];
        },
      } as unknown as Client;
      const informer = new InformerSet({ client, clock: systemClock, log: silentLogger }).of<KubeObject>(resource);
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
  }
});
