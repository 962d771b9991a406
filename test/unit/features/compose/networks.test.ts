/** Translated projects behind a real API pipeline: what their containers learn about each other. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { Stored } from '../../../../src/api/object.js';
import { NAMESPACES, SERVICES } from '../../../../src/api/resource.js';
import { systemClock } from '../../../../src/base/clock.js';
import { Informer } from '../../../../src/client/informer.js';
import { silentLogger } from '../../../../src/base/log.js';
import { TenantWork } from '../../../../src/client/tenant-work.js';
import { describedServices } from '../../../../src/features/workers/peer/described-services.js';
import { containersFor, type Container } from '../../../../src/features/compose/containers.js';
import { LIMITS, SocketServer } from '../../../../src/features/compose/socket-server.js';
import { containerAddresses, SERVICE_INDEXES } from '../../../../src/node/dns/container-names.js';
import { translated, type Json } from '../../compose/project.js';
import { clusterWithWorkers } from '../workers/setup.js';

const RBAC = { group: 'rbac.authorization.k8s.io', version: 'v1', namespaced: false };
const CLUSTERROLES = { ...RBAC, resource: 'clusterroles', kind: 'ClusterRole' };
const CLUSTERROLEBINDINGS = { ...RBAC, resource: 'clusterrolebindings', kind: 'ClusterRoleBinding' };
const EDGE = { 'networks.skein.dev/edge': 'member' };
const SERVICES_OF = {
  edge: '{proxy: {image: traefik, networks: [edge], volumes: ["/run/docker.sock:/run/docker.sock"]}, db: {image: a}}',
  wiki: `{web_app: {image: a, labels: {a: b=c}, environment: {PASSWORD: hunter2, VIRTUAL_HOST: w.test}, expose: [80],
    networks: {edge: {aliases: [db, db.edge, example.org]}, default: {aliases: [inner]}}}, cache: {image: a}}`,
  stranger: '{spy: {image: traefik, networks: [edge]}}',
};
const projectOf = (namespace: keyof typeof SERVICES_OF) =>
  translated(
    `{name: ${namespace}, services: ${SERVICES_OF[namespace]}, networks: {edge: {name: edge}}}`,
    {},
    { namespace },
  );
const services = () => (['edge', 'wiki', 'stranger'] as const).flatMap((name) => projectOf(name).all('Service'));
const secretOf = (namespace: string, name: string) =>
  projectOf(namespace as keyof typeof SERVICES_OF)
    .all('Secret')
    .find(({ metadata }) => metadata.name === name);
const namespaceOf = (name: string) => ({ metadata: { name, labels: name === 'stranger' ? {} : EDGE } });

function podOf(namespace: keyof typeof SERVICES_OF, service: string): Json {
  const { metadata, spec } = projectOf(namespace).workload(service).spec.template;
  return { metadata: { ...metadata, namespace, name: service }, spec };
}

function viewOf(namespace: keyof typeof SERVICES_OF, container: string, inWiki = 1, address?: string) {
  const replicasOf = ({ metadata }: Json) =>
    Array.from({ length: metadata.namespace === 'wiki' ? inWiki : 1 }, (_, i) => ({
      address: `10.0.0.${i}`,
      isReady: true,
    }));
  const viewer = { pod: podOf(namespace, container), container, id: undefined, address };
  return containersFor(viewer, { services: services(), namespaceOf, replicasOf, secretOf }).containers;
}

describe('the shared networks of Compose projects', () => {
  it("give a proxy's worker the Secrets with its neighbours' labels, and no other that a Service names", () => {
    const sentWith = (find: (namespace: string, name: string) => Json) => {
      const get = ({ resource, namespace, name }: Json) =>
        resource === 'secrets' ? find(namespace, name) : namespaceOf(name);
      const tenants = new TenantWork({ log: silentLogger }, 'test');
      const [proxy] = projectOf('edge').translation.services;
      const sent = describedServices({ get, list: services } as Json, [podOf('edge', proxy!.name)], tenants);
      return [...new Set(sent.flatMap(([, one]) => (one?.kind === 'Secret' ? [one.metadata.namespace] : [])))];
    };
    assert.deepEqual(sentWith(secretOf), ['edge', 'wiki']);
    assert.deepEqual(
      sentWith((...key) => ({ ...secretOf(...key), data: { password: btoa('a') } })),
      [],
    );
  });

  it('show a container only its own networks, and only where both namespaces have the label', () => {
    const names = (containers: Container[]) => containers.map(({ name }) => name);
    assert.deepEqual(names(viewOf('edge', 'proxy')), ['edge-proxy-1', 'wiki-web_app-1']);
    assert.deepEqual(names(viewOf('stranger', 'spy')), ['stranger-spy-1']);
    assert.deepEqual(names(viewOf('edge', 'proxy', 501)), ['edge-proxy-1']);
    assert.doesNotMatch(JSON.stringify(viewOf('edge', 'proxy')), /hunter2|wiki_default|inner/);
  });

  it('mark the viewer, so that nginx-proxy finds itself without an id', () => {
    const marked = viewOf('edge', 'proxy', 1, '10.0.0.0').filter(
      ({ labels }) => 'com.github.nginx-proxy.nginx-proxy.nginx' in labels,
    );
    assert.deepEqual(
      marked.map(({ name }) => name),
      ['edge-proxy-1'],
    );
  });

  it("resolve names for their members only, and never in place of a project's own", async () => {
    const cluster = await clusterWithWorkers();
    for (const name of Object.keys(SERVICES_OF)) await cluster.create(NAMESPACES, name);
    for (const service of services()) await cluster.client.create(SERVICES, service);
    const informer = new Informer<Json>(cluster, SERVICES, { indexes: SERVICE_INDEXES });
    await informer.start();
    await informer.synced;
    await informer.stop();
    const none = { get: () => undefined, list: () => [], byIndex: () => [] };
    const ask = (pod: Json) => (name: string) =>
      containerAddresses(name, '', 'local', {
        services: informer,
        slices: none,
        namespaces: { ...none, get: (_, one) => namespaceOf(one) as Stored },
        podAt: () => pod,
        isInZone: (one) => one === 'db.edge.svc.local',
      })
        ?.map((ip) => informer.list().find(({ spec }) => spec.clusterIP === ip).metadata.name)
        .join() ?? '';
    const shared = ['web_app', 'web_app.edge.svc.local', 'wiki-web_app-1', 'example.org'];
    const proxy = ask(podOf('edge', 'proxy'));
    assert.deepEqual(
      shared.map(proxy),
      shared.map(() => 'web-app'),
    );
    assert.deepEqual(['db', 'db.edge', 'inner', 'cache', 'spy'].map(proxy), ['db', '', '', '', '']);
    for (const pod of [podOf('edge', 'db'), podOf('stranger', 'spy'), undefined])
      assert.deepEqual(shared.map(ask(pod)), ['', '', '', '']);
  });

  it('are joined only by a user who may patch all namespaces', async () => {
    const { create, client, clientOf } = await clusterWithWorkers();
    const tenant = clientOf({ name: 'ann', groups: [] } as Json);
    const label = (value: string | null) =>
      tenant.patch(NAMESPACES, '', 'other', 'merge', { metadata: { labels: { 'networks.skein.dev/edge': value } } });
    const rule = { apiGroups: [''], resources: ['namespaces'], verbs: ['patch'] };
    await create(CLUSTERROLES, 'ann', { rules: [{ ...rule, resourceNames: ['other'] }] });
    await create(CLUSTERROLEBINDINGS, 'ann', {
      subjects: [{ kind: 'User', name: 'ann' }],
      roleRef: { apiGroup: CLUSTERROLES.group, kind: 'ClusterRole', name: 'ann' },
    });
    await assert.rejects(label('member'), /needs the right to patch all namespaces/);
    await assert.rejects(tenant.create(NAMESPACES, namespaceOf('new')), /needs the right to patch all namespaces/);
    await client.patch(CLUSTERROLES, '', 'ann', 'merge', { rules: [rule] });
    assert.equal((await label('member')).metadata.labels?.['networks.skein.dev/edge'], 'member');
  });
});

describe('the stand-in for docker.sock', () => {
  let view: Container[] | undefined;
  let served: SocketServer;
  const request = (path: string, method = 'GET') =>
    fetch(`http://127.0.0.1:${(served.server.address() as AddressInfo).port}/v1.24${path}`, { method });
  const json = async (path: string): Promise<Json> => (await request(path)).json();

  beforeEach(async () => {
    view = viewOf('edge', 'proxy');
    served = new SocketServer(systemClock, () => view);
    await once(served.server.listen(0, '127.0.0.1'), 'listening');
  });
  afterEach(() => served.close());

  it('lists, filters and inspects', async () => {
    const [{ Id }, other] = await json('/containers/json?filters={"label":{"a=b=c":true},"status":["running"]}');
    const { Config, NetworkSettings } = await json(`/containers/${Id}/json`);
    assert.deepEqual(
      [other, Config.Env, NetworkSettings.Ports],
      [undefined, ['VIRTUAL_HOST=w.test'], { '80/tcp': null }],
    );
    assert.equal((await json(`/networks/${NetworkSettings.Networks.edge.NetworkID}`)).Name, 'edge');
  });

  it('refuses all else, and shows no empty list while it knows nothing', async () => {
    const paths = [
      '/containers/edge-proxy-1/logs',
      '/secrets',
      '/containers/edge-db-1/json',
      '/events?filters={"a":null}',
    ];
    const replies = await Promise.all([request('/containers/json', 'POST'), ...paths.map((path) => request(path))]);
    assert.deepEqual(
      replies.map(({ status }) => status),
      [403, 403, 403, 404, 400],
    );
    view = undefined;
    assert.equal((await request('/containers/json')).status, 503);
  });

  it('sends the events since the last list, on a limited number of streams', async () => {
    await json('/containers/json');
    view = viewOf('edge', 'proxy', 2);
    const reader = (await request('/events')).body!.getReader();
    const next = async () =>
      Buffer.from((await reader.read()).value)
        .toString()
        .match(/(?<="Action":")[^"]+/g);
    assert.deepEqual(await next(), ['start']);
    view = [{ ...view[0]!, isReady: false }, view[1]!];
    served.notify();
    assert.deepEqual(await next(), ['health_status: unhealthy', 'die', 'stop']);
    const more = await Promise.all(Array.from({ length: LIMITS.streams }, () => request('/events')));
    assert.equal(more.filter(({ status }) => status === 429).length, 1);
  });
});
