import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import type { NetworkSettings } from '../../../src/node/network/model.js';
import { planSenders } from '../../../src/node/network/packet-filter.js';
import { sendersOf } from '../../../src/node/network/senders.js';
import { SECRET, Sites } from './sites.js';

function useSites(suite: Mocha.Suite, build: (sites: Sites) => Promise<void>): Sites {
  const sites = new Sites();
  suite.timeout(300_000);
  suite.beforeAll(async function () {
    if (process.getuid?.() !== 0) {
      process.stderr.write('SKIPPED: needs root for network namespaces\n');
      this.skip();
    }
    await sites.open();
    await build(sites);
  });
  suite.afterAll(() => sites.close());
  return sites;
}

const tunnelsOf = async (sites: Sites, host: string): Promise<string[]> =>
  (await sites.sh(host, 'ip -br link')).match(/^skein-w\S+/gm) ?? [];

const udpTunnelOf = async (sites: Sites, host: string) =>
  (await tunnelsOf(sites, host)).find((name) => name.startsWith('skein-wg'));

describe('a machine whose relay is on its own link', function () {
  const sites = useSites(this, async () => {
    await sites.addRouter('home', '198.51.100.2');
    await sites.addHost('a', 'home', '192.168.1.10');
    await sites.addHost('b', 'home', '192.168.1.11');
    await sites.addHost('pub', 'net', '198.51.100.1');
    await sites.sh('home', 'iptables -A FORWARD -s 192.168.1.11 -o eth0 -p udp -j DROP');
    for (const name of ['pub', 'a', 'b']) await sites.start(name);
  });

  it('reaches a pod at another site itself, and is seen there with its own gateway address', async () => {
    await sites.connected('b', 'pub', 'relay');
    const [pod] = sites.podAddresses('pub');
    const seenAs = await sites.sh('b', `curl -sS --noproxy '*' -m 20 http://${pod}:8080/ | cut -d' ' -f2`);
    assert.equal(seenAs, '::ffff:10.244.2.1\n');
  });
});

