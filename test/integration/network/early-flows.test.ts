/** A client that was too early reaches the Service from the same source port as soon as the rules are there. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger as log } from '../../../src/base/log.js';
import { noMetrics as metrics } from '../../../src/base/metrics.js';
import { IptablesProxier } from '../../../src/node/proxy/iptables-proxier.js';
import { runOrThrow } from '../../../src/platform/host/command.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { endpoint, servicePort, stateOf } from '../../unit/node/proxy/states.js';
import { TwoNodes } from './lab.js';

const SERVER = `
  const udp = require('dgram').createSocket('udp6');
  udp.on('message', (_, from) => udp.send('answer', from.port, from.address));
  udp.bind(8080, () => require('net').createServer((c) => c.on('error', () => {}).end('answer')).listen(8080, () => console.log('up')));`;
/** Without the argument `wait` it ends once its first packet has left. */
const CLIENT = `
  const [protocol, host, from, wait] = process.argv.slice(1);
  const print = (data) => process.stdout.write(data, () => process.exit());
  const sent = () => setTimeout(process.exit, wait ? 5000 : 0);
  if (protocol === 'TCP') {
    require('net').connect({ host, port: 80, localPort: Number(from) }).on('data', print);
    setImmediate(sent);
  } else {
    const udp = require('dgram').createSocket(host.includes(':') ? 'udp6' : 'udp4').on('message', print);
    udp.bind(Number(from), () => udp.send('question', 80, host, sent));
  }`;

const FAMILIES = [
  { ipv6: false, iptables: 'iptables', pods: '10.244.0.0/16', services: '10.96.0.', other: '192.0.2.2' },
  { ipv6: true, iptables: 'ip6tables', pods: 'fd12::/48', services: 'fd13::', other: '2001:db8::2' },
];

for (const { ipv6, iptables, pods, services, other } of FAMILIES) {
  describe(`flows that precede the rules of ${iptables} (needs root)`, function () {
    this.timeout(60_000);
    const lab = new TwoNodes();
    const onNode = (program: string, ...args: string[]) => runOrThrow(lab.commandOf(1), ownProgram(program), args);
    const proxier = new IptablesProxier(
      { command: lab.commandOf(1), clock: systemClock, log, metrics },
      { clusterCidr: pods, masqueradeMark: 0x4000, masqueradeAll: false, localhostNodePorts: false, ipv6 },
    );
    let server: ChildProcess | undefined;

    const ports = (name: string, host: number, ...externalIps: string[]) =>
      (['TCP', 'UDP'] as const).map((protocol) =>
        servicePort({
          name: `default/${name}:${protocol.toLowerCase()}`,
          protocol,
          clusterIp: `${services}${host}`,
          externalIps,
          cluster: [endpoint(other, 8080)],
        }),
      );
    const ask = (host: number, from: number, ...wait: string[]) =>
      Promise.all(
        ['TCP', 'UDP'].map((protocol) =>
          onNode(process.execPath, '-e', CLIENT, protocol, `${services}${host}`, String(from), ...wait),
        ),
      );
    const tracked = async (from: number) => {
      const listing = await onNode('conntrack', '-L', '-f', ipv6 ? 'ipv6' : 'ipv4');
      return listing.split('\n').filter((line) => line.includes(`sport=${from} dport=80 [UNREPLIED]`)).length;
    };
    async function assertReachedAfter(host: number, from: number, sync: () => Promise<void>) {
      await ask(host, from);
      assert.equal(await tracked(from), 2);
      await sync();
      assert.deepEqual(await ask(host, from, 'wait'), ['answer', 'answer']);
    }
    /** As Docker has: with it, the kernel tracks and translates connections. */
    const masquerade = () => onNode(iptables, '-t', 'nat', '-A', 'POSTROUTING', '-s', pods, '-j', 'MASQUERADE');

    before(async function () {
      if (process.getuid?.() !== 0) this.skip();
      await lab.open();
      for (const node of [1, 2])
        await runOrThrow(lab.commandOf(node), 'ip', ['addr', 'add', `2001:db8::${node}/64`, 'dev', 'eth0', 'nodad']);
      // The other node forwards nothing, so it stands for a router that drops these packets.
      await runOrThrow(lab.commandOf(2), 'ip6tables', '-A OUTPUT -p icmpv6 --icmpv6-type 1 -j DROP'.split(' '));
      await onNode('ip', 'route', 'add', `${services}0/${ipv6 ? 64 : 24}`, 'via', other);
      await masquerade();
      const started = spawn('nsenter', [`--net=/run/netns/${lab.namespaceOf(2)}`, process.execPath, '-e', SERVER]);
      server = started;
      await once(started.stdout, 'data');
    });

    after(async () => {
      if (server?.kill()) await once(server, 'exit');
      await lab.close();
    });

    const first = ports('first', 10);

    it('start over with the first rules, unless they go elsewhere', async () => {
      await ask(99, 20_099);
      await assertReachedAfter(10, 20_001, () => proxier.sync(stateOf(...first), true));
      assert.equal(await tracked(20_099), 2);
    });

    it('start over with a new Service', async () => {
      await assertReachedAfter(11, 20_002, () => proxier.sync(stateOf(...first, ...ports('new', 11)), false));
    });

    it('start over when a Service gets another address', async () => {
      const state = stateOf(...ports('first', 10, `${services}12`));
      await assertReachedAfter(12, 20_003, () => proxier.sync(state, false));
    });

    it('start over when rules are back that somebody flushed', async () => {
      await proxier.sync(stateOf(...first), true);
      await onNode(iptables, '-t', 'nat', '-F');
      await masquerade();
      await assertReachedAfter(10, 20_004, () => proxier.sync(stateOf(...first), true));
    });
  });
}
