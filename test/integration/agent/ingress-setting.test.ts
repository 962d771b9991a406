/** Two agent processes that differ in the setting `ingress`. */
import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { localAgents, startTogether, type LocalAgent } from '../../e2e/harness/local-agent.js';
import { MAIN } from '../../e2e/harness/program.js';
import { waiter } from '../../support/eventually.js';

const NETWORKING = '/apis/networking.k8s.io/v1';
const INGRESSES = `${NETWORKING}/namespaces/default/ingresses`;
const until = waiter(90_000);

describe('a cluster whose first peer has ingress: false', function () {
  this.timeout(400_000);
  let folder: string;
  let agents: LocalAgent[] = [];

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-ingress-setting-'));
    agents = await localAgents(2, folder);
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await rm(folder, { recursive: true, force: true });
  });

  it('looks after Ingresses once another peer serves them', async () => {
    const [first, second] = agents as [LocalAgent, LocalAgent];
    await startTogether(MAIN, [first], ['--ingress', 'false']);
    const api = await first.open();
    const spec = { ingressClassName: 'skein', defaultBackend: { service: { name: 'web', port: { number: 80 } } } };
    await api.call('POST', INGRESSES, { metadata: { name: 'web' }, spec });
    const token = await first.skein(MAIN, 'token', 'create');
    assert.deepEqual(await api.list(`${NETWORKING}/ingressclasses`), []);

    await second.start(MAIN, '--join', token);
    await until('an address', async () => (await api.get(`${INGRESSES}/web`)).status.loadBalancer.ingress.length);
    const services = '/api/v1/namespaces/default/services';
    for (const port of [80, 8080])
      await api.call('POST', services, {
        metadata: { name: `at-${port}` },
        spec: { type: 'LoadBalancer', ports: [{ port }] },
      });
    const addressesAt = async (port: number) => (await api.get(`${services}/at-${port}`)).status.loadBalancer?.ingress;
    await until('an address for the other port', () => addressesAt(8080));
    assert.equal(await addressesAt(80), undefined);
    const nodes = await api.list('/api/v1/nodes');
    assert.deepEqual(
      nodes.map(({ metadata }) => metadata.annotations['skein.dev/serves-ingresses']),
      ['false', 'true'],
    );
  });
});
