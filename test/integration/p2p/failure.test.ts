/** Membership of real processes on real sockets: killed, frozen, strangers. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import type { Libp2pTransport } from '../../../src/p2p/libp2p/transport.js';
import { Membership, type MembershipOptions } from '../../../src/p2p/membership.js';
import type { PeerId } from '../../../src/p2p/transport.js';
import { libp2pPeer, until } from '../../contract/transport/libp2p-peers.js';

/** The figures that the documentation quotes. */
const report = (line: string) => process.stdout.write(`${line}\n`);
const script = fileURLToPath(new URL('peer-process.ts', import.meta.url));

interface Child {
  readonly process: ChildProcess;
  readonly id: PeerId;
  readonly address: string;
  readonly usage: { cpu: number; rssMb: number; peers: number }[];
}

async function startChild(name: string, others: readonly string[], options: MembershipOptions): Promise<Child> {
  const child = spawn(process.execPath, ['--import=tsx', script, name, JSON.stringify(options), ...others], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const usage: Child['usage'] = [];
  let first: { id: PeerId; address: string } | undefined;
  createInterface({ input: child.stdout! }).on('line', (line) => {
    if (first) usage.push(JSON.parse(line) as Child['usage'][number]);
    else first = JSON.parse(line) as { id: PeerId; address: string };
  });
  await until(`${name} to start`, () => first !== undefined);
  return { process: child, ...first!, usage };
}

describe('peers in processes of their own', function () {
  this.timeout(180_000);
  let transport: Libp2pTransport;
  let membership: Membership;
  let children: Child[] = [];

  const livenessOf = (id: PeerId) => membership.members().find((member) => member.id === id)?.liveness;

  async function begin(count: number, options: MembershipOptions = {}): Promise<void> {
    transport = await libp2pPeer('here');
    membership = new Membership({ clock: systemClock, log: silentLogger }, transport, options);
    await membership.start();
    await transport.start();
    const addresses = [transport.self.addresses[0]!];
    for (let i = 0; i < count; i++) {
      const child = await startChild(`child-${i}`, addresses, options);
      children.push(child);
      addresses.push(child.address);
    }
    await until('all to be alive', () => membership.alive().length === count + 1);
    await until('all to see all', () => children.every((child) => child.usage.at(-1)?.peers === count + 1));
  }

  afterEach(async () => {
    for (const child of children) child.process.kill('SIGKILL');
    children = [];
    await membership.stop();
    await transport.stop();
  });

  async function timeUntil(id: PeerId, wanted: string): Promise<number> {
    const begunMs = performance.now();
    await until(`${wanted}`, () => livenessOf(id) === wanted);
    return performance.now() - begunMs;
  }

  for (const count of [1, 2])
    it(`sees one of ${count + 1} peers dead by its closed connection after kill -9`, async () => {
      // Silence alone would not tell before the test ends.
      await begin(count, { timeoutMs: 600_000 });
      const victim = children[0]!;
      victim.process.kill('SIGKILL');
      const tookMs = await timeUntil(victim.id, 'dead');
      report(`      kill -9 with ${count + 1} peers: dead after ${tookMs.toFixed(0)} ms`);
    });

  it('sees a frozen process dead, and alive again when it goes on', async () => {
    await begin(2);
    const victim = children[0]!;
    victim.process.kill('SIGSTOP');
    const tookMs = await timeUntil(victim.id, 'dead');
    assert.ok(tookMs > 500, `${tookMs} ms`);
    report(`      SIGSTOP with 3 peers: dead after ${tookMs.toFixed(0)} ms`);
    victim.process.kill('SIGCONT');
    report(`      SIGCONT: alive after ${(await timeUntil(victim.id, 'alive')).toFixed(0)} ms`);
  });

  it('costs little when nothing happens', async () => {
    await begin(2);
    const child = children[1]!;
    const from = child.usage.length + 2;
    await until('measurements', () => child.usage.length >= from + 4);
    const samples = child.usage.slice(from);
    const cpu = samples.reduce((sum, sample) => sum + sample.cpu, 0) / samples.length;
    report(`      idle with 3 peers: ${(cpu * 100).toFixed(1)} % of a core, ${samples[0]!.rssMb.toFixed(0)} MB`);
    assert.ok(cpu < 0.1, `${cpu}`);
    assert.ok(samples.every((sample) => sample.peers === 3));
  });
});
