/** More applications than a machine of 1.5 GiB holds at once. */
import assert from 'node:assert/strict';
import { isSleeping } from '../../../src/api/skein/sleep.js';
import { useCluster } from '../../e2e/harness/cluster.js';
import { useProject } from '../../e2e/harness/compose.js';
import { request, Sleepers, until } from '../../e2e/harness/sleep.js';
import { loadApplications } from './images.js';

function holding(mebibytes: number, port: number, sleepAfter = '') {
  const program = `import http.server as h\nheld = b'x' * ${mebibytes * 2 ** 20}\nh.HTTPServer(('', 80), h.SimpleHTTPRequestHandler).serve_forever()`;
  return {
    image: 'applications:skein',
    init: true,
    command: ['python3', '-c', program],
    ports: [`${port}:80`],
    'x-skein': { sleep_after: sleepAfter },
  };
}

describe('a wake on a machine that is short of memory', function () {
  this.timeout(400_000);
  const cluster = useCluster(1, { agents: false, problems: [] });
  const first = useProject(cluster);
  const second = useProject(cluster);
  const wiki = new Sleepers(cluster, 'wiki');
  const shop = new Sleepers(cluster, 'shop');
  const deploy = async (project: typeof first, name: string, web: object) => {
    await project.write({ 'compose.yaml': JSON.stringify({ name, services: { web } }) });
    await project.must('up');
  };

  before(async function () {
    this.timeout(1_200_000);
    await cluster.lab.run('confine', 1);
    await loadApplications(cluster);
    await cluster.startAgents();
    await deploy(first, 'wiki', holding(600, 8001, '1m'));
    await wiki.asleep();
  });

  it('waits and names both pods, and costs the one that is always on nothing', async () => {
    await deploy(second, 'shop', holding(750, 8002));
    const answer = request(wiki.url(8001));
    const { cause } = await until('the node has a problem', async () => {
      const { items } = await (await cluster.api(1)).get('/skein/v1/problems');
      return items.find(({ rule }: { rule: string }) => rule.includes('WakeWaitsForMemory'));
    });
    assert.match(cause, /Pod wiki\/web-\S+ needs 6\d\d MiB to wake\. Pod shop\/web-\S+ holds the most: 7\d\d MiB/);
    await request(shop.url(8002));
    assert.deepEqual(
      (await shop.list('pods')).map(({ status }) => [status.phase, status.containerStatuses[0].restartCount]),
      [['Running', 0]],
    );
    await second.must('down');
    await answer;
  });

  it('puts an idle pod to sleep early, and back', async () => {
    await wiki.asleep();
    await deploy(second, 'shop', holding(750, 8002, '1h'));
    for (const [woken, port, other] of [
      [wiki, 8001, shop],
      [shop, 8002, wiki],
    ] as const) {
      const { firstByteMs } = await request(woken.url(port));
      console.log(`      ${woken.namespace} answered after ${Math.round(firstByteMs)} ms`);
      const [pod] = await other.list('pods');
      assert.ok(isSleeping(pod.status.containerStatuses[0]));
    }
    for (const pods of [wiki, shop]) assert.deepEqual(await pods.list('events?fieldSelector=reason=Evicted'), []);
  });
});
