/** Go takes an absent struct for an empty one, so the API accepts objects without some fields that the types require. */
import assert from 'node:assert/strict';
import type { KubeObject } from '../../src/api/object.js';
import {
  CSIDRIVERS,
  CSINODES,
  DEVICECLASSES,
  EVENTS,
  PODS,
  RESOURCECLAIMS,
  RESOURCECLAIMTEMPLATES,
  type ResourceRef,
} from '../../src/api/resource.js';
import { WholeCluster } from '../simulator/sim-agent.js';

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
    const create = (resource: ResourceRef, object: KubeObject) =>
      sim.until(cluster.clientOf(peer).create(resource, object));
    await create(EVENTS, named('event'));
    await create(CSIDRIVERS, { metadata: { name: 'driver' } });
    await create(CSINODES, { metadata: { name: peer.id } });
    await create(DEVICECLASSES, { metadata: { name: 'class' } });
    await create(RESOURCECLAIMS, named('claim'));
    await create(RESOURCECLAIMTEMPLATES, named('template'));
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
