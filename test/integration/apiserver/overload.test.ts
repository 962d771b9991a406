import assert from 'node:assert/strict';
import { EventLoopLoad } from '../../../src/base/event-loop-load.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { OverloadControl, REVIEW_MS } from '../../../src/control/apiserver/fairness/overload.js';
import { SYSTEM_USER } from '../../../src/control/apiserver/writes/executor.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';
import { CONFIGMAPS } from '../../../src/api/resource.js';
import { startCluster, type TestCluster } from './cluster.js';

describe('an overloaded API server', () => {
  const clock = new ManualClock();
  const load = new EventLoopLoad();
  const overload = new OverloadControl({ clock, log: silentLogger, metrics: noMetrics, load, rolesLagMs: () => 1_000 });
  let cluster: TestCluster;

  before(async () => {
    await overload.start();
    cluster = await startCluster({ overload });
  });
  after(() => cluster.stop());

  function flood(): void {
    const asked = { user: SYSTEM_USER, verb: 'create', group: '', resource: 'configmaps' };
    for (let count = 0; count < 200; count++) void overload.admit(asked, 'exempt', 1);
  }

  const create = (path: string) =>
    fetch(`${cluster.url}${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ metadata: { name: 'one' } }),
    });

  it('answers probes and takes Leases without a wait', async () => {
    flood();
    assert.equal((await fetch(`${cluster.url}/livez`)).status, 200);
    assert.equal((await create('/apis/coordination.k8s.io/v1/namespaces/default/leases')).status, 201);
  });

  it('refuses a write behind a flood as flow control does, and writes nothing', async () => {
    flood();
    let answer: Response | undefined;
    void create('/api/v1/namespaces/default/configmaps').then((response) => (answer = response));
    const { value } = await eventually('the answer', 20_000, async () => {
      for (let count = 0; count < 10; count++) {
        await clock.advance(REVIEW_MS);
        flood();
      }
      return answer;
    });
    assert.deepEqual([value.status, value.headers.get('retry-after')], [429, '1']);
    assert.match(value.headers.get('content-type') ?? '', /^text\/plain/);
    assert.deepEqual(cluster.store.list(CONFIGMAPS, 'default'), []);
  });
});
