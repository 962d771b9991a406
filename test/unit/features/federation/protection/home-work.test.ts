import assert from 'node:assert/strict';
import { ApiError } from '../../../../../src/api/errors.js';
import type { Phase } from '../../../../../src/api/federation/protection.js';
import { GATEWAYS } from '../../../../../src/api/gateway/resources.js';
import type { KubeObject } from '../../../../../src/api/object.js';
import * as kinds from '../../../../../src/api/resource.js';
import { seededRandom } from '../../../../../src/base/random.js';
import { manifestOf } from '../../../../../src/features/federation/definitions.js';
import { storedArrivals, type Context } from '../../../../../src/features/federation/protection/context.js';
import { Exporter } from '../../../../../src/features/federation/protection/exporter.js';
import { saveAndRemove } from '../../../../../src/features/federation/protection/home-work.js';
import {
  bundleOf,
  loadBundle,
  MAX_OBJECTS,
  saveBundle,
} from '../../../../../src/features/federation/protection/objects/bundle.js';
import type { State } from '../../../../../src/features/federation/protection/state.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../../simulator/memory-client.js';

describe('a cluster that stops being the home', () => {
  let client: MemoryClient;
  beforeEach(async () => {
    client = new MemoryClient({ clock: new ManualClock(), random: seededRandom(1) });
    await client.create(kinds.NAMESPACES, { metadata: { name: 'shop' } });
  });
  const named = (name: string, more: object = {}) => ({ metadata: { namespace: 'shop', name, ...more } });

  function contextIn(phase: Phase): Context {
    const context = {
      environment: { client },
      exporter: new Exporter(client, 'shop'),
      namespace: 'shop',
      protection: { spec: {} },
      state: { phase } as State,
      update: (changes: Partial<State>) => Promise.resolve(void (context.state = { ...context.state, ...changes })),
    };
    return context as unknown as Context;
  }

  it('saves and removes a namespace that is too large to be sent, unless it is only asked to move it', async function () {
    this.timeout(60_000);
    await client.create(kinds.DEPLOYMENTS, named('web'));
    for (let i = 0; i < MAX_OBJECTS; i++) await client.create(kinds.CONFIGMAPS, named(`map-${i}`));
    await assert.rejects(saveAndRemove(contextIn('Stopping')), { code: 413 });
    assert.equal(client.all(kinds.DEPLOYMENTS).length, 1);
    const context = contextIn('Demoting');
    await saveAndRemove(context);
    assert.equal(client.all(kinds.DEPLOYMENTS).length, 0);
    assert.equal((await loadBundle(client, 'shop', context.state.bundle!)).objects.length, MAX_OBJECTS + 1);
  });

  it('removes the other workloads when the deletion of one is refused', async () => {
    for (const name of ['db', 'web']) await client.create(kinds.DEPLOYMENTS, named(name));
    client.failNext({ verb: 'delete', resource: kinds.DEPLOYMENTS, error: new ApiError(403, 'Forbidden', 'denied') });
    await assert.rejects(saveAndRemove(contextIn('Demoting')), /denied/);
    assert.equal(client.all(kinds.DEPLOYMENTS).length, 1);
  });

  describe('and has addresses', () => {
    const pool = { 'skein.dev/address-pool': 'private' };
    const service = (name: string, ip: string | undefined, port = 80) => ({
      apiVersion: 'v1',
      kind: 'Service',
      ...named(name, {
        annotations: { ...pool, ...(ip && { 'metallb.io/loadBalancerIPs': ip, 'skein.dev/allow-shared-ip': ip }) },
      }),
      spec: { type: 'LoadBalancer', ports: [{ port }], ...(ip && { externalIPs: [ip], loadBalancerIP: ip }) },
    });
    const gateway = (name: string, ip: string | undefined) => ({
      apiVersion: 'gateway.networking.k8s.io/v1',
      kind: 'Gateway',
      ...named(name),
      spec: { gatewayClassName: 'skein', ...(ip && { addresses: [{ value: ip }] }) },
    });
    const [OWN, OTHER] = ['192.0.2.7', '198.51.100.1'];
    let context: Context;

    beforeEach(async () => {
      await client.create(
        kinds.CUSTOMRESOURCEDEFINITIONS,
        manifestOf({ resource: GATEWAYS, spec: {}, status: {}, columns: {} }),
      );
      await client.create<KubeObject>(kinds.SERVICES, service('web', OWN));
      await client.create<KubeObject>(GATEWAYS, gateway('web', OWN));
      context = contextIn('Stopping');
      await saveAndRemove(context);
    });

    async function arriving(...objects: KubeObject[]) {
      await context.update({ bundle: await saveBundle(client, 'shop', bundleOf(objects), undefined) });
      const { accepted, warnings } = await storedArrivals(context);
      return { objects: accepted.map(({ object }) => object), warnings };
    }

    it('sends none of them', async () => {
      const { objects } = await loadBundle(client, 'shop', context.state.bundle!);
      assert.deepEqual(objects, [service('web', undefined), gateway('web', undefined)]);
    });

    it('gives them back from its own record, and takes none from the other cluster', async () => {
      const { objects } = await arriving(
        ...['web', 'new'].flatMap((name) => [service(name, OTHER), gateway(name, OTHER)]),
      );
      assert.deepEqual(objects, [
        service('web', OWN),
        service('new', undefined),
        gateway('web', OWN),
        gateway('new', undefined),
      ]);
    });

    it('does not give them to other ports', async () => {
      assert.deepEqual(await arriving(service('web', undefined, 443)), {
        objects: [service('web', undefined, 443)],
        warnings: ['service/web would not get its addresses back: it has new ports'],
      });
    });
  });
});
