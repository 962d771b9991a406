/**
 * Extreme objects through the emitters for iptables, nftables, `ip`, hosts and resolv.conf, judged by the real programs, each run in a new
 * network namespace. SKEIN_FUZZ_SCALE multiplies the rounds; SKEIN_PROPERTY_SEED chooses others.
 */
import assert from 'node:assert/strict';
import { isIP } from 'node:net';
import { keyOf, type KubeObject, type Stored } from '../../../src/api/object.js';
import type { Namespace, Node, Pod, Service } from '../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../src/api/types/discovery-v1.js';
import type { NetworkPolicy } from '../../../src/api/types/networking-v1.js';
import { inNetwork, requireAddress, requireNetwork } from '../../../src/base/ip-address.js';
import { atOnce } from '../../../src/base/steps.js';
import { resolvConf } from '../../../src/platform/host/resolver-files.js';
import type { Lister } from '../../../src/client/informer.js';
import { runOrThrow, systemCommand } from '../../../src/platform/host/command.js';
import { dnsOf, domainOf, hostnameOf, hostsFile } from '../../../src/node/kubelet/pod-network-files.js';
import { Kernel } from '../../../src/node/network/kernel.js';
import { peerOf } from '../../../src/node/network/peers.js';
import { planNetwork } from '../../../src/node/network/plan.js';
import { PolicyCompiler } from '../../../src/node/policy/compiler.js';
import { FaultyPolicies } from '../../../src/node/policy/faulty-policies.js';
import { renderTable } from '../../../src/node/policy/nftables.js';
import { nodeAddressesOf } from '../../../src/node/policy/node-addresses.js';
import { PodDirectory } from '../../../src/node/policy/pod-directory.js';
import { NO_RESERVATIONS } from '../../../src/node/proxy/claims.js';
import { render } from '../../../src/node/proxy/transactions.js';
import { StateTracker } from '../../../src/node/proxy/tracker.js';
import { TwoNodes } from '../network/lab.js';
import * as objects from './network-objects.js';
import { stored } from '../../support/stored.js';

const { MARKER, sample } = objects;
const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const FIRST_SEED = Number(process.env['SKEIN_PROPERTY_SEED'] ?? 1) * 1_000_000;
const seeds = (rounds: number) => Array.from({ length: Math.ceil(rounds * SCALE) }, (_, i) => FIRST_SEED + i);
const CLUSTER = { IPv4: '10.244.0.0/16', IPv6: 'fd00::/48' } as const;

