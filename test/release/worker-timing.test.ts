/** How soon a dead worker is noticed. Run by `scripts/release-check timing`. */
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { assertInTime } from '../e2e/harness/timing.js';
import { eventually } from '../support/eventually.js';

describe('a worker that dies', function () {
  this.timeout(600_000);
  const cluster = useCluster(2, { agents: false });

  before('a peer and a worker are ready', async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
    await cluster.ready(2);
  });

  it('is marked as not ready in time', async () => {
    const api = await cluster.api(1);
    const measure = async () => {
      await cluster.lab.cut(2);
      const { tookMs } = await eventually('its Node is not ready', 180_000, async () => {
        const { conditions } = (await api.get('/api/v1/nodes/h2')).status;
        return conditions.some(({ type, status }: Json) => type === 'Ready' && status === 'Unknown');
      });
      return { worker: tookMs };
    };
    const reset = async () => {
      await cluster.lab.heal(2);
      await cluster.ready(2);
    };
    await assertInTime(measure, { reset });
  });
});