describe('a public machine and two homes with the same subnet', function () {
  const sites = useSites(this, async () => {
    await sites.addRouter('ra', '198.51.100.2');
    await sites.addRouter('rb', '198.51.100.3');
    await sites.addHost('a', 'ra', '192.168.1.10');
    await sites.addHost('b', 'rb', '192.168.1.11');
    await sites.addHost('pub', 'net', '198.51.100.1');
    for (const name of ['pub', 'a', 'b']) await sites.start(name);
  });
  const dropAtB = (match: string) => sites.sh('rb', `iptables -F FORWARD; iptables -A FORWARD ${match} -j DROP`);
  const dropNothing = () => sites.sh('rb', 'iptables -F FORWARD');
  const mtuBecomes = (from: string, to: string, mtu: number) =>
    sites.until(`${from} finds the MTU ${mtu} to ${to}`, () => sites.status(from, to)?.mtu === mtu);

  afterEach(async () => assert.deepEqual([await sites.readable('ra'), await sites.readable('rb')], [0, 0]));

  it('connect all pods through WireGuard, also through both NATs', async () => {
    await sites.connected('a', 'pub', 'wireguard');
    await sites.connected('b', 'pub', 'wireguard');
    await sites.connected('a', 'b', 'wireguard');
    await mtuBecomes('a', 'b', 1420);
    assert.deepEqual([sites.status('a', 'b')?.encrypted, sites.status('a', 'b')?.sameLink], [true, false]);
    // The router of `a` is on the link of `pub`, but `a` is not, and its InternalIP does not lead to it.
    assert.equal(sites.status('pub', 'a')?.sameLink, false);
  });

  it("carry masqueraded connections, as of a NodePort, and the machine's own", async () => {
    const [pod] = sites.podAddresses('a');
    await sites.sh(
      'pub',
      `iptables -t nat -A PREROUTING -p tcp --dport 30080 -j DNAT --to ${pod}:8080
      iptables -t nat -I POSTROUTING -m conntrack --ctstate DNAT -j MASQUERADE
`,
    );
    await sites.sh('net', 'ip addr add 198.51.100.200/24 dev lan');
    const seenAs = (place: string, url: string) =>
      sites.sh(place, `curl -sS --noproxy '*' -m 20 ${url} | cut -d' ' -f2`);
    assert.equal(await seenAs('net', 'http://198.51.100.1:30080/'), '::ffff:10.244.3.1\n');
    assert.equal(await seenAs('pub', `http://${pod}:8080/`), '::ffff:10.244.3.1\n');
  });

  it('fall back to the public machine when the direct path dies', async () => {
    await dropAtB('-s 198.51.100.2');
    await sites.connected('a', 'b', 'relay');
    assert.deepEqual([sites.status('a', 'b')?.via, sites.status('b', 'a')?.encrypted], ['pub', true]);
  });

  it('keep pods connected while all agents are down, and while one starts alone', async () => {
    await Promise.all(['a', 'b', 'pub'].map((name) => sites.stop(name)));
    await sites.until('the relay forwards without agents', () => sites.fetches('a', 'b'));
    await sites.start('a');
    assert.deepEqual([sites.status('a', 'b')?.path, sites.status('a', 'b')?.reachable], ['relay', undefined]);
    assert.ok(await sites.fetches('a', 'b', 4, 20));
    for (const name of ['b', 'pub']) await sites.start(name);
  });

  it('return to the direct path, and follow a new public address', async () => {
    await dropNothing();
    await sites.connected('a', 'b', 'wireguard');
    await sites.sh('ra', 'ip addr del 198.51.100.2/24 dev eth0; ip addr add 198.51.100.9/24 dev eth0; conntrack -F');
    await sites.until('b knows the new address', async () =>
      (await sites.sh('b', `wg show ${await udpTunnelOf(sites, 'b')} endpoints`)).includes('198.51.100.9:'),
    );
    await sites.connected('a', 'b', 'wireguard');
  });

  it('find the MTU of a link that drops large packets without ICMP', async () => {
    await dropAtB('-m length --length 1401:65535');
    // The next round of probes is half a minute away; a start begins one.
    for (const name of ['a', 'b']) await sites.start(name);
    await mtuBecomes('a', 'b', 1328);
    await mtuBecomes('b', 'a', 1328);
    // Pods must not depend on their node's ICMP either.
    for (const name of ['a', 'b'])
      await sites.sh(name, 'iptables -A OUTPUT -p icmp -j DROP; ip6tables -A OUTPUT -p icmpv6 --icmpv6-type 2 -j DROP');
    await sites.connected('a', 'b', 'wireguard');
  });

  it('use a stream where UDP is blocked, and leave it when UDP passes again', async () => {
    await dropAtB('-p udp');
    await sites.connected('b', 'pub', 'stream');
    await sites.connected('a', 'b', 'stream');
    assert.match(sites.status('pub', 'b')?.reason ?? '', /open port 7444\/udp/);
    await dropNothing();
    await sites.connected('b', 'pub', 'wireguard');
    await sites.connected('a', 'b', 'wireguard');
  });

  it('replace a tunnel device that is gone', async () => {
    await sites.sh('a', `ip link del ${await udpTunnelOf(sites, 'a')}`);
    await sites.connected('a', 'pub', 'wireguard');
    await sites.connected('a', 'b', 'wireguard');
  });

  it('revoke the key of a removed peer, although its Node is still there', async () => {
    sites.mesh.remove('b');
    const peersOf = async (host: string) =>
      (
        await sites.sh(
          host,
          `for device in ${(await tunnelsOf(sites, host)).join(' ')}; do wg show $device peers || true; done`,
        )
      ).trim();
    for (const host of ['a', 'pub']) {
      await sites.until(`${host} has one key left`, async () => new Set((await peersOf(host)).split('\n')).size === 1);
      assert.equal(await sites.fetches('b', host, 4, 0.5), false);
    }
    assert.equal(sites.status('a', 'b')?.reason, 'b was removed from the cluster');
    await sites.connected('a', 'pub', 'wireguard');
  });

  it('leave nothing behind', async () => {
    const devices = await tunnelsOf(sites, 'a');
    await sites.cleanUp('a');
    const left = 'ip link; ip rule; ip route show table all; ip -6 route; iptables-save; ip6tables-save';
    assert.doesNotMatch(await sites.sh('a', left), /skein|SKEIN|proto 83|lookup 83/);
    await sites.until(
      'wireguard-go has ended',
      () => !devices.some((name) => existsSync(`/run/wireguard/${name}.sock`)),
    );
  });
});

