import assert from 'node:assert/strict';
import type { ServicePortState } from '../../../../src/node/proxy/model.js';
import { chainName, renderRules, type RenderOptions, type Rules } from '../../../../src/node/proxy/render.js';
import { partialTransactions, render } from '../../../../src/node/proxy/transactions.js';
import { endpoint, servicePort, type Plain } from './states.js';

const options: RenderOptions = {
  clusterCidr: '10.244.0.0/16',
  masqueradeMark: 0x4000,
  masqueradeAll: false,
  localhostNodePorts: true,
};

const port = (more: Partial<Plain<ServicePortState>> = {}): ServicePortState =>
  servicePort({
    cluster: [endpoint('10.244.1.2', 8080, true), endpoint('10.244.2.2', 8080)],
    local: [],
    anyEndpoint: true,
    ...more,
  });

const state = (...services: ServicePortState[]) => ({ services, hostPorts: [] });
const partialTransaction = (before: Rules, after: Rules) => [...partialTransactions(before, after)].join('');
const rule = (text: string, part: string) => text.split('\n').filter((line) => line.includes(part));

describe('rules of the iptables proxy', () => {
  it('lead a cluster IP to its endpoints, one after the other by even chance', () => {
    const lines = render(state(port()), options)
      .split('\n')
      .filter((line) => line.includes('default/web'));
    const plain = lines.map((line) => line.replace(/(KUBE-[A-Z]+-)[A-Z2-7]{16}/g, '$1x'));
    assert.deepEqual(plain, [
      '-A KUBE-SERVICES -m comment --comment "default/web:http cluster IP" -m tcp -p tcp --dport 80 -d 10.96.0.10/32 -j KUBE-SVC-x',
      '-A KUBE-SVC-x -m comment --comment "default/web:http cluster IP" -m tcp -p tcp --dport 80 -d 10.96.0.10/32 ! -s 10.244.0.0/16 -j KUBE-MARK-MASQ',
      '-A KUBE-SVC-x -m comment --comment "default/web:http -> 10.244.1.2:8080" -m statistic --mode random --probability 0.5000000000 -j KUBE-SEP-x',
      '-A KUBE-SVC-x -m comment --comment "default/web:http -> 10.244.2.2:8080" -j KUBE-SEP-x',
      '-A KUBE-SEP-x -m comment --comment "default/web:http" -s 10.244.1.2/32 -j KUBE-MARK-MASQ',
      '-A KUBE-SEP-x -m comment --comment "default/web:http" -m tcp -p tcp -j DNAT --to-destination 10.244.1.2:8080',
      '-A KUBE-SEP-x -m comment --comment "default/web:http" -s 10.244.2.2/32 -j KUBE-MARK-MASQ',
      '-A KUBE-SEP-x -m comment --comment "default/web:http" -m tcp -p tcp -j DNAT --to-destination 10.244.2.2:8080',
    ]);
  });

  it('are those of ip6tables for IPv6, where nothing answers on loopback', () => {
    const cluster = [{ ip: 'fd00::2', port: 8080, local: true }];
    const text = render(state(port({ clusterIp: 'fd00:ffff::a', nodePort: 30080, cluster })), {
      ...options,
      clusterCidr: 'fd00::/48',
      ipv6: true,
    });
    assert.match(text, /-A KUBE-SERVICES .* -d fd00:ffff::a\/128 -j KUBE-SVC-/);
    assert.match(text, /-A KUBE-SEP-\S+ .* -s fd00::2\/128 -j KUBE-MARK-MASQ/);
    assert.match(text, / -j DNAT --to-destination \[fd00::2\]:8080$/m);
    assert.match(text, / --dst-type LOCAL ! -d ::1\/128 -j KUBE-NODEPORTS$/m);
    assert.doesNotMatch(text, /\d\/32|127\.0\.0/);
  });

  it('refuse a Service without endpoints in the filter table and have no chains for it', () => {
    const text = render(state(port({ cluster: [], anyEndpoint: false, nodePort: 30080 })), options);
    assert.match(text, /KUBE-SERVICES .*has no endpoints.* -d 10\.96\.0\.10\/32 -j REJECT --reject-with tcp-reset$/m);
    assert.match(text, /KUBE-EXTERNAL-SERVICES .*--dst-type LOCAL .*--dport 30080 -j REJECT --reject-with tcp-reset$/m);
    assert.doesNotMatch(text, /KUBE-(SVC|SEP|EXT)-/);
  });

  it('lead to other nodes what this one answers itself, while its agent gives no sign of life', () => {
    const [here, there] = [
      { ip: '10.244.1.1', port: 53, local: true },
      { ip: '10.244.2.1', port: 53, local: false },
    ] as const;
    const dns = port({ internalLocal: true, cluster: [here, there], local: [here], fallbacks: [there] });
    const chain = rule(render(state(dns), { ...options, fallbacks: true }), '-A KUBE-SVL-');
    assert.equal(chain.length, 2);
    assert.match(
      chain[0] ?? '',
      /10\.244\.1\.1:53" -m recent --name skein-agent --rcheck --seconds 3 --rdest -j KUBE-SEP-/,
    );
    assert.match(chain[1] ?? '', /10\.244\.2\.1:53" -j KUBE-SEP-/);
    // Where the kernel keeps no such signs.
    assert.doesNotMatch(render(state(dns), options), /skein-agent|10\.244\.2\.1/);
  });

  it('refuse without a reset what is not TCP', () => {
    const text = render(state(port({ cluster: [], anyEndpoint: false, protocol: 'UDP' })), options);
    assert.match(text, /has no endpoints.* -p udp .* -j REJECT$/m);
  });

  it('drop outside traffic under policy Local where no endpoint is, but serve pods and this node', () => {
    const text = render(state(port({ nodePort: 30080, externalLocal: true })), options);
    assert.match(text, /KUBE-EXTERNAL-SERVICES .*has no local endpoints.* -j DROP/);
    assert.match(text, /-A KUBE-EXT-\S+ .*-s 10\.244\.0\.0\/16 -j KUBE-SVC-/);
    assert.match(text, /-A KUBE-EXT-\S+ .*--src-type LOCAL -j KUBE-SVC-/);
    assert.doesNotMatch(text, /KUBE-SVL-/);
  });

  it('remember clients of a Service with affinity for its time', () => {
    const text = render(state(port({ affinitySeconds: 600 })), options);
    assert.equal(rule(text, '--rcheck --seconds 600 --reap').length, 2);
    assert.equal(rule(text, '--set -m tcp -p tcp -j DNAT').length, 2);
  });

  it('guard a load balancer IP with source ranges', () => {
    const text = render(state(port({ loadBalancerIps: ['203.0.113.9'], sourceRanges: ['192.0.2.0/24'] })), options);
    assert.match(text, /-A KUBE-FW-\S+ .*-s 192\.0\.2\.0\/24 -j KUBE-EXT-/);
    assert.match(text, /-A KUBE-PROXY-FIREWALL .*-d 203\.0\.113\.9\/32 -j DROP/);
  });

  it('keep the chain names of earlier releases', () => {
    assert.equal(chainName('KUBE-SVC-', 'default/kubernetes:https', 'tcp'), 'KUBE-SVC-NPX46M4PTMTKRN6Y');
  });

  it('are rewritten only where an endpoint changed', () => {
    const other = port({ name: 'default/other', clusterIp: '10.96.0.11' });
    const before = renderRules(state(port(), other), options);
    const changed = port({ cluster: [{ ip: '10.244.1.9', port: 8080, local: true }] });
    const text = partialTransaction(before, renderRules(state(changed, other), options));
    assert.doesNotMatch(text, /default\/other|\*filter|KUBE-SERVICES/);
    assert.equal(rule(text, '-X KUBE-SEP-').length, 2);
    assert.equal(rule(text, 'DNAT --to-destination').length, 1);
    assert.equal(partialTransaction(before, before), '');
  });

  it('refuse before they no longer translate, and translate before they no longer refuse', () => {
    const [none, some] = [port({ cluster: [], anyEndpoint: false }), port()].map((one) =>
      renderRules(state(one), options),
    );
    assert.ok(none && some);
    const steps = (text: string) =>
      text
        .split('COMMIT\n')
        .filter((table) => table !== '')
        .map((table) => {
          const refuses = table.includes('-j REJECT');
          return table.startsWith('*nat') ? `translates: ${table.includes('-j DNAT')}` : `refuses: ${refuses}`;
        });
    assert.deepEqual(steps(partialTransaction(none, some)), ['translates: true', 'refuses: false']);
    assert.deepEqual(steps(partialTransaction(some, none)), ['refuses: true', 'translates: false', 'refuses: true']);
  });

  it('name the chains from last to first, which iptables takes fastest', () => {
    const services = Array.from({ length: 20 }, (_, i) => port({ name: `default/s${i}`, clusterIp: `10.96.0.${i}` }));
    const text = render(state(...services), options);
    for (const table of text.split('COMMIT')) {
      const chains = table.split('\n').filter((line) => line.startsWith(':'));
      assert.deepEqual(chains, [...chains].sort().reverse());
    }
  });
});
