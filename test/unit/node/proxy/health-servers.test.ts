import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { HealthServers } from '../../../../src/node/proxy/health-servers.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { freePort } from '../../../support/ports.js';

async function occupy() {
  const server = createServer().listen(await freePort(), '127.0.0.1');
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, release: () => once(server.close(), 'close') };
}

describe('health checks of the proxy', () => {
  let clock: ManualClock;
  let health: HealthServers;
  let own: number;
  let eligible: boolean;
  const get = (port: number, path: string) => fetch(`http://127.0.0.1:${port}${path}`);
  const statuses = async () => [(await get(own, '/healthz')).status, (await get(own, '/livez')).status];

  beforeEach(async () => {
    const taken = await occupy();
    await taken.release();
    [clock, own, eligible] = [new ManualClock(), taken.port, true];
    health = new HealthServers(
      { clock, isNodeEligible: () => eligible },
      { port: own, host: '127.0.0.1', timeoutMs: 120_000 },
    );
    health.syncSucceeded();
    await health.serve([]);
  });
  afterEach(() => health.stop());

  it('fail while a change has waited too long, and /healthz also while the node is being deleted', async () => {
    assert.deepEqual(await statuses(), [200, 200]);
    health.syncBegan();
    assert.deepEqual(await statuses(), [200, 200]);
    await clock.advance(120_000);
    assert.deepEqual(await statuses(), [503, 503]);
    health.syncSucceeded();
    eligible = false;
    assert.deepEqual(await statuses(), [503, 200]);
  });

  it("answer at a Service's port by its local endpoints, once the port is free and until the Service is gone", async () => {
    const { port, release } = await occupy();
    const serve = (localEndpoints: number) => health.serve([{ service: 'a/web', port, localEndpoints }]);
    assert.match((await serve(2)).get(port) ?? '', /EADDRINUSE/);
    await release();
    await serve(2);
    const answer = await get(port, '/any');
    assert.deepEqual(
      [answer.status, answer.headers.get('x-load-balancing-endpoint-weight'), await answer.json()],
      [200, '2', { service: { namespace: 'a', name: 'web' }, localEndpoints: 2, serviceProxyHealthy: true }],
    );
    await serve(0);
    assert.equal((await get(port, '/healthz')).status, 503);
    await health.serve([]);
    await assert.rejects(get(port, '/'));
  });
});
