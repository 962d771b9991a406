/** Services across linked clusters in one process. Connections are real; the API is in memory, so the test writes the EndpointSlices. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { ApiError } from '../../../src/api/errors.js';
import { IMPORT_NAME_LABEL } from '../../../src/api/multicluster.js';
import type { KubeObject } from '../../../src/api/object.js';
import { ENDPOINTSLICES, NAMESPACES, SERVICES } from '../../../src/api/resource.js';
import type { Service as KubeService } from '../../../src/api/types/core-v1.js';
import { ServiceGroup, type Service } from '../../../src/base/lifecycle.js';
import { silentLogger } from '../../../src/base/log.js';
import { encodeMessage, readMessage } from '../../../src/features/federation/links/messages.js';
import { CONNECT } from '../../../src/features/federation/services/exporter.js';
import { WATCH } from '../../../src/features/federation/services/feed.js';
import { servicesPart } from '../../../src/features/federation/services/part.js';
import { SERVICEEXPORTS, SERVICEIMPORTS } from '../../../src/features/federation/services/resources.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import type { MemoryClient } from '../../simulator/memory-client.js';
import { linkedClusters, type LinkedClusters } from '../../support/linked-clusters.js';
import { waiter } from '../../support/eventually.js';

/** Where pods of the `process` runtime live: the only loopback addresses that count as endpoints. */
const POD_IP = '127.64.0.1';

