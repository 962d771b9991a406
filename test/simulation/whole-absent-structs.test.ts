/** Go takes an absent struct for an empty one, so the API accepts objects without some fields that the types require. */
import assert from 'node:assert/strict';
import { PODS } from '../../src/api/resource.js';
import { WholeCluster } from '../simulator/sim-agent.js';

const kind = (group: string, resource: string) => ({ group, version: 'v1', resource });
const named = (name: string) => ({ metadata: { namespace: 'default', name } });

describe('a whole agent, given objects that leave out an empty struct', function () {
  this.timeout(120_000);

  it('schedules their pods without an exception', async () => {
    const exceptions = new Set<string>();
    const cluster = new WholeCluster({
      seed: 1,
      peers: 1,
      onLog(_ms, _peer, _level, message, fields) {
        const line = `${message} ${JSON.stringify(fields)}`;
        if (/Cannot (read|destructure)|is not iterable/.test(line)) exceptions.add(line);
      },
    });
    const { sim } = cluster;
    await sim.found();
    await sim.clock.run(2_000);
    const [peer] = sim.peers;
    assert.ok(peer);
    const create = (resource: any, object: any) => sim.until(cluster.clientOf(peer).create(resource, object));
    await create(kind('', 'events'), named('event'));
    await create(kind('storage.k8s.io', 'csidrivers'), { metadata: { name: 'driver' } });
    await create(kind('storage.k8s.io', 'csinodes'), { metadata: { name: peer.id } });
    await create(kind('resource.k8s.io', 'deviceclasses'), { metadata: { name: 'class' } });
    await create(kind('resource.k8s.io', 'resourceclaims'), named('claim'));
    await create(kind('resource.k8s.io', 'resourceclaimtemplates'), named('template'));
    const specs = {
      preference: { affinity: { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1 }] } } },
      claim: { resourceClaims: [{ name: 'a', resourceClaimName: 'claim' }] },
      template: { resourceClaims: [{ name: 'a', resourceClaimTemplateName: 'template' }] },
    };
    for (const [name, spec] of Object.entries(specs))
      await create(PODS, { ...named(name), spec: { ...spec, containers: [{ name: 'c', image: 'app:1' }] } });
    await sim.clock.run(15_000);
    assert.deepEqual([...exceptions], []);
    const unbound = peer.replica.list(PODS, 'default').filter(({ spec }) => !spec?.nodeName);
    assert.deepEqual(unbound, []);
  });
});
