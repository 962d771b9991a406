import assert from 'node:assert/strict';
import { EVENTS, INGRESSCLASSES, INGRESSES, NODES } from '../../../../../src/api/resource.js';
import type { Ingress } from '../../../../../src/api/types/networking-v1.js';
import { INGRESS_PORTS } from '../../../../../src/api/skein/ingress-peers.js';
import { ingressStatusController } from '../../../../../src/control/controllers/gateway/ingress-status.js';
import { harness, type Harness } from '../harness.js';

const DEFAULT = { 'ingressclass.kubernetes.io/is-default-class': 'true' };

describe('where Ingresses are served', () => {
  let h: Harness;
  beforeEach(async () => {
    h = harness();
    for (const [name, address, status] of [
      ['a', '10.0.0.1', 'True'],
      ['b', '10.0.0.2', 'False'],
    ] as const) {
      await h.client.create(NODES, { metadata: { name } });
      const node = await h.client.get(NODES, '', name);
      const conditions = [{ type: 'Ready', status }];
      await h.client.updateStatus(NODES, {
        ...node,
        status: { addresses: [{ type: 'InternalIP', address }], conditions },
      });
    }
  });
  afterEach(() => h.stop());

  const classes = () => h.client.all(INGRESSCLASSES);
  const create = (name: string, spec: Ingress['spec'] & object) =>
    h.client.create(INGRESSES, { metadata: { namespace: 'ns', name }, spec });
  const addresses = (name: string) =>
    h.client.all(INGRESSES).find(({ metadata }) => metadata.name === name)?.status?.loadBalancer?.ingress;

  it('is written to those of our class and, since it is the default, to those without one', async () => {
    await h.run(ingressStatusController(h));
    await h.clock.advance(10);
    assert.deepEqual(
      classes().map(({ metadata }) => [metadata.name, metadata.annotations]),
      [['skein', DEFAULT]],
    );
    await create('ours', { ingressClassName: 'skein' });
    await create('old', {});
    await create('theirs', { ingressClassName: 'nginx' });
    await h.clock.advance(10);
    assert.deepEqual(['ours', 'old', 'theirs'].map(addresses), [[{ ip: '10.0.0.1' }], [{ ip: '10.0.0.1' }], undefined]);
  });

  it('names the ports of a node that has other than the standard ones', async () => {
    await h.run(ingressStatusController(h));
    await create('ours', { ingressClassName: 'skein' });
    const publish = async (ports: string) => {
      for (const { metadata } of h.client.all(NODES))
        await h.client.patch(NODES, '', metadata.name, 'merge', {
          metadata: { annotations: { [INGRESS_PORTS]: ports } },
        });
      await h.clock.advance(10);
      return addresses('ours')?.[0]?.ports?.map(({ port }) => port);
    };
    assert.deepEqual(await publish('8080,8443'), [8080, 8443]);
    for (const ports of ['80,443', '1,99999', 'x']) assert.equal(await publish(ports), undefined);
  });

  it('offers an alias for a missing class, which opens nothing that Traefik guards and yields to a real class', async () => {
    await h.run(ingressStatusController(h));
    const spec = { ingressClassName: 'traefik' };
    const annotated = {
      open: ['entrypoints', 'web, websecure'],
      login: ['middlewares', 'auth@file'],
      lan: ['entrypoints', 'lan'],
    } as const;
    for (const [name, [key, value]] of Object.entries(annotated)) {
      const annotations = { [`traefik.ingress.kubernetes.io/router.${key}`]: value };
      await h.client.create(INGRESSES, { metadata: { namespace: 'ns', name, annotations }, spec });
    }
    await h.clock.advance(5_000);
    const advice = (name: string) =>
      h.client.all(EVENTS).find((one) => one.involvedObject.name === name)?.message ?? '';
    assert.match(advice('open'), /ingressclass skein skein.dev\/aliases=traefik$/);
    assert.match(advice('login'), /cannot enforce the annotation .*middlewares/);
    assert.equal(addresses('open'), undefined);

    await h.client.patch(INGRESSCLASSES, '', 'skein', 'merge', {
      metadata: { annotations: { 'skein.dev/aliases': 'traefik' } },
    });
    await h.clock.advance(10);
    assert.deepEqual(Object.keys(annotated).filter(addresses), ['open']);

    await h.client.create(INGRESSCLASSES, {
      metadata: { name: 'traefik' },
      spec: { controller: 'traefik.io/ingress-controller' },
    });
    await create('later', spec);
    await h.clock.advance(5_000);
    assert.deepEqual([addresses('later'), advice('later')], [undefined, '']);
  });

  it('leaves a default class that was there before the default', async () => {
    await h.client.create(INGRESSCLASSES, {
      metadata: { name: 'nginx', annotations: DEFAULT },
      spec: { controller: 'k8s.io/ingress-nginx' },
    });
    await h.run(ingressStatusController(h));
    await create('old', {});
    await h.clock.advance(10);
    assert.deepEqual(classes().find(({ metadata }) => metadata.name === 'skein')?.metadata.annotations ?? {}, {});
    assert.equal(addresses('old'), undefined);
  });
});
