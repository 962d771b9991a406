import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { Node } from '../../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { systemRandom } from '../../../../src/base/random.js';
import { NodeAddresses, nodeConnectionPool, verifiedAs } from '../../../../src/cluster/network/node-addresses.js';
import { serviceEndpointOf } from '../../../../src/cluster/network/path-summary.js';
import { PortForwarder } from '../../../../src/cluster/network/port-forwarder.js';
import { readyEndpoint } from '../../../../src/control/apiserver/proxy/service-resolver.js';
import type { PathStatus } from '../../../../src/node/network/paths/status.js';
import { reachableSlices } from '../../../../src/node/proxy/host-endpoints.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';

const [INTERNAL, IN_POD_NETWORK] = ['192.168.1.10', '10.244.2.1'];
const HOME: Node = {
  metadata: { name: 'home' },
  spec: { podCIDR: '10.244.2.0/24' },
  status: { addresses: [{ type: 'InternalIP', address: INTERNAL }] },
};

function addressesWith(path: Partial<PathStatus>, connection: { remoteHost?: string } = { remoteHost: '203.0.113.5' }) {
  const addresses = new NodeAddresses({ nodeOf: () => HOME, remoteHostOf: () => connection.remoteHost });
  const view = {
    paths: () => [{ node: 'home', path: 'wireguard' as const, encrypted: true, sameLink: false, ...path }],
  };
  addresses.update(view);
  const hosts = () => [addresses.serverHost('home', INTERNAL), addresses.endpointHost('home', INTERNAL)];
  return { addresses, view, hosts };
}

describe('the address at which a node is reached', () => {
  it('is its InternalIP over unencrypted paths', () => {
    for (const path of [{ path: 'direct', sameLink: true }, { path: 'vxlan' }] as const) {
      assert.deepEqual(addressesWith(path).hosts(), [INTERNAL, INTERNAL]);
    }
  });

  it('is its InternalIP only for TLS where a tunnel crosses a shared link', () => {
    assert.deepEqual(addressesWith({ sameLink: true }, { remoteHost: INTERNAL }).hosts(), [INTERNAL, IN_POD_NETWORK]);
  });

  it('is in the pod network before any path is known, if all traffic must be encrypted', () => {
    const from = (name: string) =>
      new NodeAddresses({ nodeOf: () => HOME, remoteHostOf: () => INTERNAL, self: { name, encrypts: true } });
    assert.equal(from('here').endpointHost('home', INTERNAL), IN_POD_NETWORK);
    assert.equal(from('here').endpointHost('home', '10.244.2.7'), '10.244.2.7');
    assert.equal(from('home').endpointHost('home', INTERNAL), INTERNAL);
  });

  it('is its address in the pod network behind a NAT', () => {
    for (const path of ['wireguard', 'relay', 'stream'] as const) {
      assert.deepEqual(addressesWith({ path }).hosts(), [IN_POD_NETWORK, IN_POD_NETWORK]);
    }
  });

  it('stays the InternalIP for host-network pods of an unrouted node that is connected at it, also while its agent restarts', () => {
    const connection: { remoteHost?: string } = { remoteHost: INTERNAL };
    const { addresses, view, hosts } = addressesWith({ path: 'none' }, connection);
    addresses.onChange(() => assert.fail('nothing has changed'));
    delete connection.remoteHost;
    addresses.update(view);
    assert.deepEqual(hosts(), [INTERNAL, INTERNAL]);
  });

  it('falls back to the InternalIP without a working tunnel, but only where TLS tells who answers', () => {
    assert.deepEqual(addressesWith({ reachable: false }).hosts(), [INTERNAL, IN_POD_NETWORK]);
    assert.deepEqual(addressesWith({ path: 'none' }).hosts(), [INTERNAL, IN_POD_NETWORK]);
  });

  it('replaces the addresses of host-network pods, and no others, for the proxy, webhooks and readiness', () => {
    const { addresses } = addressesWith({});
    const slice: EndpointSlice = {
      metadata: { labels: { 'kubernetes.io/service-name': 'web' } },
      addressType: 'IPv4',
      ports: [{ port: 80 }],
      endpoints: [
        { addresses: [INTERNAL], nodeName: 'home' },
        { addresses: ['10.244.2.7'], nodeName: 'home' },
        { addresses: [INTERNAL], nodeName: 'here' },
      ],
    };
    const lister = { get: () => slice, list: () => [slice], byIndex: () => [slice] };
    const [seen] = reachableSlices(lister, addresses).byIndex('service', 'web');
    assert.deepEqual(
      seen?.endpoints?.flatMap((endpoint) => endpoint.addresses),
      [IN_POD_NETWORK, '10.244.2.7', INTERNAL],
    );
    const deps = {
      objects: { get: lister.get, list: () => [slice] as never },
      random: { ...systemRandom, int: () => 0 },
      endpointHost: (node: string, address: string) => addresses.endpointHost(node, address),
    };
    assert.equal(readyEndpoint(deps, { namespace: '', name: 'web', portName: '' }).host, IN_POD_NETWORK);
    const pod = { metadata: {}, spec: { nodeName: 'home', containers: [] }, status: { podIP: INTERNAL } };
    assert.equal(addresses.reachablePod(pod).status?.podIP, IN_POD_NETWORK);
  });

  it('is in the pod network for the Service kubernetes, unless the peer says that no pod reaches it there', () => {
    const endpoint = (paths: unknown) => serviceEndpointOf({ attributes: { paths } }, INTERNAL);
    assert.equal(endpoint({ address: IN_POD_NETWORK }), IN_POD_NETWORK);
    assert.equal(endpoint({ address: IN_POD_NETWORK, unavailable: true }), undefined);
    for (const other of [undefined, {}, 7, { address: 'x' }, { address: '127.0.0.1' }, { unavailable: true }]) {
      assert.equal(endpoint(other), INTERNAL);
    }
  });
});

describe("a connection to a node's server", () => {
  const cleanups: (() => unknown)[] = [];
  let ask: (node: string, host?: string) => Promise<string>;
  let port: number;

  before(async () => {
    const ca = await ClusterCa.create({ clock: systemClock, random: systemRandom }, 'test');
    const { certPem, keyPem } = await ca.issueServing({ nodeName: 'home', addresses: [], dnsNames: ['other-home'] });
    const server = createServer({ cert: certPem, key: keyPem }, (_request, response) => response.end('home'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    ({ port } = server.address() as AddressInfo);
    const agent = nodeConnectionPool();
    cleanups.push(
      () => agent.destroy(),
      () => server.close(),
    );
    ask = (node, host = '127.0.0.1') =>
      new Promise((resolve, reject) => {
        get({ host, port, agent, ca: ca.certPem, ...verifiedAs(node) }, (answer) => resolve(text(answer))).on(
          'error',
          reject,
        );
      });
  });
  after(() => cleanups.forEach((cleanup) => cleanup()));

  it('is refused when another node answers, even over a pooled connection or under its host name', async () => {
    assert.equal(await ask('home'), 'home');
    await assert.rejects(ask('other-home'), /node home answers at this address, not other-home/);
  });

  it('is verified at a forwarded address that the certificate does not list', async () => {
    const forwarder = new PortForwarder(silentLogger, { host: '127.0.0.1', port });
    cleanups.push(() => forwarder.close());
    forwarder.listenAt('127.0.0.77');
    assert.equal(await ask('home', '127.0.0.77'), 'home');
  });
});