describe('two homes and no public node', function () {
  const sites = useSites(this, async () => {
    for (const [i, name] of ['a', 'b'].entries()) {
      await sites.addRouter(`r${name}`, `198.51.100.${i + 2}`);
      await sites.addHost(name, `r${name}`, '192.168.1.10');
    }
  });

  it('punch through their NATs with the addresses that the mesh sees', async () => {
    for (const name of ['a', 'b']) await sites.start(name);
    await sites.connected('a', 'b', 'wireguard');
  });

  it('use their public IPv6 addresses where IPv4 does not pass', async () => {
    for (const [own, other] of [
      ['a', 'b'],
      ['b', 'a'],
    ] as const) {
      await sites.sh(
        `r${own}`,
        `iptables -A FORWARD -j DROP
        sysctl -qw net.ipv6.conf.all.forwarding=1
        ip addr add 2001:db8::${own}/64 dev eth0 nodad
        ip addr add 2001:db8:${own}::1/64 dev lan nodad
        ip route add 2001:db8:${other}::/64 via 2001:db8::${other}`,
      );
      await sites.sh(
        own,
        `ip addr add 2001:db8:${own}::2/64 dev eth0 nodad; ip route add default via 2001:db8:${own}::1`,
      );
    }
    await sites.until('a sends to the IPv6 address of b', async () =>
      (await sites.sh('a', `wg show ${await udpTunnelOf(sites, 'a')} endpoints`)).includes('[2001:db8:b::2]:7444'),
    );
    await sites.connected('a', 'b', 'wireguard');
  });
});

describe('two machines on one private link', function () {
  const sites = useSites(this, async () => {
    await sites.addRouter('r', '198.51.100.2');
    await sites.addHost('a', 'r', '192.168.1.10');
    await sites.addHost('b', 'r', '192.168.1.11');
  });
  const dropForeignSources = `nft 'add table bridge cloud
    add chain bridge cloud check { type filter hook forward priority 0; }
    add rule bridge cloud check ip saddr != 192.168.1.0/24 drop'`;

  it('confirm the direct route with a probe when they change from plain routes', async () => {
    await sites.start('a', { mode: 'direct' });
    await sites.start('b', { mode: 'direct' });
    await sites.until('pods are connected', () => sites.fetches('a', 'b'));
    await sites.start('a');
    await sites.start('b');
    await sites.connected('a', 'b', 'direct');
  });

  it("clamp the agents' ports, but pass forwarded packets through no mangle rule", async () => {
    const rules = () => sites.sh('b', 'iptables-save -t mangle');
    await sites.start('b', { openPorts: [6443] });
    await sites.connected('a', 'b', 'direct');
    await sites.until("the agent's ports are clamped", async () => (await rules()).includes('TCPMSS'));
    assert.doesNotMatch(await rules(), /^-A FORWARD/m);
  });

  it('route to a node without an agent by its address', async () => {
    await sites.addHost('upstream', 'r', '192.168.1.12', { kubeletVersion: 'v1.34.0' });
    await sites.until('there is a route', async () =>
      (await sites.sh('a', 'ip route')).includes('10.244.3.0/24 via 192.168.1.12 '),
    );
  });

  it('encrypt where the network drops the addresses of pods, and go back when it stops', async () => {
    await sites.sh('r', dropForeignSources);
    await sites.connected('a', 'b', 'wireguard');
    await sites.sh('r', 'nft delete table bridge cloud');
    await sites.connected('a', 'b', 'direct');
  });

  it('follow the safer of their modes', async () => {
    await sites.start('b', { mode: 'wireguard' });
    await sites.connected('a', 'b', 'wireguard');
    await sites.start('b', { mode: 'vxlan' });
    await sites.connected('a', 'b', 'direct');
    await sites.start('a', { mode: 'vxlan' });
    await sites.connected('a', 'b', 'vxlan');
    await sites.until('the tunnel is gone', async () => (await tunnelsOf(sites, 'a')).length === 0);
  });

  it('take VXLAN only from the addresses of nodes', async () => {
    const dropped = async () =>
      /\[(\d+):\d+\] -A SKEIN-VXLANIN -j DROP/.exec(await sites.sh('a', 'iptables-save -c'))?.[1];
    assert.equal(await dropped(), '0');
    await sites.sh('r', `bash -c 'echo stranger >/dev/udp/192.168.1.10/8472'`);
    await sites.until('the packet is dropped', async () => (await dropped()) === '1');
  });

  it('use VXLAN on such a network if one lacks WireGuard, and say so', async () => {
    await sites.sh('r', dropForeignSources);
    await sites.start('a');
    await sites.start('b', { lacksWireguard: true });
    await sites.connected('a', 'b', 'vxlan');
    assert.match(sites.log.join('\n'), /a: pod traffic to a node is not encrypted .*b lacks WireGuard/);
  });

  it('send nothing rather than clear text in the mode wireguard', async () => {
    await sites.sh('r', 'nft delete table bridge cloud');
    await sites.start('a', { mode: 'wireguard' });
    assert.match(sites.status('a', 'b')?.reason ?? '', /^pod traffic must be encrypted, but b lacks WireGuard/);
    for (const [from, to] of [
      ['a', 'b'],
      ['b', 'a'],
    ] as const) {
      for (const address of sites.podAddresses(to)) {
        await sites.until(`${from} has no route to ${address}`, async () =>
          /No route to host/.test(await sites.sh(from, `ip route get ${address} 2>&1 || true`)),
        );
      }
    }
  });
});

