/** A cluster that began with IPv4 and gets IPv6 while pods run: the network, the rules and the networks of nodes, on two real kernels' worth. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { ipv6Of, type ClusterIpv6 } from '../../../src/api/skein/cluster-ipv6.js';
import { ENDPOINTSLICES, NODES, PODS, SERVICES } from '../../../src/api/resource.js';
import type { Node, Pod, Service } from '../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../src/api/types/discovery-v1.js';
import { Informer } from '../../../src/client/informer.js';
import { createPodCidrAllocator } from '../../../src/control/controllers/nodeipam/pod-cidr-allocator.js';
import { NodeNetwork } from '../../../src/node/network/network.js';
import { createProxy, type Proxy } from '../../../src/node/proxy/proxy.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { TwoNodes, type Place } from './lab.js';
import { waiter } from '../../support/eventually.js';

const PATIENCE_MS = 60_000;

const until = waiter(PATIENCE_MS, { pollMs: 20, failOnError: true });

async function fetchText(from: Place, url: string): Promise<string> {
  const { code, stdout, stderr } = await from.run('curl', '-gsS', '-m', '3', url);
  return code === 0 ? stdout : `error ${code} ${stderr.trim()}`;
}

describe('IPv6 beside IPv4', function () {
  this.timeout(PATIENCE_MS + 30_000);
  const lab = new TwoNodes();
  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics };
  const nodes = new Informer(deps, NODES);
  const listeners = new Set<() => void>();
  const ipv6 = {
    current: undefined as ClusterIpv6 | undefined,
    onChange: (listener: () => void) => {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    },
  };
  const allocator = createPodCidrAllocator({ ...deps, nodes, ipv6 });
  const networks: NodeNetwork[] = [];
  const proxies: Proxy[] = [];
  const pods: (Awaited<ReturnType<TwoNodes['pod']>> & { ips: readonly string[] })[] = [];
  const pod = (i: number) => pods[i] as (typeof pods)[number];

  const startPod = async (node: number) => {
    const made = await lab.pod();
    const ips = await (networks[node - 1] as NodeNetwork).attach(`sandbox-${pods.length}`, made.pid);
    await lab.serve(made.pid, 8080, `pod${pods.length}`, '::');
    pods.push({ ...made, ips });
  };

  /** As an engine with an iptables of its own does: the kernel goes by the rules of both. */
  const refuseElsewhere = async () => {
    for (const program of ['iptables-legacy', 'ip6tables-legacy']) {
      for (const chain of ['INPUT', 'FORWARD']) {
        const { code, stderr } = await lab.node(2).run(program, '-P', chain, 'DROP');
        if (code !== 0) process.stderr.write(`NOT TRIED with ${program}, which this kernel does not have: ${stderr}\n`);
      }
    }
    // The tunnel is for the machine's administrator to open.
    await lab.node(2).run('iptables-legacy', '-A', 'INPUT', '-i', 'eth0', '-j', 'ACCEPT');
  };

  before(async function () {
    if (process.getuid?.() !== 0) {
      process.stderr.write('SKIPPED: needs root for network namespaces\n');
      this.skip();
    }
    await lab.open();
    await refuseElsewhere();
    await nodes.start();
    for (const i of [1, 2]) {
      client.seed(NODES, {
        metadata: { name: `n${i}` },
        status: { addresses: [{ type: 'InternalIP', address: lab.addressOf(i) }] },
      } as Node);
      const command = lab.commandOf(i);
      const network = new NodeNetwork(
        { ...deps, command, nodes, ipv6 },
        { nodeName: `n${i}`, stateDir: `${lab.directory}/n${i}` },
      );
      networks.push(network);
      await network.start();
      const proxy = createProxy({ ...deps, command, ipv6, nodes }, { mode: 'iptables', nodeName: `n${i}` });
      proxies.push(proxy);
      await proxy.start();
    }
    await allocator.start();
    await until('networks ready', () => networks.every((network) => network.ready));
    await startPod(1);
  });

  after(async () => {
    for (const service of [...proxies, allocator, ...networks, nodes]) await service.stop();
    await lab.close();
  });

  it('comes to nodes and to pods that start from then on, and reaches those of other nodes', async () => {
    assert.deepEqual(pod(0).ips, ['10.244.0.2']);
    ipv6.current = ipv6Of('fd12:3456:789a::/48');
    for (const listener of listeners) listener();
    const networkOf = (i: number) => nodes.get('', `n${i}`)?.spec?.podCIDRs;
    await until('nodes have a second network', () => [1, 2].every((i) => networkOf(i)?.length === 2));
    assert.deepEqual(networkOf(2), ['10.244.1.0/24', 'fd12:3456:789a:1::/64']);
    const routed = async (i: number, other: string) =>
      (await lab.node(i).run('ip', '-6', 'route', 'show', other)).stdout.includes('skein.vxlan');
    await until(
      'routes',
      async () => (await routed(1, 'fd12:3456:789a:1::/64')) && (await routed(2, 'fd12:3456:789a::/64')),
    );
    // A node adds its routes before it has finished the pass that lets pods have IPv6.
    await until('both nodes have IPv6', () => networks.every((network) => network.address6 !== undefined));
    await startPod(1);
    await startPod(2);
    assert.deepEqual(pod(1).ips, ['10.244.0.3', 'fd12:3456:789a::3']);
    assert.deepEqual(pod(2).ips, ['10.244.1.2', 'fd12:3456:789a:1::2']);
    assert.equal(await fetchText(pod(1), `http://[${pod(2).ips[1]}]:8080/`), 'pod2 fd12:3456:789a::3');
    assert.equal(await fetchText(pod(2), `http://[${pod(1).ips[1]}]:8080/`), 'pod1 fd12:3456:789a:1::2');
    assert.match(await fetchText(lab.node(1), `http://[${pod(2).ips[1]}]:8080/`), /^pod2 /);
    // What was there goes on as it was.
    assert.match(await fetchText(pod(0), `http://${pod(2).ips[0]}:8080/`), /^pod2 /);
  });

  it('serves cluster IPs, NodePorts and host ports of both families', async () => {
    const ips = ['10.96.0.10', 'fd12:3456:789a:ffff::10'];
    client.seed(SERVICES, {
      metadata: { name: 'web', namespace: 'default' },
      spec: {
        type: 'NodePort',
        clusterIP: ips[0],
        clusterIPs: ips,
        ipFamilies: ['IPv4', 'IPv6'],
        ports: [{ port: 80, nodePort: 30080, protocol: 'TCP' }],
      },
    } as Service);
    for (const [family, addressType] of ['IPv4', 'IPv6'].entries()) {
      client.seed(ENDPOINTSLICES, {
        metadata: { name: `web-${family}`, namespace: 'default', labels: { 'kubernetes.io/service-name': 'web' } },
        addressType,
        ports: [{ name: '', port: 8080, protocol: 'TCP' }],
        endpoints: [{ addresses: [pod(2).ips[family]], conditions: { ready: true }, nodeName: 'n2' }],
      } as EndpointSlice);
    }
    client.seed(PODS, {
      metadata: { name: 'hostport', namespace: 'default' },
      spec: { nodeName: 'n1', containers: [{ name: 'c', ports: [{ containerPort: 8080, hostPort: 8088 }] }] },
      status: { podIP: pod(1).ips[0], podIPs: pod(1).ips.map((ip) => ({ ip })), phase: 'Running' },
    } as Pod);
    const gateway = 'fd12:3456:789a::1';
    for (const from of [pod(1), pod(2), lab.node(1)]) {
      for (const url of ['http://10.96.0.10/', `http://[${ips[1]}]/`, `http://[${gateway}]:30080/`]) {
        await until(url, async () => (await fetchText(from, url)).startsWith('pod2 '));
      }
    }
    assert.match(await fetchText(pod(2), `http://[${gateway}]:8088/`), /^pod1 /);
  });

  it('shows a forwarded client with a public address under a public one, in both families', async () => {
    await lab.node(2).run('ip6tables-legacy', '-A', 'INPUT', '-i', 'eth0', '-j', 'ACCEPT');
    for (const i of [1, 2]) await lab.node(i).run('ip', 'addr', 'add', `2001:db8::${i}/64`, 'dev', 'eth0', 'nodad');
    // The pod is on the second node, so one of these connections crosses the tunnel.
    for (const [from, to] of [
      [1, 2],
      [2, 1],
    ] as const) {
      const ask = (host: string) => fetchText(lab.node(from), `http://${host}:30080/`);
      assert.equal(await ask(lab.addressOf(to)), 'pod2 ::ffff:192.88.99.1');
      assert.equal(await ask(`[2001:db8::${to}]`), 'pod2 64:ff9b::c058:6301');
    }
  });

  it('leaves nothing to do, and addresses as they are after a restart', async () => {
    const rules = () => lab.node(1).run('ip6tables-save');
    const before = (await rules()).stdout;
    assert.match(before, /SKEIN-FORWARD -s fd12:3456:789a::\/48/);
    const again = new NodeNetwork(
      { ...deps, command: lab.commandOf(1), nodes },
      { nodeName: 'n1', stateDir: `${lab.directory}/n1` },
    );
    await again.start();
    await until('ready', () => again.ready);
    assert.deepEqual(await again.attach('sandbox-1', pod(1).pid), pod(1).ips);
    assert.deepEqual(await again.attach('sandbox-0', pod(0).pid), pod(0).ips);
    await again.stop();
    const kept = (text: string) => text.split('\n').filter((line) => line.startsWith('-A'));
    assert.deepEqual(kept((await rules()).stdout), kept(before));
  });
});
