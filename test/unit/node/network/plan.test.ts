import assert from 'node:assert/strict';
import { requireAddress, requireNetwork } from '../../../../src/base/ip-address.js';
import { macOf, type NetworkSettings, type Observed } from '../../../../src/node/network/model.js';
import { mtusOf } from '../../../../src/node/network/mtu.js';
import { peerOf } from '../../../../src/node/network/peers.js';
import { planNetwork, sysctlKeys } from '../../../../src/node/network/plan.js';
import { planIptablesRemoval } from '../../../../src/node/network/packet-filter.js';
import { stored } from '../../../support/stored.js';

const settings: NetworkSettings = {
  clusterCidr: '10.244.0.0/16',
  mode: 'auto',
  bridge: 'skein0',
  vxlanDevice: 'skein.vxlan',
  vni: 1,
  vxlanPort: 8472,
  hostPorts: [6443, 10250],
  mtu: 0,
};
const empty: Observed = {
  links: [{ name: 'eth0', up: true, mtu: 1500, mac: '', addresses: ['192.0.2.1/24'] }],
  routes: [],
  neighbours: new Map(),
  forwarding: new Map(),
  iptables: '',
  sysctls: new Map(),
};
const self = { address: '192.0.2.1', podCIDR: '10.244.1.0/24' };
const near = { name: 'n2', address: requireAddress('192.0.2.2'), podCIDR: requireNetwork('10.244.2.0/24') };
const far = { name: 'n3', address: requireAddress('198.51.100.3'), podCIDR: requireNetwork('10.244.3.0/24') };

