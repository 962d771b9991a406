import assert from 'node:assert/strict';
import { closedPortsMessage, closedPortWarnings } from '../../../../src/api/skein/blocked-ports.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { requireAddress } from '../../../../src/base/ip-address.js';
import { firewalldRules } from '../../../../src/node/firewall/firewalld-zones.js';
import { admits, closedByDefault, type Rule } from '../../../../src/node/firewall/policy.js';
import { renderTable } from '../../../../src/node/firewall/table.js';
import { ufwRules } from '../../../../src/node/firewall/ufw.js';

const published = (port: number, owner = 'shop/db') => ({ owner, protocol: 'tcp', port });
const closedOf = (rules: Rule[], ...ports: number[]) =>
  ports.filter((port) => !admits({ firewall: 'ufw', rules, uplink: 'eth0' }, published(port)));
const chainOf = (rules: Rule[], family: string) =>
  renderTable(rules, [], []).split(`chain rules-${family} {\n    `)[1]?.split('\n  }')[0]?.split('\n    ');

describe("the rules of the machine's firewall", () => {
  it("are read from ufw's chain in their order", () => {
    const listing = `-A ufw-user-input -p tcp -m tcp --dport 8001 -j REJECT --reject-with tcp-reset
-A ufw-user-input -p tcp -m multiport --dports 80,8000:8100 -m comment --comment "\\'dapp_My%20App\\'" -j ACCEPT
-A ufw-user-input -p tcp -m tcp --dport 22 -m conntrack --ctstate NEW -m recent --update --seconds 30 -j ufw-user-limit
-A ufw-user-input -p tcp -m tcp --dport 22 -j ufw-user-limit-accept
-A ufw-user-input -s 192.0.2.0/24 -p tcp -m tcp --dport 5432 -j ACCEPT
-A ufw-user-input -i tailscale0 -j ACCEPT
-A ufw-user-input -p udp -m udp --dport 53 -j ACCEPT`;
    const closed = (policy: string) =>
      closedOf(ufwRules(`-P INPUT ${policy}\n${listing}`, 'IPv4'), 22, 53, 80, 5432, 8001, 8100);
    assert.deepEqual(closed('DROP'), [53, 5432, 8001]);
    assert.deepEqual(closed('ACCEPT'), [8001]);
  });

  it("are read from firewalld's zones by priority and family, and never open more than they say", async () => {
    const answers: Record<string, string> = {
      '--get-default-zone': 'public\n',
      '--info-service=web': 'web\n  ports: 80/tcp\n  includes: web\n',
      '--list-all-zones': `public (default)
  target: default
  services: web
  rich rules:
\trule priority="5" port port="81" protocol="tcp" drop
\trule family="ipv6" source NOT address="2001:db8::/32" log prefix="no accept here" reject
\trule priority="-1" port port="82-83" protocol="tcp" accept
\trule source mac="02:00:00:00:00:01" accept
\trule protocol value="icmp" drop
trusted
  target: ACCEPT
  interfaces: wg+
`,
    };
    const rules = await firewalldRules((argument) => Promise.resolve(answers[argument] ?? ''));
    assert.deepEqual(closedOf(rules, 80, 81, 83, 84), [81, 84]);
    assert.deepEqual(chainOf(rules, 'ipv6')?.slice(0, 6), [
      'iifname "wg*" accept',
      'meta l4proto tcp th dport { 82-83 } accept',
      'ip6 saddr != { 2001:db8::/32 } drop',
      'meta l4proto tcp th dport { 80 } accept',
      'meta l4proto tcp th dport { 81 } drop',
      'drop',
    ]);
  });

  it('are reported only for a port that nobody has decided about', () => {
    const listing = `-P INPUT DROP
-A ufw-user-input -p tcp -m tcp --dport 81 -j DROP
-A ufw-user-input -s 198.51.100.7/32 -p tcp -m tcp --dport 82 -j ACCEPT
-A ufw-user-input -p udp -m udp --dport 83 -j ACCEPT
-A ufw-user-input -s 192.168.1.0/24 -j ACCEPT`;
    const policy = { firewall: 'ufw', rules: ufwRules(listing, 'IPv4'), uplink: 'eth0' } as const;
    const ports = [...[80, 81, 82, 83].map((port) => published(port)), { ...published(30_080), isIncidental: true }];
    const closedAt = (own: string) => closedByDefault(policy, ports, requireAddress(own)).map(({ port }) => port);
    assert.deepEqual([closedAt('198.51.100.18'), closedAt('192.168.1.10')], [[80, 83], []]);
  });

  it("make `skein up` name the project's closed ports with the command, and a list that was cut", () => {
    const node = (name: string, firewall: 'ufw' | 'firewalld', others: number) => {
      const ofBlog = Array.from({ length: others }, (_, index) => published(80 + index, 'blog/web'));
      const message = closedPortsMessage(firewall, [published(5432), ...ofBlog]);
      return {
        metadata: { name },
        status: { conditions: [{ type: 'skein.dev/FirewallClosesPorts', status: 'True', message }] },
      } as Node;
    };
    const nodes = [node('a', 'ufw', 1), node('b', 'ufw', 2), node('c', 'firewalld', 0), node('d', 'ufw', 20)];
    assert.deepEqual(closedPortWarnings(nodes, new Set(['shop/db'])), [
      'the firewall of a, b closes 5432/tcp; to open, run there: ufw allow 5432/tcp',
      'the firewall of c closes 5432/tcp; to open, run there: firewall-cmd --permanent --add-port=5432/tcp; firewall-cmd --reload',
      'the firewall of d closes more published ports than it can name; see skein status',
    ]);
    assert.deepEqual(closedPortWarnings(nodes.slice(0, 3), new Set(['other/db'])), []);
  });
});
