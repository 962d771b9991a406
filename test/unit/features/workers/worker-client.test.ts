import assert from 'node:assert/strict';
import { isExpired } from '../../../../src/api/errors.js';
import { PODS } from '../../../../src/api/resource.js';
import { Mirror } from '../../../../src/features/workers/machine/mirror.js';
import { WorkerClient } from '../../../../src/features/workers/machine/worker-client.js';

describe("a watch of a worker's mirror", () => {
  async function watching() {
    const [mirror, stop] = [new Mirror('w1'), new AbortController()];
    const client = new WorkerClient({ mirror, remote: () => assert.fail('a watch needs no peer') });
    const { resourceVersion } = await client.list(PODS, { resourceVersion: '0' });
    const watch = client.watch(PODS, { resourceVersion, labelSelector: 'app=web', signal: stop.signal });
    const events = watch[Symbol.asyncIterator]();
    const put = (app: string) => mirror.putLocal('pods', { metadata: { namespace: 'a', name: 'p', labels: { app } } });
    const next = () => events.next().then((step) => (step.done ? 'ended' : step.value.type));
    return { first: next(), next, put, stop };
  }

  it('reports an object that enters, changes in and leaves the selection, and ends with its signal', async () => {
    const { first, next, put, stop } = await watching();
    for (const app of ['db', 'web', 'web', 'db']) put(app);
    assert.deepEqual([await first, await next(), await next()], ['ADDED', 'MODIFIED', 'DELETED']);
    const last = next();
    stop.abort();
    assert.equal(await last, 'ended');
  });

  it('expires when its reader is too far behind', async () => {
    const { first, put } = await watching();
    for (let i = 0; i <= 10_000; i++) put('web');
    await assert.rejects(first, isExpired);
  });
});
