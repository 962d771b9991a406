import assert from 'node:assert/strict';
import { useCluster } from '../../e2e/harness/cluster.js';
import { randomArrivals, request, Sleepers, until } from '../../e2e/harness/sleep.js';

describe('requests that arrive at random while pods fall asleep', function () {
  this.timeout(900_000);
  const pods = new Sleepers(useCluster(1));

  it('are all answered during 200 sleeps', async () => {
    const ports = Array.from({ length: 60 }, (_, index) => 30_000 + index);
    for (const port of ports) await pods.add(`web-${port}`, { port });
    const urls = ports.map((port) => pods.url(port));
    for (const url of urls) await until(`${url} answers`, () => request(url));
    const { sleeps, requests, failures } = await randomArrivals(urls, 200);
    console.log(`${requests} requests, ${sleeps} sleeps`);
    assert.deepEqual(failures, []);
    const restarted = (await pods.list('pods')).filter(({ status }) => status.containerStatuses[0].restartCount > 0);
    assert.deepEqual(restarted, []);
  });
});
