/**
 * The pod network beside a VPN and a firewall, in real network namespaces. The firewall is the chains that ufw makes;
 * test/release/firewall.test.ts runs the programs themselves.
 */
import assert from 'node:assert/strict';
import { NODES, PODS } from '../../../src/api/resource.js';
import { ipv6Of } from '../../../src/api/skein/cluster-ipv6.js';
import type { Node, Pod } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { requireNetwork } from '../../../src/base/ip-address.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { Informer } from '../../../src/client/informer.js';
import { readFootprint } from '../../../src/installation/observe.js';
import { HostFirewall } from '../../../src/node/firewall/host-firewall.js';
import { NodeNetwork } from '../../../src/node/network/network.js';
import { createProxy } from '../../../src/node/proxy/proxy.js';
import { runOrThrow, type Command } from '../../../src/platform/host/command.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { waiter } from '../../support/eventually.js';
import { TwoNodes, type Place } from './lab.js';

const until = waiter(60_000, { pollMs: 20 });

const VPN = `ip link add vpn0 up type veth peer name vpn0-end; ip link set vpn0-end up; ip addr add 100.64.0.1/32 dev vpn0
ip route add 10.0.0.0/8 dev vpn0 table 52; ip rule add pref 5270 lookup 52
ip -6 route add default dev vpn0 table 52; ip -6 rule add pref 5270 lookup 52`;

const UFW = `iptables -N ufw-before-input; iptables -N ufw-user-input; iptables -P INPUT DROP
iptables -A INPUT -j ufw-before-input; iptables -A ufw-before-input -j ufw-user-input`;

const reaches = async (from: Place, host: string) =>
  (await from.run('curl', '-gsf', '--noproxy', '*', '--connect-timeout', '1', `http://${host}/`)).code === 0;

