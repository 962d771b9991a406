import assert from 'node:assert/strict';
import { openPortsMessage, openPortWarnings } from '../../../../src/api/skein/open-ports.js';
import type { Node } from '../../../../src/api/types/core-v1.js';
import { firewalldRules } from '../../../../src/node/firewall/firewalld-zones.js';
import { openDespite, type Rule } from '../../../../src/node/firewall/policy.js';
import { renderTable } from '../../../../src/node/firewall/table.js';
import { ufwRules } from '../../../../src/node/firewall/ufw.js';

const published = (port: number, owner = 'shop/db') => ({ owner, protocol: 'tcp', port });
const closedOf = (rules: Rule[], ...ports: number[]) =>
  openDespite(
    { firewall: 'ufw', rules, uplink: 'eth0' },
    ports.map((port) => published(port)),
  ).map(({ port }) => port);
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

  it('make `skein up` warn of the ports of its own namespace, and of a list that was cut', () => {
    const node = (name: string, maxNamed: number) => {
      const message = openPortsMessage('ufw', [published(5432), published(80, 'blog/web')], maxNamed);
      return {
        metadata: { name },
        status: { conditions: [{ type: 'skein.dev/FirewallBypassed', status: 'True', message }] },
      } as Node;
    };
    const [whole, cut] = openPortWarnings([node('a', 2), node('b', 2), node('c', 1)], 'shop');
    assert.match(whole ?? '', /^open despite the firewall of a, b: 5432\/tcp\. /);
    assert.match(cut ?? '', /of c: the ports that `skein check` lists there/);
    assert.deepEqual(openPortWarnings([node('a', 2)], 'other'), []);
  });
});