describe('Services across clusters', function () {
  this.timeout(60_000);
  let clock: ManualClock;
  let world: LinkedClusters;
  const running = new Map<string, Service>();
  const servers: Server[] = [];

  const until = waiter(30_000, { pollMs: 5, failOnError: true, between: () => clock.advance(100) });

  async function start(cluster: string): Promise<void> {
    const peers = { names: () => [`${cluster}-0`], onChange: () => () => undefined };
    const part = servicesPart({ address: () => '127.0.0.1', peers });
    const environment = world.environment(cluster);
    const services = [part.onEveryPeer!(environment), part.whileElected!(environment)];
    running.set(cluster, new ServiceGroup(cluster, services, silentLogger));
    await running.get(cluster)!.start();
  }

  beforeEach(async () => {
    clock = new ManualClock();
    world = await linkedClusters({ a: {}, b: {} }, { clock });
    for (const cluster of ['a', 'b']) {
      for (const name of ['shop', 'private']) await world.client(cluster).create(NAMESPACES, { metadata: { name } });
      await start(cluster);
    }
    await world.link('a', 'b', { share: ['shop'] });
  });
  afterEach(async () => {
    for (const service of running.values()) await service.stop();
    for (const server of servers.splice(0)) server.close();
    await world.stop();
  });

  /** Exports a Service whose one endpoint greets with the cluster's name, and then echoes. */
  async function serve(
    cluster: string,
    namespace: string,
    name: string,
    spec: KubeService['spec'] = {},
  ): Promise<void> {
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      socket.on('error', () => undefined).write(`${cluster}:`);
      socket.pipe(socket);
    });
    servers.push(server);
    await once(server.listen(0, POD_IP), 'listening');
    const [client, metadata] = [world.client(cluster), { namespace, name }];
    await client.create(SERVICES, { metadata, spec: { ports: [{ name: 'http', port: 80 }], ...spec } });
    await client.create(ENDPOINTSLICES, {
      metadata: { ...metadata, labels: { 'kubernetes.io/service-name': name } },
      addressType: 'IPv4',
      endpoints: [{ addresses: [POD_IP], conditions: { ready: true } }],
      ports: [{ name: 'http', protocol: 'TCP', port: (server.address() as AddressInfo).port }],
    });
    await client.create(SERVICEEXPORTS, { metadata });
  }

  const imports = async (cluster: string) => (await world.client(cluster).list(SERVICEIMPORTS)).items;
  const importNames = async (cluster: string) =>
    (await imports(cluster)).map(({ metadata }) => `${metadata.namespace}/${metadata.name}`);
  /** Where the proxy would send connections to an import. */
  async function endpoints(cluster: string, name = 'web') {
    const labelSelector = `${IMPORT_NAME_LABEL}=${name}`;
    const { items } = await world.client(cluster).list(ENDPOINTSLICES, { labelSelector });
    return items.flatMap(({ endpoints: all, ports }) =>
      all!.filter((one) => one.conditions?.ready).map((one) => ({ host: one.addresses[0]!, port: ports![0]!.port! })),
    );
  }
  const leadsTo = (cluster: string, host: string) => async () =>
    (await endpoints(cluster)).map((one) => one.host).join() === host;
  const dial = async (cluster: string) => connect({ ...(await endpoints(cluster))[0]!, allowHalfOpen: true });
  async function conditionOf(cluster: string, namespace: string, name: string, type: string): Promise<string> {
    const { status } = await world.client(cluster).get(SERVICEEXPORTS, namespace, name);
    const found = status?.conditions?.find((one) => one.type === type);
    return `${found?.status} ${found?.reason}: ${found?.message}`;
  }
  const reports = (cluster: string, key: string, type: string, expected: RegExp) =>
    until(`${key} has ${type} ${expected}`, async () =>
      expected.test(await conditionOf(cluster, ...(key.split('/') as [string, string]), type)),
    );

  it('carries connections to an export, and removes everything with it', async () => {
    await serve('a', 'shop', 'web');
    await until('b has a gateway', leadsTo('b', '127.0.0.1'));
    assert.equal(await text((await dial('b')).end('hello')), 'a:hello');
    await reports('a', 'shop/web', 'Ready', /^True Exported: exported to b/);
    await world.client('a').delete(SERVICEEXPORTS, 'shop', 'web');
    await until('b has nothing left', async () => {
      const lists = [SERVICEIMPORTS, SERVICES, ENDPOINTSLICES].map((resource) =>
        world.client('b').list<KubeObject>(resource),
      );
      return (await Promise.all(lists)).every(({ items }) => items.length === 0);
    });
  });

  it('prefers local endpoints, and uses the other cluster while there are none', async () => {
    await serve('a', 'shop', 'web');
    await until('b has a gateway', leadsTo('b', '127.0.0.1'));
    await serve('b', 'shop', 'web');
    await until('b uses its own endpoint alone', leadsTo('b', POD_IP));
    await world.client('b').patch(ENDPOINTSLICES, 'shop', 'web', 'merge', { endpoints: [] });
    await until('b uses the gateway alone', leadsTo('b', '127.0.0.1'));
    assert.equal(await text((await dial('b')).end()), 'a:');
  });

  it('removes the gateway of a peer that is dead', async () => {
    await serve('a', 'shop', 'web');
    await until('b has a gateway', leadsTo('b', '127.0.0.1'));
    const { metadata, ports } = (await world.client('b').list(ENDPOINTSLICES)).items[0]!;
    await world.client('b').create(ENDPOINTSLICES, {
      metadata: { namespace: 'shop', name: 'left-behind', labels: metadata.labels! },
      addressType: 'IPv4',
      endpoints: [{ addresses: ['10.244.1.1'], conditions: { ready: true }, nodeName: 'b-1' }],
      ports: ports!,
    });
    await until('only the living gateway is left', leadsTo('b', '127.0.0.1'));
  });

  it('sends nothing of a namespace that is not offered', async () => {
    await world.links('b').administration.grant('a', { accepted: ['private'] });
    await serve('a', 'private', 'secret');
    await serve('a', 'shop', 'web');
    await reports('a', 'private/secret', 'Ready', /^False Pending: the namespace is not offered/);
    await reports('a', 'shop/web', 'Valid', /^True/);
    const link = world.links('b').get('a')!;
    const feed = await link.openStream(WATCH, {});
    assert.equal((await readMessage(feed))['namespace'], 'shop');
    assert.deepEqual(await readMessage(feed), { synced: true });
    await assert.rejects(link.openStream(CONNECT, { namespace: 'private', name: 'secret', port: 'http' }), {
      code: 403,
    });
  });

  it('imports nothing outside accepted namespaces, and only what is valid, whatever the other cluster sends', async () => {
    await running.get('a')!.stop();
    const ports = [{ name: 'http', port: 80 }];
    const exports = [null, { name: '../x', ports }, { name: 'udp', ports: [{ port: 53, protocol: 'UDP' }] }];
    world.links('a').onStream(WATCH, () => (stream) => {
      const web = { name: 'web', ports, labels: { 'skein.dev/imported': 'no' }, newer: true };
      for (const namespace of ['private', 'kube-system', 'shop']) {
        stream.write(encodeMessage({ namespace, exports: [...exports, web] }));
      }
      stream.write(encodeMessage({ synced: true }));
    });
    await until('b imports', async () => (await imports('b')).length > 0);
    assert.deepEqual(await importNames('b'), ['shop/web']);
    assert.deepEqual((await imports('b'))[0]!.metadata.labels, { 'skein.dev/imported': 'true' });
  });

  it('ends open connections when the offer is withdrawn', async () => {
    await serve('a', 'shop', 'web');
    await until('b has a gateway', leadsTo('b', '127.0.0.1'));
    const socket = await dial('b');
    await once(socket, 'data');
    const ended = text(socket).catch(() => '');
    await world.links('a').administration.grant('b', { offered: ['shop'], withdraw: true });
    await ended;
    await until('the import is gone', async () => (await imports('b')).length === 0);
  });

  it('keeps the import of a silent cluster, also across a restart', async () => {
    await serve('a', 'shop', 'web');
    await until('b has a gateway', leadsTo('b', '127.0.0.1'));
    const { uid } = (await imports('b'))[0]!.metadata;
    world.cut('a');
    await until('the gateway is not ready', leadsTo('b', ''));
    await running.get('b')!.stop();
    await start('b');
    await serve('b', 'shop', 'other');
    await reports('b', 'shop/other', 'Valid', /^True/);
    world.heal('a');
    await until('the gateway is back', leadsTo('b', '127.0.0.1'));
    assert.equal((await world.client('b').get(SERVICEIMPORTS, 'shop', 'web')).metadata.uid, uid);
  });

  it('unites ports, lets the oldest export win, and reports the conflict', async () => {
    await serve('a', 'shop', 'web');
    await clock.advance(1_000);
    const ports = [
      { name: 'http', port: 8080 },
      { name: 'admin', port: 9000 },
    ];
    await serve('b', 'shop', 'web', { ports, sessionAffinity: 'ClientIP' });
    for (const cluster of ['a', 'b']) {
      await reports(cluster, 'shop/web', 'Conflict', /^True PortConflict,SessionAffinityConflict/);
      const summary = async () => {
        const { spec } = (await imports(cluster))[0]!;
        return `${spec!.ports.map(({ port }) => port).join()} ${spec!.sessionAffinity}`;
      };
      await until(`the import of ${cluster} is merged`, async () => (await summary()) === '80,9000 None');
    }
  });

  it('refuses with a reason what cannot cross a link', async () => {
    await serve('a', 'shop', 'headless', { clusterIP: 'None' });
    await serve('a', 'shop', 'udp', { ports: [{ port: 53, protocol: 'UDP' }] });
    await serve('a', 'shop', 'alias', { type: 'ExternalName', externalName: 'example.com' });
    await world.client('a').create(SERVICEEXPORTS, { metadata: { namespace: 'shop', name: 'missing' } });
    await reports('a', 'shop/headless', 'Valid', /^False InvalidServiceType: .*a link does not route those/);
    await reports('a', 'shop/udp', 'Valid', /^False InvalidServiceType: only TCP/);
    await reports('a', 'shop/alias', 'Valid', /^False InvalidServiceType: .*ExternalName/);
    await reports('a', 'shop/missing', 'Valid', /^False NoService/);
    assert.deepEqual(await importNames('a'), []);
  });

  it('shows on the import that admission has refused its Service', async () => {
    const error = new ApiError(403, 'Forbidden', 'exceeded quota');
    (world.client('b') as MemoryClient).failNext({ verb: 'create', resource: SERVICES, times: 1_000_000, error });
    await serve('a', 'shop', 'web');
    await until('the import says why', async () =>
      (await imports('b'))[0]?.status?.conditions?.[0]?.message.includes('exceeded quota'),
    );
  });
});