async function accepted(seed: number, input: string, ...line: string[]): Promise<void> {
  const { code, stderr } = await systemCommand.run('unshare', ['-n', ...line], { input });
  assert.equal(code, 0, `seed ${seed}: ${line.join(' ')}: ${stderr}`);
  assert.ok(!input.replace(/--comment "[^"\n\\]*"/g, '').includes(MARKER), `seed ${seed}: text became configuration`);
}

function lister<T extends KubeObject>(items: readonly T[], byIndex: (key: string) => T[] = () => []): Lister<T> {
  const get = (namespace: string, name: string) => items.find((one) => keyOf(one) === `${namespace}/${name}`);
  return { list: () => items, get, byIndex: (_: string, key: string) => byIndex(key) } as unknown as Lister<T>;
}

describe('fuzzing of network configuration', function () {
  this.timeout(120_000 * Math.max(1, SCALE));
  before(function () {
    if (process.getuid?.() === 0) return;
    process.stderr.write('SKIPPED: needs root for network namespaces\n');
    this.skip();
  });

  it('turns any Services, EndpointSlices and host ports into rules that iptables takes, with one namespace per address', async () => {
    const networks = ['10.96.0.0/12', ...Object.values(CLUSTER)].map(requireNetwork);
    const reserved = {
      ...NO_RESERVATIONS,
      networks,
      nodeAddresses: new Set([requireAddress('192.0.2.1')]),
      machinePorts: new Set(['6443/TCP']),
    };
    let translations = 0;
    for (const seed of seeds(8)) {
      const services = await sample<Service>(objects.service, seed, 60);
      const slices = await sample<EndpointSlice>(objects.slice, seed, 300);
      const slicesOf = (key: string) => slices.filter((_, i) => key.endsWith(`/o${i % 60}`));
      const sources = {
        services: lister(services),
        slices: lister(slices, slicesOf),
        pods: lister(await sample<Pod>(objects.pod, seed, 30)),
      };
      for (const family of ['IPv4', 'IPv6'] as const) {
        const tracker = new StateTracker(sources, 'here', family);
        tracker.markAll();
        const state = tracker.build(reserved);
        const ipv6 = family === 'IPv6';
        const text = render(state, {
          clusterCidr: CLUSTER[family],
          masqueradeMark: 0x4000,
          masqueradeAll: false,
          localhostNodePorts: true,
          ipv6,
        });
        await accepted(seed, text, ipv6 ? 'ip6tables-restore' : 'iptables-restore', '--test');
        translations += text.split('-j DNAT').length - 1;
        const holders = new Map<string, string | undefined>();
        for (const { name, port, protocol, clusterIp, externalIps, loadBalancerIps } of state.services) {
          const outside = [...externalIps, ...loadBalancerIps];
          assert.ok(!outside.some((ip) => networks.some((network) => inNetwork(ip, network))), `seed ${seed}: ${name}`);
          for (const claim of [clusterIp, ...outside].map((ip) => `${ip} ${port}/${protocol}`)) {
            const [namespace] = name.split('/');
            assert.equal(holders.get(claim) ?? namespace, namespace, `seed ${seed}: ${claim}`);
            holders.set(claim, namespace);
          }
        }
        assert.ok(!holders.has('192.0.2.1 6443/TCP'), `seed ${seed}`);
      }
    }
    assert.ok(translations > 50 * SCALE, `only ${translations} endpoints were reached`);
  });

  it('turns any NetworkPolicies, Pods and Nodes into a table that nft takes', async () => {
    const namespaces = ['a', 'b'].map((name) => stored<Namespace>({ metadata: { name, labels: { app: 'web' } } }));
    let allowances = 0;
    for (const seed of seeds(12)) {
      const pods = new PodDirectory();
      for (const pod of await sample<Stored<Pod>>(objects.pod, seed, 20)) pods.upsert(pod);
      const faulty = new FaultyPolicies();
      const policies = (await sample<Stored<NetworkPolicy>>(objects.policy, seed, 20)).map((one) =>
        faulty.enforceable(one),
      );
      const nodeAddresses = (await sample<Node>(objects.node, seed, 5)).flatMap(nodeAddressesOf);
      const steps = new PolicyCompiler().steps({ node: 'here', policies, namespaces, pods, nodeAddresses }, []);
      const text = renderTable(atOnce(steps).table);
      await accepted(seed, text, 'nft', '-c', '-f', '-');
      allowances += text.split('return\n').length - 1;
    }
    assert.ok(allowances > 50 * SCALE, `only ${allowances} rules were written`);
  });

  it('routes to the pods of a good node, and only within the cluster, whatever other Nodes say', async () => {
    const lab = new TwoNodes();
    await lab.open();
    try {
      const command = lab.commandOf(1);
      const settings = {
        clusterCidr: CLUSTER.IPv4,
        mode: 'auto',
        bridge: 'skein0',
        vxlanDevice: 'skein.vxlan',
        vni: 1,
        vxlanPort: 8472,
        hostPorts: [],
        mtu: 0,
      } as const;
      const kernel = new Kernel(command, settings);
      const self = { address: lab.addressOf(1), podCIDR: '10.244.1.0/24' };
      const ranges = { cluster: CLUSTER.IPv4, own: self.podCIDR };
      const at = (name: string, address: string, podCIDR: string) =>
        stored<Node>({
          metadata: { name },
          spec: { podCIDR },
          status: { addresses: [{ type: 'InternalIP', address }] },
        });
      for (const seed of seeds(6)) {
        const good = at('good', lab.addressOf(2), `10.244.${100 + (seed % 100)}.0/24`);
        const nodes = [
          at('broadcast', '192.0.2.255', '10.244.99.0/24'),
          ...(await sample<Stored<Node>>(objects.node, seed, 30)),
          good,
        ];
        const peers = nodes.map((node) => peerOf(node, ranges)).filter((peer) => typeof peer === 'object');
        const plan = planNetwork(settings, self, peers, await kernel.observe());
        assert.ok(![...plan.ip, ...plan.fdb].join().includes(MARKER), `seed ${seed}`);
        assert.ok((await kernel.execute(plan)).has('broadcast'), `seed ${seed}`);
        const routes = (await runOrThrow(command, 'ip', ['route', 'show', 'proto', '83'])).trim().split('\n');
        assert.ok(
          routes.some((route) => route.startsWith(`${good.spec?.podCIDR} via 192.0.2.2 `)),
          `seed ${seed}`,
        );
        assert.ok(
          routes.every((route) => /^10\.244\.(?!1\.)\d+\.0\/24 /.test(route)),
          `seed ${seed}: ${routes.join()}`,
        );
      }
    } finally {
      await lab.close();
    }
  });

  it('writes only well-formed lines into the hosts file and resolv.conf of any Pod', async () => {
    const cluster = { servers: ['10.96.0.10'], domain: 'cluster.local' };
    for (const seed of seeds(5)) {
      for (const pod of await sample<Stored<Pod>>(objects.pod, seed, 100)) {
        const hosts = hostsFile(pod, ['10.244.1.2'], hostnameOf(pod, 'here'), domainOf(pod, cluster.domain), '');
        for (const line of hosts.split('\n').filter((one) => one !== '' && !one.startsWith('# '))) {
          assert.ok(
            isIP(line.split('\t')[0] ?? '') > 0 && /^[\t -~]+$/.test(line) && !line.includes('#'),
            `seed ${seed}: ${line}`,
          );
        }
        const text = resolvConf(dnsOf(pod, cluster, { servers: [], searches: [], options: [] }));
        assert.match(text, /^search [ -~]+\n(nameserver [\w.:%]+\n){1,3}(options [ -~]+\n)?$/, `seed ${seed}`);
      }
    }
  });
});
