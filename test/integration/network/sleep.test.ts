/** The rules, the holder and the socket tables of sleep, in a network namespace whose addresses stand for pods. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MAX_HELD_PACKETS } from '../../../src/api/skein/sleep.js';
import { systemClock } from '../../../src/base/clock.js';
import { requireAddress } from '../../../src/base/ip-address.js';
import { Holder, type Packet } from '../../../src/features/sleep/holder.js';
import { countsIn, planRules, PROBE_SOURCE, type WantedRules } from '../../../src/features/sleep/rules.js';
import { readSocketTables, socketsIn } from '../../../src/features/sleep/sockets.js';
import { runOrThrow, systemCommand } from '../../../src/platform/host/command.js';
import { nativeProgram } from '../../../src/platform/host/native.js';
import { putProgram } from '../../../src/platform/host/put-program.js';
import { noHostsReason } from '../../e2e/harness/lab.js';
import { waiter } from '../../support/eventually.js';

const until = waiter(30_000);
const NAMESPACE = `skein-sleep-${process.pid}`;
const [CLIENT, A, B, CLIENT6, A6] = ['10.9.0.1', '10.9.0.2', '10.9.0.3', 'fd09::1', 'fd09::2'];
const PODS = [
  { uid: 'a', addresses: [A, A6].map(requireAddress), queue: 50_001 },
  { uid: 'b', addresses: [requireAddress(B)], queue: 50_002 },
];
const SERVER = `tcp = create_server(('::', 80), family=AF_INET6, dualstack_ipv6=True)
own = create_server(('127.0.0.1', 81)), create_server(('::1', 82), family=AF_INET6)
udp = socket(type=SOCK_DGRAM); udp.bind(('${A}', 53))
while True: udp.sendto(*udp.recvfrom(99))`;
const connect = (from: string, to: string) =>
  `c = create_connection(('${to}', 80), 20, ('${from}', 0)); print('connected')`;
const UDP = `u = socket(type=SOCK_DGRAM); u.bind(('${CLIENT}', 5353))`;
const ECHO = `${UDP}; u.sendto(b'echo', ('${A}', 53)); print(u.recv(99).decode())`;

describe('packets for sleeping pods in the real kernel', function () {
  this.timeout(60_000);
  const children: ChildProcess[] = [];
  let directory: string;
  let holder: Holder;
  let held: Packet[];

  const inside = (argv: string[], input = '') =>
    runOrThrow(systemCommand, 'ip', ['netns', 'exec', NAMESPACE, ...argv], { input });
  const script = (text: string) => ['python3', '-c', `from socket import *\n${text}`];
  const python = (text: string) => inside(script(text));
  const start = (text: string) => children.push(spawn('ip', ['netns', 'exec', NAMESPACE, ...script(text)]));
  const sockets = async () => socketsIn(await readSocketTables(children[0]?.pid ?? 0));
  const saved = (program = 'iptables') => inside([`${program}-save`, '-c', '-t', 'mangle']);
  const newHolder = () =>
    new Holder(join(directory, 'enter'), systemClock, { onPacket: (one) => held.push(one), onEnd: assert.fail });
  async function apply(change: Partial<WantedRules> = {}): Promise<void> {
    const wanted = { pods: PODS, untouched: new Set<string>(), ...change };
    for (const [family, program] of [
      ['IPv4', 'iptables'],
      ['IPv6', 'ip6tables'],
    ] as const) {
      await inside([`${program}-restore`, '-w', '--noflush'], planRules(family, await saved(program), wanted));
      assert.equal(planRules(family, await saved(program), wanted), '');
    }
  }

  before(async function () {
    if (noHostsReason() !== undefined) this.skip();
    directory = await mkdtemp(join(tmpdir(), 'skein-sleep-'));
    await putProgram(join(directory, 'holder'), nativeProgram('holder', process.arch) ?? assert.fail());
    await writeFile(join(directory, 'enter'), `#!/bin/sh\nexec ip netns exec ${NAMESPACE} ${directory}/holder`, {
      mode: 0o755,
    });
    await runOrThrow(systemCommand, 'ip', ['netns', 'add', NAMESPACE]);
    const addresses = [CLIENT, A, B, CLIENT6, A6, PROBE_SOURCE].map((one) => `address add ${one} dev lo\n`);
    await inside(['ip', '-batch', '-'], `link set lo up\n${addresses.join('')}`);
    start(SERVER);
    holder = newHolder();
    for (const { queue } of PODS) await holder.bind(queue);
    await until(async () => (await inside(['ss', '-uln'])).includes(':53'));
  });
  beforeEach(() => void (held = []));
  after(async () => {
    if (noHostsReason() !== undefined) return;
    for (const child of children) child.kill();
    holder.close();
    await runOrThrow(systemCommand, 'ip', ['netns', 'del', NAMESPACE]);
    await rm(directory, { recursive: true });
  });

  it("neither counts nor holds probes, a pod's own connections, or their replies", async () => {
    await apply();
    await python([connect(PROBE_SOURCE, A), connect(A, A)].join('\n'));
    assert.deepEqual(await sockets(), { listening: new Set(['80/TCP', '53/UDP']), hasClients: false, clients: [] });
    await python(connect(A, CLIENT));
    assert.deepEqual([held, countsIn(await saved()).get('a')], [[], 0]);
  });

  for (const [source, target] of [
    [CLIENT, A],
    [CLIENT6, A6],
  ] as const) {
    it(`holds a connection to ${target} until it is released`, async () => {
      await apply();
      const client = python(connect(source, target));
      const { id, ...packet } = await until(() => held[0]);
      assert.deepEqual(packet, { queue: 50_001, source, port: '80/TCP' }, `packet ${id}`);
      holder.release(held);
      assert.equal(await client, 'connected\n');
      assert.ok((await sockets()).hasClients);
    });
  }

  it('holds a datagram of a flow from before the sleep, and keeps the count', async () => {
    await apply({ pods: [] });
    await apply({ pods: PODS.map((pod) => ({ ...pod, queue: undefined })) });
    await python(ECHO);
    await apply();
    const client = python(ECHO);
    assert.equal((await until(() => held[0])).port, '53/UDP');
    holder.release(held);
    assert.deepEqual([await client, countsIn(await saved()).get('a')], ['echo\n', 2]);
  });

  it("keeps a limited part of a flood, and still holds another pod's packet", async () => {
    await apply();
    await python(`from contextlib import suppress
for _ in range(3000):
  with suppress(OSError), socket(type=SOCK_DGRAM) as u: u.bind(('${CLIENT}', 0)); u.sendto(b'', ('${B}', 53))`);
    const client = python(ECHO);
    holder.release([await until(() => held.find(({ queue }) => queue === 50_001))]);
    assert.deepEqual([await client, held.length], ['echo\n', MAX_HELD_PACKETS + 1]);
  });

  it('says when another program has the queue', async () => {
    const second = newHolder();
    await assert.rejects(
      second.bind(50_001).finally(() => second.close()),
      /refused netfilter queue 50001: E/,
    );
  });

  it('removes all rules', async () => {
    await apply({ pods: [], untouched: new Set(['b']) });
    assert.deepEqual([...countsIn(await saved()).keys()], ['b']);
    await apply({ pods: [] });
    assert.doesNotMatch((await saved()) + (await saved('ip6tables')), /SKEIN/);
  });
});
