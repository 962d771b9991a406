import assert from 'node:assert/strict';
import { MachineResolver, parseResolvConf } from '../../../../src/node/dns/resolv-conf.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const RESOLVED = '/run/systemd/resolve/resolv.conf';

describe("the machine's resolver settings", () => {
  const machine = (files: Record<string, string>, clock = new ManualClock()) =>
    new MachineResolver(clock, (path) => files[path]);

  it('are read as resolv.conf(5) says, without the lone dot of systemd-resolved', () => {
    const text =
      '# by hand\nsearch old\n nameserver 10.0.0.1\nnameserver fd00::1\ndomain lan\noptions edns0 trust-ad\n';
    assert.deepEqual(parseResolvConf(text), {
      servers: ['10.0.0.1', 'fd00::1'],
      searches: ['lan'],
      options: ['edns0', 'trust-ad'],
    });
    assert.deepEqual(parseResolvConf('search .\n').searches, []);
  });

  it('are read again when they change', async () => {
    const clock = new ManualClock();
    const files = { '/etc/resolv.conf': 'nameserver 10.0.0.1' };
    const resolver = machine(files, clock);
    assert.deepEqual(resolver.settings.servers, ['10.0.0.1']);
    files['/etc/resolv.conf'] = 'nameserver 192.168.1.1\nnameserver fd00::1';
    await clock.advance(1_000);
    assert.deepEqual(resolver.settings.servers, ['192.168.1.1', 'fd00::1']);
  });

  it('never name a loopback address in pods', () => {
    const stub = 'nameserver 127.0.0.53\noptions edns0 trust-ad\nsearch lan\n';
    const behind = { [RESOLVED]: 'nameserver 192.168.1.1\nnameserver fd00::1\nsearch lan\n' };
    assert.deepEqual(machine({ '/etc/resolv.conf': stub, ...behind }).forPods(['10.96.0.10']), {
      servers: ['192.168.1.1'],
      searches: ['lan'],
      options: ['edns0', 'trust-ad'],
    });
    // dnsmasq, or nothing but IPv6: the node's own DNS passes it on.
    for (const text of [stub, 'nameserver fd00::1', ''])
      assert.deepEqual(machine({ '/etc/resolv.conf': text }).forPods(['10.96.0.10']).servers, ['10.96.0.10']);
  });
});