describe("the pod network on a machine with others' rules", function () {
  this.timeout(90_000);
  const lab = new TwoNodes();
  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  const faults = new Map<string, string | undefined>();
  const ipv6 = { current: ipv6Of('fd12:3456:789a::/48'), onChange: () => () => undefined };
  const command = lab.commandOf(1);
  const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics, ipv6 };
  const nodes = new Informer(deps, NODES);
  const networkOf = (i: number) =>
    new NodeNetwork(
      { ...deps, command: lab.commandOf(i), nodes, ...(i === 1 && { faults }) },
      { nodeName: `n${i}`, stateDir: `${lab.directory}/n${i}`, serviceCidr: '10.96.0.0/12', verifyIntervalMs: 300 },
    );
  const [first, second] = [networkOf(1), networkOf(2)];
  const proxy = createProxy(
    { ...deps, command, faults },
    { mode: 'iptables', nodeName: 'n1', hostFirewall: 'enforce' },
  );
  const sh = (script: string) => runOrThrow(command, 'sh', ['-ec', script]);
  let remote: Awaited<ReturnType<TwoNodes['pod']>>;

  before(async function () {
    if (process.getuid?.() !== 0) this.skip();
    await lab.open();
    await sh(VPN);
    for (const i of [1, 2]) {
      const podCIDRs = [`10.244.${i}.0/24`, `fd12:3456:789a:${i}::/64`];
      client.seed(NODES, {
        metadata: { name: `n${i}` },
        spec: { podCIDR: podCIDRs[0], podCIDRs },
        status: { addresses: [{ type: 'InternalIP', address: lab.addressOf(i) }] },
      } as Node);
    }
    for (const service of [nodes, first, second]) await service.start();
    await until('both nodes have IPv6', () => first.address6 && second.address6);
    const server = await lab.pod();
    await first.attach('server', server.pid);
    await lab.serve(server.pid, 80, 'hello', '::');
    remote = await lab.pod();
    await second.attach('remote', remote.pid);
  });

  after(async () => {
    for (const service of [proxy, first, second, nodes]) await service.stop();
    await lab.close();
  });

  it("wins over a VPN's wide routes in both families, and leaves the rest to the VPN", async () => {
    for (const host of ['10.244.1.2', '[fd12:3456:789a:1::2]']) await until(host, () => reaches(remote, host));
    for (const host of ['10.1.2.3', '10.244.9.9']) assert.match(await sh(`ip route get ${host}`), /dev vpn0/);
    assert.ok(faults.has('RoutesCollide'));
    assert.equal(faults.get('RoutesCollide'), undefined);
  });

  for (const [change, cause] of [
    ['route add 10.244.2.128/25 dev vpn0', 'the route to 10.244.2.128/25 by vpn0 is in the pod range 10.244.0.0/16'],
    ['addr add 10.244.7.1/32 dev vpn0', 'the address 10.244.7.1 of vpn0 is in the pod range 10.244.0.0/16'],
    [
      'route add 10.100.0.0/16 dev vpn0 table 52',
      'the route to 10.100.0.0/16 by vpn0 in table 52 is in the Service range 10.96.0.0/12',
    ],
    ['rule add pref 50 lookup 52', "the routing rule with priority 50 diverts the traffic to this node's pods"],
    ['-6 rule add pref 51 lookup 52', "the routing rule with priority 51 diverts the traffic to this node's pods"],
  ] as const) {
    it(`reports \`ip ${change}\` until it is undone`, async () => {
      await sh(`ip ${change}`);
      assert.equal(await until(() => faults.get('RoutesCollide')), cause);
      await sh(`ip ${change.replace(' add ', ' del ')}`);
      await until(() => faults.get('RoutesCollide') === undefined);
    });
  }

  it('opens no port beside a firewall whose rules it cannot apply', async () => {
    await sh(UFW);
    const ports = [
      { containerPort: 80, hostPort: 8088 },
      { containerPort: 80, hostPort: 8089, hostIP: '127.0.0.1' },
    ];
    client.seed(PODS, {
      metadata: { name: 'web', namespace: 'default' },
      spec: { nodeName: 'n1', containers: [{ name: 'c', ports }] },
      status: { podIP: '10.244.1.2', phase: 'Running' },
    } as Pod);
    const missing = Object.assign(new Error('spawn nft ENOENT'), { code: 'ENOENT' });
    const withoutNft: Command = {
      run: (program, ...rest) => (program === 'nft' ? Promise.reject(missing) : command.run(program, ...rest)),
    };
    const options = { mode: 'iptables', nodeName: 'n1', hostFirewall: 'enforce' } as const;
    const lacking = createProxy({ ...deps, command: withoutNft, faults }, options);
    await lacking.start();
    const rules = await until(() => sh('iptables -t nat -S KUBE-HOSTPORTS | grep DNAT'));
    await lacking.stop();
    assert.deepEqual(rules.match(/--dport \d+/g), ['--dport 8089']);
    assert.match(faults.get('FirewallUnenforced') ?? '', /nft/);
  });

  it('names a published port that the firewall closes', async () => {
    await proxy.start();
    const message = 'ufw closes 8088/tcp (default/web). To open: `ufw allow 8088/tcp`';
    assert.equal(await until(() => faults.get('FirewallClosesPorts')), message);
    await until(() => sh('iptables -t nat -S KUBE-HOSTPORTS | grep 8088'));
    assert.equal(await reaches(lab.node(2), '192.0.2.1:8088'), false);
    await proxy.stop();
  });

  it("applies the firewall's rules to it, and follows a change that it has seen twice", async () => {
    const clock = new ManualClock();
    const firewall = new HostFirewall({ clock, command, faults }, true);
    const ports = [{ owner: 'default/web', protocol: 'tcp', port: 8088 }];
    const pass = async () => {
      await clock.advance(5_000);
      await firewall.prepare(ports, [requireNetwork('10.244.0.0/16')], true);
      assert.equal(faults.get('FirewallUnenforced'), undefined);
    };
    const isOpen = () => reaches(lab.node(2), '192.0.2.1:8088');
    await pass();
    assert.equal(await isOpen(), false);
    await sh('iptables -A ufw-user-input -s 192.0.2.2 -p tcp --dport 8088 -j ACCEPT');
    await pass();
    assert.equal(await isOpen(), false);
    await pass();
    await until(isOpen);
    assert.equal(faults.get('FirewallClosesPorts'), undefined);
    await firewall.stop();
  });

  it('keeps those rules if the agent starts while the firewall reloads', async () => {
    const table = await sh('nft list table inet skein-firewall; iptables -F ufw-before-input');
    const firewall = new HostFirewall({ clock: new ManualClock(), command }, true);
    await firewall.prepare([{ owner: 'default/web', protocol: 'tcp', port: 8088 }], [], true);
    assert.equal(await sh('nft list table inet skein-firewall'), table);
    await firewall.stop();
  });

  it('leaves no rule behind', async () => {
    await first.stop();
    assert.deepEqual((await readFootprint(command, lab.directory)).podRules, ['-4', '-6']);
    await first.cleanup();
    await proxy.cleanup();
    assert.doesNotMatch(await sh('ip rule; ip -6 rule; nft list tables'), /proto 83|skein/);
  });
});
