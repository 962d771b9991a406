import assert from 'node:assert/strict';
import { requireAddress, requireNetwork } from '../../../../src/base/ip-address.js';
import { macOf, type NetworkSettings, type Observed, type ObservedIpv6 } from '../../../../src/node/network/model.js';
import { planNetwork } from '../../../../src/node/network/plan.js';

const settings: NetworkSettings = {
  clusterCidr: '10.244.0.0/16',
  mode: 'auto',
  bridge: 'skein0',
  vxlanDevice: 'skein.vxlan',
  vni: 1,
  vxlanPort: 8472,
  hostPorts: [6443],
  mtu: 0,
};
const none: ObservedIpv6 = {
  addresses: new Map(),
  routes: [],
  neighbours: new Map(),
  iptables: '',
  sysctls: new Map([
    ['net/ipv6/conf/all/forwarding', '0'],
    ['net/ipv6/conf/eth0/accept_ra', '1'],
    ['net/ipv6/conf/eth1/accept_ra', '0'],
  ]),
};
const empty: Observed = {
  links: [{ name: 'eth0', up: true, mtu: 1500, mac: '', addresses: ['192.0.2.1/24'] }],
  routes: [],
  neighbours: new Map(),
  forwarding: new Map(),
  iptables: '',
  sysctls: new Map(),
  ipv6: none,
};
const self = {
  address: '192.0.2.1',
  podCIDR: '10.244.1.0/24',
  ipv6: { prefix: 'fd00::/48', podCIDR: 'fd00:0:0:1::/64' },
};
const near = {
  name: 'n2',
  address: requireAddress('192.0.2.2'),
  podCIDR: requireNetwork('10.244.2.0/24'),
  podCIDR6: requireNetwork('fd00:0:0:2::/64'),
};
const old = { name: 'n3', address: requireAddress('192.0.2.3'), podCIDR: requireNetwork('10.244.3.0/24') };

describe('the plan of the pod network for IPv6', () => {
  it('goes through the tunnel also where IPv4 needs none', () => {
    const { ip, fdb, ipv6 } = planNetwork(settings, self, [near, old], empty);
    assert.ok(ip.some((line) => line === 'route replace 10.244.2.0/24 via 192.0.2.2 proto 83'));
    assert.deepEqual(fdb, [`fdb replace ${macOf(near.address)} dev skein.vxlan dst 192.0.2.2 self permanent`]);
    assert.equal(
      ipv6?.ip.join('\n'),
      `addr add fd00:0:0:1::1/64 dev skein0 nodad
route replace fd00:0:0:ffff::/112 dev skein0 proto 83
neigh replace fd00:0:0:2::1 lladdr ee:53:c0:00:02:02 dev skein.vxlan nud permanent
route replace fd00:0:0:2::/64 via fd00:0:0:2::1 dev skein.vxlan onlink proto 83`,
    );
    assert.match(ipv6?.iptables ?? '', /^-A SKEIN-INPUT -i skein0 -p ipv6-icmp .* -j ACCEPT$/m);
    assert.match(ipv6?.iptables ?? '', /^-A SKEIN-POSTROUTING -s fd00:0:0:1::\/64 .* -j MASQUERADE/m);
  });

  it('has a machine that forwards listen to its routers as before, and before it forwards', () => {
    assert.deepEqual(planNetwork(settings, self, [], empty).ipv6?.sysctls, [
      'net/ipv6/conf/skein0/disable_ipv6=0',
      'net/ipv6/conf/eth0/accept_ra=2',
      'net/ipv6/conf/all/forwarding=1',
    ]);
  });

  const done: Observed = {
    links: [
      ...empty.links,
      { name: 'skein0', up: true, mtu: 1450, mac: macOf('10.244.1.1'), addresses: ['10.244.1.1/24'] },
      { name: 'skein.vxlan', up: true, mtu: 1450, mac: macOf('192.0.2.1'), addresses: ['10.244.1.0/32'] },
    ],
    routes: [{ dst: '10.244.2.0/24', gateway: '192.0.2.2', dev: 'eth0' }],
    neighbours: new Map([['10.244.2.0', macOf(near.address)]]),
    forwarding: new Map([[macOf(near.address), near.address]]),
    iptables: '',
    sysctls: new Map(),
    ipv6: {
      addresses: new Map([['skein0', ['fd00:0:0:1::1/64']]]),
      routes: [
        { dst: 'fd00:0:0:2::/64', gateway: 'fd00:0:0:2::1', dev: 'skein.vxlan' },
        { dst: 'fd00:0:0:ffff::/112', gateway: undefined, dev: 'skein0' },
      ],
      neighbours: new Map([['fd00:0:0:2::1', macOf(near.address)]]),
      iptables: '',
      sysctls: new Map(),
    },
  };

  it('is empty when everything is as it must be, and takes away what belongs to nodes that are gone', () => {
    const { ip, fdb, ipv6 } = planNetwork(settings, self, [near], done);
    assert.deepEqual([ip, fdb, ipv6?.ip], [[], [], []]);
    const alone = planNetwork(settings, self, [{ ...old, podCIDR6: requireNetwork('fd00:0:0:3::/64') }], done);
    assert.deepEqual(alone.ipv6?.ip.slice(2), [
      'route del fd00:0:0:2::/64 proto 83',
      'neigh del fd00:0:0:2::1 dev skein.vxlan',
    ]);
    assert.deepEqual(planNetwork(settings, self, undefined, done).ipv6?.ip, []);
  });

  it('is made anew with the tunnel, and left out where the kernel has no IPv6', () => {
    const moved = { ...self, address: '192.0.2.9' };
    assert.equal(planNetwork(settings, moved, [near], done).ipv6?.ip.length, 2);
    const without = planNetwork(settings, self, [near], { ...empty, ipv6: undefined });
    assert.deepEqual([without.ipv6, without.fdb], [undefined, []]);
  });
});
