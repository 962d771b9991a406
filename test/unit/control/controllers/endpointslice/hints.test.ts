/** From a Service's preference, through the controller's hints, to the endpoints that a node's proxy picks. */
import assert from 'node:assert/strict';
import { ENDPOINTSLICES, NODES, PODS, SERVICES } from '../../../../../src/api/resource.js';
import { endpointSliceController } from '../../../../../src/control/controllers/endpointslice/controller.js';
import { servicePorts } from '../../../../../src/node/proxy/model.js';
import { harness, runPod, type Harness } from '../harness.js';

const ZONE = 'topology.kubernetes.io/zone';
/** A node's name begins with its zone. */
const ALL_NODES = ['a1', 'a2', 'b1', 'c1'];

describe('topology-aware routing', () => {
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    await h.run(endpointSliceController(h));
  });
  afterEach(() => h.stop());

  async function serve(
    nodes: readonly string[],
    podNodes: readonly string[],
    spec: object,
    annotations = {},
  ): Promise<void> {
    for (const name of nodes) {
      const node = await h.client.create(NODES, { metadata: { name, labels: { [ZONE]: name.slice(0, 1) } } });
      await h.client.updateStatus(NODES, {
        ...node,
        status: { allocatable: { cpu: '2' }, conditions: [{ type: 'Ready', status: 'True' }] },
      });
    }
    await h.client.create(SERVICES, {
      metadata: { namespace: 'ns', name: 'web', annotations },
      spec: { clusterIP: '10.96.0.5', selector: { app: 'web' }, ports: [{ port: 80, targetPort: 80 }], ...spec },
    });
    for (const [i, node] of podNodes.entries()) {
      const metadata = { namespace: 'ns', name: `web-${i}`, labels: { app: 'web' } };
      await runPod(
        h,
        await h.client.create(PODS, { metadata, spec: { containers: [{ name: 'app' }] } }),
        true,
        node,
        `10.1.0.${i + 1}`,
      );
    }
  }

  /** The last digits of the addresses that each node sends to. */
  async function targets(nodes: readonly string[]): Promise<string[]> {
    await h.clock.advance(2_000);
    const service = await h.client.get(SERVICES, 'ns', 'web');
    const slices = h.client.all(ENDPOINTSLICES);
    return nodes.map((node) => {
      const [port] = servicePorts(service, slices, node, 'IPv4', undefined, node.slice(0, 1));
      return (port?.cluster ?? []).map(({ ip }) => ip.slice(-1)).join('');
    });
  }

  it('uses all endpoints without a preference', async () => {
    await serve(ALL_NODES, ['a1', 'b1'], {});
    assert.deepEqual(await targets(ALL_NODES), ['12', '12', '12', '12']);
  });

  for (const trafficDistribution of ['PreferSameZone', 'PreferClose']) {
    it(`stays in the zone with ${trafficDistribution}, unless it has no endpoint`, async () => {
      await serve(ALL_NODES, ['a1', 'a2', 'b1'], { trafficDistribution });
      assert.deepEqual(await targets(ALL_NODES), ['12', '12', '3', '123']);
    });
  }

  it('stays on the node with PreferSameNode, then in the zone, and leaves an endpoint that is not ready', async () => {
    await serve(ALL_NODES, ['a1', 'a2', 'b1'], { trafficDistribution: 'PreferSameNode' });
    assert.deepEqual(await targets(ALL_NODES), ['1', '2', '3', '123']);
    await runPod(h, await h.client.get(PODS, 'ns', 'web-0'), false, 'a1', '10.1.0.1');
    assert.deepEqual(await targets(ALL_NODES), ['2', '2', '3', '23']);
  });

  it("ignores zones once an endpoint's node has none", async () => {
    await serve(ALL_NODES, ['a1', 'b1'], { trafficDistribution: 'PreferSameZone' });
    assert.deepEqual(await targets(['a1']), ['1']);
    await h.client.patch(NODES, '', 'b1', 'merge', { metadata: { labels: { [ZONE]: null } } });
    assert.deepEqual(await targets(['a1']), ['12']);
  });

  it('shares endpoints out by CPU in the mode Auto, and gives up where a zone would be overloaded', async () => {
    await serve(['a1', 'b1'], ['a1', 'a1', 'a1', 'b1'], {}, { 'service.kubernetes.io/topology-mode': 'Auto' });
    assert.deepEqual(await targets(['a1', 'b1']), ['12', '34']);
    await h.client.delete(PODS, 'ns', 'web-0', { gracePeriodSeconds: 0 });
    assert.deepEqual(await targets(['a1', 'b1']), ['234', '234']);
  });
});