describe('two machines that change from plain routes to WireGuard', function () {
  const sites = useSites(this, async () => {
    await sites.addRouter('r', '198.51.100.2');
    await sites.addHost('a', 'r', '192.168.1.10');
    await sites.addHost('b', 'r', '192.168.1.11');
    for (const name of ['a', 'b']) await sites.start(name);
    await sites.connected('a', 'b', 'direct');
    await sites.sh(
      'r',
      `ip route add 10.244.1.0/24 via 192.168.1.10
      ip addr add 2001:db8::1/64 dev lan nodad
      ip route add fd00:0:0:1::/64 via 2001:db8::a`,
    );
    await sites.sh('a', 'ip addr add 2001:db8::a/64 dev eth0 nodad');
  });
  /** In which families the router, which is no node, gets the page of the pod on `a`. */
  const reachedFromLan = () =>
    Promise.all(
      sites.podAddresses('a').map(async (address) => {
        const url = `http://${address.includes(':') ? `[${address}]` : address}:8080/`;
        return (await sites.sh('r', `curl -gs --noproxy '*' -m 2 ${url} || true`)).includes(SECRET);
      }),
    );

  it('let no other machine of their link route to a pod', async () => {
    assert.deepEqual(await reachedFromLan(), [false, false]);
  });

  it('keep a connection between pods open', async () => {
    const connection = await sites.openConnection('a', 'b');
    await connection.echoes('before');
    for (const name of ['a', 'b']) {
      await sites.start(name, { mode: 'wireguard' });
      await sites.connected('a', 'b', 'wireguard');
      await connection.echoes(`after ${name}`);
    }
  });

  it('then have no VXLAN device, and admit only the machines that the setting routedFrom names', async () => {
    assert.doesNotMatch(await sites.sh('a', 'ip link'), /vxlan/);
    assert.deepEqual(await reachedFromLan(), [false, false]);
    await sites.start('a', { mode: 'wireguard', routedFrom: ['192.168.1.1', '2001:db8::/64'] });
    await sites.until('the router is admitted', async () => (await reachedFromLan()).every(Boolean));
  });

  it('find their rules as they wrote them', async () => {
    const settings = { mode: 'wireguard', clusterCidr: '10.244.0.0/16', bridge: 'skein0', vxlanDevice: 'skein.vxlan' };
    const senders = sendersOf(
      settings as NetworkSettings,
      { address: '192.168.1.11', podCIDR: '10.244.2.0/24' },
      [],
      [],
    );
    assert.equal(planSenders(senders, await sites.sh('b', 'iptables-save -t mangle')), '');
  });
});

describe('two machines on a link with an MTU of 1280', function () {
  const sites = useSites(this, async () => {
    await sites.addRouter('r', '198.51.100.2');
    await sites.addHost('a', 'r', '192.168.1.10', { mtu: 1280 });
    await sites.addHost('b', 'r', '192.168.1.11', { mtu: 1280 });
  });

  it('give pods IPv6, with and without WireGuard', async () => {
    for (const name of ['a', 'b']) await sites.start(name);
    await sites.connected('a', 'b', 'direct');
    await sites.start('a', { mode: 'wireguard' });
    await sites.connected('a', 'b', 'wireguard');
  });

  it('say why pods get none when the setting mtu is lower', async () => {
    await sites.start('b', { mtu: 1200 });
    assert.match(sites.log.join('\n'), /b: pods of this node get no IPv6 addresses .*an MTU of at least 1280.*1200/);
  });
});