describe('the plan of the pod network', () => {
  it('routes directly to nodes on the same network and through VXLAN to others', () => {
    const { ip, fdb } = planNetwork(settings, self, [near, far], empty);
    assert.ok(ip.some((line) => line === 'route replace 10.244.2.0/24 via 192.0.2.2 proto 83'));
    assert.ok(ip.some((line) => line === 'route replace 10.244.3.0/24 via 10.244.3.0 dev skein.vxlan onlink proto 83'));
    assert.deepEqual(fdb, [`fdb replace ${macOf(far.address)} dev skein.vxlan dst ${far.address} self permanent`]);
  });

  it('follows the routes that were chosen, and lets no other pod address reach the default route', () => {
    const routes = (wireguard: string | undefined) =>
      planNetwork(
        settings,
        { ...self, devices: { wireguard } },
        [
          { ...near, route: null },
          { ...far, route: { carrier: 'wireguard', mtu: 1328 } },
        ],
        empty,
      ).ip.filter((line) => /^route|vxlan/.test(line));
    const guard = 'route replace unreachable 10.244.0.0/16 proto 83';
    assert.deepEqual(routes('skein-wg-0'), [
      guard,
      'route replace 10.244.3.0/24 dev skein-wg-0 mtu 1328 proto 83 scope global',
    ]);
    assert.deepEqual(routes(undefined), [guard]);
    assert.ok(
      planNetwork({ ...settings, mode: 'wireguard' }, self, undefined, empty).ip.some((line) => line === guard),
    );
  });

  it('keeps pod traffic off the default route when the device of its tunnel cannot be created', () => {
    for (const carrier of ['wireguard', 'stream'] as const) {
      const { ip } = planNetwork(settings, { ...self, devices: {} }, [{ ...far, route: { carrier } }], empty);
      assert.deepEqual(
        ip.filter((line) => line.startsWith('route')),
        ['route replace unreachable 10.244.0.0/16 proto 83'],
      );
    }
  });

  it("gives what a neighbour relays into a tunnel that neighbour's address in the pod network", () => {
    const rule = '-A SKEIN-POSTROUTING -s 192.0.2.2/32 -o skein-w+ -j SNAT --to-source 10.244.2.1';
    const rules = (...args: Parameters<typeof planNetwork>) => planNetwork(...args).iptables.match(/^.*SNAT.*$/gm);
    const tunneled = { ...self, devices: { wireguard: 'skein-wg-0' } };
    const peers = [near, { ...far, route: { carrier: 'direct', relay: near } } as const];
    assert.deepEqual(rules(settings, tunneled, peers, empty), [rule]);
    assert.equal(rules(settings, self, peers, empty), null);
    // An agent that does not know the nodes yet keeps the rule.
    assert.deepEqual(rules(settings, self, undefined, { ...empty, iptables: `*nat\n${rule}\nCOMMIT\n` }), [rule]);
  });

  it('removes routes of nodes that are gone, but none while the nodes are not known', () => {
    const observed = { ...empty, routes: [{ dst: '10.244.9.0/24', gateway: '192.0.2.9', dev: 'eth0' }] };
    const isRemoval = (line: string) => line === 'route del 10.244.9.0/24 proto 83';
    assert.ok(planNetwork(settings, self, [], observed).ip.some(isRemoval));
    assert.ok(!planNetwork(settings, self, undefined, observed).ip.some(isRemoval));
  });

  it('says which nodes cannot be reached directly', () => {
    const plan = planNetwork({ ...settings, mode: 'direct' }, self, [far], empty);
    assert.deepEqual(plan.unreachable, [
      { peer: 'n3', reason: "198.51.100.3 is not on-link and the mode is 'direct'" },
    ]);
  });

  it("goes behind the proxy's rules in FORWARD, also when it came first", () => {
    const jump = '-A FORWARD -m comment --comment "skein network" -j SKEIN-FORWARD';
    const iptables = `*filter\n${jump}\n-A FORWARD -j KUBE-FORWARD\nCOMMIT\n`;
    const lines = planNetwork(settings, self, [], { ...empty, iptables }).iptables.split('\n');
    assert.ok(lines.includes(jump.replace('-A', '-D')));
    assert.ok(lines.includes(jump.replace('-A FORWARD', '-I FORWARD 2')));
  });

  it('of an empty machine is this, from the bridge to the last rule', () => {
    const plan = planNetwork(settings, self, [near, far], empty);
    assert.equal(
      plan.ip.join('\n'),
      `link add skein0 type bridge
link set skein0 address ee:53:0a:f4:01:01
link set skein0 mtu 1450
addr add 10.244.1.1/24 dev skein0
link set skein0 up
link add skein.vxlan address ee:53:c0:00:02:01 mtu 1450 type vxlan id 1 local 192.0.2.1 dstport 8472 nolearning
addr add 10.244.1.0/32 dev skein.vxlan
link set skein.vxlan up
neigh replace 10.244.3.0 lladdr ee:53:c6:33:64:03 dev skein.vxlan nud permanent
route replace 10.244.2.0/24 via 192.0.2.2 proto 83
route replace 10.244.3.0/24 via 10.244.3.0 dev skein.vxlan onlink proto 83`,
    );
    assert.deepEqual(plan.fdb, ['fdb replace ee:53:c6:33:64:03 dev skein.vxlan dst 198.51.100.3 self permanent']);
    assert.equal(
      plan.iptables,
      `*filter
:SKEIN-VXLANIN - [0:0]
:SKEIN-VXLANOUT - [0:0]
:SKEIN-INPUT - [0:0]
:SKEIN-FORWARD - [0:0]
-A SKEIN-VXLANIN -s 192.0.2.2/32 -j RETURN
-A SKEIN-VXLANIN -s 198.51.100.3/32 -j RETURN
-A SKEIN-VXLANIN -j DROP
-A SKEIN-VXLANOUT -d 192.0.2.2/32 -j DROP
-A SKEIN-VXLANOUT -d 198.51.100.3/32 -j DROP
-A SKEIN-INPUT -i skein0 -p udp -m udp --dport 53 -m comment --comment "skein services for pods" -j ACCEPT
-A SKEIN-INPUT -i skein0 -p tcp -m multiport --dports 53,6443,10250 -m comment --comment "skein services for pods" -j ACCEPT
-A SKEIN-INPUT -s 10.244.0.0/16 -p udp -m multiport --dports 53,10053 -m comment --comment "skein services for pods" -j ACCEPT
-A SKEIN-INPUT -s 10.244.0.0/16 -p tcp -m multiport --dports 53,10053 -m comment --comment "skein services for pods" -j ACCEPT
-A SKEIN-INPUT -i skein-w+ -p tcp -m multiport --dports 53,6443,10250 -m comment --comment "skein services for pods" -j ACCEPT
-A SKEIN-INPUT -s 10.244.0.0/16 -p udp -m udp --dport 7445:7448 -m comment --comment "skein probes" -j ACCEPT
-A SKEIN-INPUT -p udp -m udp --dport 8472 -j SKEIN-VXLANIN
-I INPUT 1 -m comment --comment "skein network" -j SKEIN-INPUT
-A SKEIN-FORWARD -i skein0 -p udp -m udp --dport 8472 -j SKEIN-VXLANOUT
-A SKEIN-FORWARD -s 10.244.0.0/16 -m comment --comment "skein pods" -j ACCEPT
-A SKEIN-FORWARD -d 10.244.0.0/16 -m comment --comment "skein pods" -j ACCEPT
-I FORWARD 1 -m comment --comment "skein network" -j SKEIN-FORWARD
COMMIT
*nat
:SKEIN-POSTROUTING - [0:0]
-A SKEIN-POSTROUTING -d 10.244.0.0/16 -m comment --comment "pods reach pods without NAT" -j RETURN
-A SKEIN-POSTROUTING -d 224.0.0.0/4 -m comment --comment "no NAT for multicast" -j RETURN
-A SKEIN-POSTROUTING -s 10.244.1.0/24 -m comment --comment "pods leaving the cluster" -j MASQUERADE --random-fully
-I POSTROUTING 1 -m comment --comment "skein network" -j SKEIN-POSTROUTING
COMMIT
`,
    );
    assert.deepEqual(plan.sysctls, [
      'net/ipv4/ip_forward=1',
      'net/ipv4/conf/skein0/send_redirects=0',
      'net/ipv4/conf/skein0/rp_filter=2',
      'net/ipv4/conf/skein.vxlan/rp_filter=2',
    ]);
    assert.deepEqual(plan.unreachable, []);
  });

  const done: Observed = {
    links: [
      ...empty.links,
      { name: 'skein0', up: true, mtu: 1450, mac: macOf('10.244.1.1'), addresses: ['10.244.1.1/24'] },
      { name: 'skein.vxlan', up: true, mtu: 1450, mac: macOf('192.0.2.1'), addresses: ['10.244.1.0/32'] },
    ],
    routes: [
      { dst: '10.244.2.0/24', gateway: '192.0.2.2', dev: 'eth0' },
      { dst: '10.244.3.0/24', gateway: '10.244.3.0', dev: 'skein.vxlan' },
    ],
    neighbours: new Map([['10.244.3.0', macOf(far.address)]]),
    forwarding: new Map([[macOf(far.address), far.address]]),
    // As iptables-save shows what the plan wrote.
    iptables: planNetwork(settings, self, [near, far], empty)
      .iptables.split('\n')
      .map((line) => line.replace(/^-I (\S+) 1/, '-A $1'))
      .join('\n'),
    sysctls: new Map(
      sysctlKeys(settings).map((key) => [key, /ip_forward/.test(key) ? '1' : /redirects/.test(key) ? '0' : '2']),
    ),
  };

  it('is empty when everything is as it must be', () => {
    const plan = planNetwork(settings, self, [near, far], done);
    assert.deepEqual(plan, {
      ip: [],
      fdb: [],
      iptables: '',
      sysctls: [],
      ipv6: undefined,
      unreachable: [],
      owners: new Map(),
    });
  });

  it('takes the tunnel away with the last node behind it', () => {
    const plan = planNetwork(settings, self, [near], done);
    assert.deepEqual(plan.ip, ['link del skein.vxlan']);
    assert.match(plan.iptables, /^-X SKEIN-VXLANIN$/m);
    assert.deepEqual(plan.fdb, []);
  });

  it('follows a node to another address and network', () => {
    const moved = { ...far, address: requireAddress('198.51.100.9'), podCIDR: requireNetwork('10.244.9.0/24') };
    const plan = planNetwork(settings, self, [near, moved], done);
    assert.deepEqual(plan.ip, [
      'neigh replace 10.244.9.0 lladdr ee:53:c6:33:64:09 dev skein.vxlan nud permanent',
      'neigh del 10.244.3.0 dev skein.vxlan',
      'route del 10.244.3.0/24 proto 83',
      'route replace 10.244.9.0/24 via 10.244.9.0 dev skein.vxlan onlink proto 83',
    ]);
    assert.deepEqual(plan.fdb, [
      'fdb replace ee:53:c6:33:64:09 dev skein.vxlan dst 198.51.100.9 self permanent',
      'fdb del ee:53:c6:33:64:03 dev skein.vxlan',
    ]);
  });

  it('makes the tunnel anew, with all that hung on it, when this node has another address', () => {
    const links = done.links.map((link) => (link.name === 'eth0' ? { ...link, addresses: ['192.0.2.77/24'] } : link));
    const { ip, fdb } = planNetwork(settings, { ...self, address: '192.0.2.77' }, [far], { ...done, links });
    assert.equal(ip[0], 'link del skein.vxlan');
    assert.match(ip[1] ?? '', /^link add skein\.vxlan address ee:53:c0:00:02:4d .* local 192\.0\.2\.77 /);
    assert.ok(ip.some((line) => line.startsWith('neigh replace 10.244.3.0')));
    assert.ok(ip.some((line) => line.startsWith('route replace 10.244.3.0/24 ')));
    assert.equal(fdb.length, 1);
  });

  it('lets the kernel choose what packets leave by where the address of this node is mapped to it', () => {
    const { ip } = planNetwork(settings, { ...self, address: '203.0.113.1', own: '192.0.2.1' }, [far], empty);
    assert.match(ip.join('\n'), /link add skein\.vxlan address ee:53:cb:00:71:01 mtu 1450 type vxlan id 1 dstport/);
  });

  it('gives the bridge another network when the node has', () => {
    const plan = planNetwork(settings, { ...self, podCIDR: '10.244.7.0/24' }, undefined, done);
    assert.deepEqual(plan.ip, [
      'link set skein0 address ee:53:0a:f4:07:01',
      'addr del 10.244.1.1/24 dev skein0',
      'addr add 10.244.7.1/24 dev skein0',
    ]);
    assert.match(plan.iptables, /-s 10\.244\.7\.0\/24 /);
    assert.doesNotMatch(plan.iptables, /-I POSTROUTING/);
  });

  it('leaves room for the tunnel in the MTU, unless there is none or it is told', () => {
    const uplink = { name: 'eth0', up: true, mtu: 9000, mac: '', addresses: [] };
    const podMtu = (some: NetworkSettings, link: typeof uplink | undefined) => mtusOf(some, link, false).pod;
    assert.equal(podMtu(settings, uplink), 8950);
    assert.equal(podMtu({ ...settings, mode: 'direct' }, uplink), 9000);
    assert.equal(podMtu({ ...settings, mtu: 1400 }, uplink), 1400);
    assert.equal(podMtu(settings, undefined), 1450);
  });

  it('names nodes whose network makes no sense, and refuses such a one of its own', () => {
    const refusal = (podCIDR: string, address: string = near.address) =>
      peerOf(
        stored({
          metadata: { name: 'n2' },
          spec: { podCIDR },
          status: { addresses: [{ type: 'InternalIP', address }] },
        }),
        { cluster: settings.clusterCidr, own: self.podCIDR },
      );
    assert.deepEqual(refusal(near.podCIDR), near);
    assert.equal(refusal('fd00::/64'), 'its pod CIDR fd00::/64 is outside of 10.244.0.0/16');
    assert.equal(refusal('10.244.0.0/23'), "its pod CIDR 10.244.0.0/23 overlaps this node's");
    assert.equal(refusal(near.podCIDR, '192.0.2.02'), 'its address "192.0.2.02" is not a usable IPv4 address');
    assert.throws(() => planNetwork(settings, { ...self, podCIDR: '' }, [], empty), /is not an IPv4 network/);
  });

  it('can be taken back', () => {
    assert.equal(
      planIptablesRemoval(done.iptables),
      `*filter
:SKEIN-VXLANIN - [0:0]
:SKEIN-VXLANOUT - [0:0]
:SKEIN-INPUT - [0:0]
:SKEIN-FORWARD - [0:0]
-D INPUT -m comment --comment "skein network" -j SKEIN-INPUT
-D FORWARD -m comment --comment "skein network" -j SKEIN-FORWARD
-X SKEIN-VXLANIN
-X SKEIN-VXLANOUT
-X SKEIN-INPUT
-X SKEIN-FORWARD
COMMIT
*nat
:SKEIN-POSTROUTING - [0:0]
-D POSTROUTING -m comment --comment "skein network" -j SKEIN-POSTROUTING
-X SKEIN-POSTROUTING
COMMIT
`,
    );
    assert.equal(planIptablesRemoval(''), '');
  });
});
