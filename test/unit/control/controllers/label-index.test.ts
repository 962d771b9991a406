import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { PODS } from '../../../../src/api/resource.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { InformerSet, withLabels } from '../../../../src/control/controllers/informer-set.js';
import { ManualClock, settle } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

const labels = fc.dictionary(fc.constantFrom('a', 'b', 'x/a'), fc.constantFrom('', '1', '2'));
const pod = fc.record({ namespace: fc.constantFrom('n', 'm'), name: fc.constantFrom('p', 'q', 'r'), labels });

describe('the index of labels', () => {
  it('finds what a scan finds, while pods come and change their labels', async () => {
    const steps = fc.array(fc.tuple(pod, labels), { maxLength: 12 });
    await fc.assert(
      fc.property(steps, async (changes) => {
        const clock = new ManualClock();
        const client = new MemoryClient({ clock, random: seededRandom(1) });
        const informers = new InformerSet({ client, clock, log: silentLogger });
        const pods = informers.of(PODS);
        await informers.start();
        await pods.synced;
        for (const [metadata, selector] of changes) {
          const present = pods.get(metadata.namespace, metadata.name);
          const next = { metadata: { ...present?.metadata, ...metadata } };
          await (present ? client.update(PODS, next) : client.create(PODS, next));
          await settle();
          const scanned = pods
            .list('n')
            .filter((one) => Object.entries(selector).every(([key, value]) => one.metadata.labels?.[key] === value));
          assert.deepEqual(new Set(withLabels(pods, 'n', selector)), new Set(scanned));
        }
        await informers.stop();
      }),
      { numRuns: 50 },
    );
  });
});
