/** Pods on the bridge of a machine, each in a network namespace of its own that is gone with its process. */
import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readlink, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../src/base/clock.js';
import { runOrThrow, systemCommand, type Command } from '../../../src/platform/host/command.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { silentLogger } from '../../../src/base/log.js';
import { attachSandbox, detachSandbox } from '../../../src/node/network/attachment.js';
import { showLink } from '../../../src/node/network/netlink/messages.js';
import { NetlinkProgram, type Netlink } from '../../../src/node/network/netlink/program.js';

/** A process with a network that nobody else sees. */
async function alone(): Promise<ChildProcess & { readonly pid: number }> {
  const child = spawn('unshare', ['--net', 'sh', '-c', 'echo there; exec sleep 60'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  await once(child.stdout, 'data');
  return child as ChildProcess & { readonly pid: number };
}

/** What curl ends with when the machine answers and nobody listens there. */
const REFUSED = 7;

const inside = (pid: number): Command => ({
  run: (program, args, options) =>
    systemCommand.run('nsenter', [`--net=/proc/${pid}/ns/net`, program, ...args], options),
});

type Port = Record<string, unknown> & { flags: string[]; linkinfo: { info_slave_data: { hairpin: boolean } } };

const TO = { bridge: 'skein0', gateway: '10.244.0.1', address: '10.244.0.2', mtu: 1450, replace: false };
const IPV6 = { gateway: 'fd00:1::1', address: 'fd00:1::2' };

describe('a pod on the bridge', function () {
  this.timeout(20_000);
  const processes: ChildProcess[] = [];
  let directory: string;
  let relay: NetlinkProgram;
  before(function () {
    if (process.getuid?.() !== 0) this.skip();
  });
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-attach-'));
    relay = await NetlinkProgram.open(join(directory, 'relay'), systemClock);
  });
  afterEach(async () => {
    for (const child of processes.splice(0)) child.kill('SIGKILL');
    relay.close();
    await rm(directory, { recursive: true });
  });
  const start = async () => {
    const child = await alone();
    processes.push(child);
    return child;
  };

  /** One with a bridge, which connects pods in that way. */
  async function machineBy(way: 'netlink' | 'programs') {
    const { pid } = await start();
    const command = inside(pid);
    for (const line of [
      'link add skein0 address ee:53:0a:f4:00:01 type bridge',
      'addr add 10.244.0.1/24 dev skein0',
      'link set skein0 up',
    ]) {
      await runOrThrow(command, 'ip', line.split(' '));
    }
    const netlink: Netlink = {
      send: (namespace, messages) => relay.send(namespace ?? pid, messages),
      set: (namespace, name, value) => relay.set(namespace ?? pid, name, value),
    };
    return { command, log: silentLogger, netlink: way === 'netlink' ? netlink : undefined };
  }

  for (const way of ['netlink', 'programs'] as const) {
    describe(`connected by ${way}`, () => {
      const reached = ({ command }: { command: Command }) =>
        command.run(ownProgram('curl'), ['--silent', '--max-time', '1', `http://${TO.address}/`]);

      it('is reached at once by the address that another had a moment ago', async () => {
        const machine = await machineBy(way);
        // Without any pod the bridge has no carrier, and forgets whom it knew.
        await attachSandbox(machine, 'other', { ...TO, address: '10.244.0.3', pid: (await start()).pid });
        await attachSandbox(machine, 'one', { ...TO, pid: (await start()).pid });
        assert.equal((await reached(machine)).code, REFUSED);
        await detachSandbox(machine.command, 'one');
        await attachSandbox(machine, 'two', { ...TO, pid: (await start()).pid });
        assert.equal((await reached(machine)).code, REFUSED, await runOrThrow(machine.command, 'ip', ['neigh']));
      });

      it('takes the place of what an attempt before has left', async () => {
        const machine = await machineBy(way);
        const [first, second] = [await start(), await start()];
        await attachSandbox(machine, 'one', { ...TO, pid: first.pid });
        await attachSandbox(machine, 'one', { ...TO, pid: second.pid });
        assert.equal((await inside(first.pid).run('ip', ['link', 'show', 'eth0'])).code, 1);
        assert.equal((await reached(machine)).code, REFUSED);
      });

      it('is refused with the cause when its process or the bridge is gone', async () => {
        const machine = await machineBy(way);
        const gone = await start();
        gone.kill('SIGKILL');
        await once(gone, 'exit');
        await assert.rejects(attachSandbox(machine, 'one', { ...TO, pid: gone.pid }), /no such process/i);
        await assert.rejects(attachSandbox(machine, 'one', { ...TO, pid: 0 }), /no such process|no process|netns/i);
        await assert.rejects(
          attachSandbox(machine, 'one', { ...TO, bridge: 'none', pid: (await start()).pid }),
          /none/,
        );
        assert.equal(await runOrThrow(machine.command, 'ip', ['address', 'show', 'to', TO.address]), '');
      });
    });
  }

  it('is connected by programs when the one that speaks to the kernel is gone for good', async () => {
    const machine = await machineBy('netlink');
    relay.close();
    await rm(join(directory, 'relay'));
    await attachSandbox(machine, 'one', { ...TO, pid: (await start()).pid });
    assert.equal(
      (await machine.command.run(ownProgram('curl'), ['--silent', '--max-time', '1', TO.address])).code,
      REFUSED,
    );
  });

  for (const ipv6 of [undefined, IPV6]) {
    it(`is the same to the kernel by netlink and by programs, ${ipv6 ? 'with' : 'without'} IPv6`, async () => {
      const seenBy = async (way: 'netlink' | 'programs') => {
        const machine = await machineBy(way);
        const { pid } = await start();
        // As a container engine leaves it.
        await runOrThrow(inside(pid), 'sysctl', ['-qw', 'net.ipv6.conf.all.disable_ipv6=1']);
        // No other way stands in.
        const command: Command = way === 'netlink' ? { run: () => assert.fail('a program was run') } : machine.command;
        await attachSandbox({ ...machine, command }, 'one', { ...TO, pid, ipv6 });
        const ip = (where: Command, line: string) => runOrThrow(where, 'ip', ['-details', ...line.split(' ')]);
        const port = await ip(machine.command, '-json link show type veth');
        const [{ ifname, mtu, master, flags, linkinfo }] = JSON.parse(port) as [Port];
        const { hairpin } = linkinfo.info_slave_data;
        return {
          port: { ifname, mtu, master, isUp: flags.includes('UP'), hairpin },
          links: (await ip(inside(pid), 'link')).match(/^\d+: \w+|\bUP,|mtu \d+|link\/\S+ \S+/gm),
          addresses: (await ip(inside(pid), 'address show scope global')).match(/inet.*/g),
          routes: await ip(inside(pid), '-4 route'),
          routes6: (await ip(inside(pid), '-6 route show proto boot')).replaceAll(' linkdown', ''),
          settings: await runOrThrow(inside(pid), 'sysctl', ['-n', 'net.ipv6.conf.eth0.accept_ra']),
        };
      };
      const seen = await seenBy('netlink');
      assert.deepEqual(seen, await seenBy('programs'));
      assert.deepEqual(seen.port, { ifname: 'skfe05bcdcdc49', mtu: 1450, master: 'skein0', isUp: true, hairpin: true });
      assert.equal(seen.addresses?.length, ipv6 ? 2 : 1);
      assert.match(seen.routes, /default via 10\.244\.0\.1 dev eth0/);
      assert.equal(seen.routes6.includes('default via fd00:1::1 dev eth0'), ipv6 !== undefined);
    });
  }

  describe('the program that speaks to the kernel', () => {
    const itsPid = async () =>
      Number(await runOrThrow(systemCommand, ownProgram('pgrep'), ['-f', join(directory, 'relay')]));

    it('gives each of many who ask at once the answer of their own', async () => {
      const { pid } = await start();
      const links = Array.from({ length: 20 }, (_, at) => `link add b${at} index ${100 + at} type bridge\n`);
      await runOrThrow(inside(pid), 'ip', ['-batch', '-'], { input: links.join('') });
      const numbers = Array.from({ length: 2_000 }, (_, at) => at % links.length);
      const answers = await Promise.all(numbers.map((at) => relay.send(pid, [showLink(`b${at}`)])));
      assert.deepEqual(
        answers.map(([reply]) => reply?.index),
        numbers.map((at) => 100 + at),
      );
    });

    it('does not stay in the network of a pod, whether it was done or refused', async () => {
      const { pid } = await start();
      await relay.send(pid, [showLink('lo')]);
      await assert.rejects(relay.set(pid, 'net/nothing', '1'), /net\/nothing in the network of process \d+: no such/);
      assert.equal(await readlink(`/proc/${await itsPid()}/ns/net`), await readlink('/proc/self/ns/net'));
    });

    it('fails those who wait when it is killed, and is there for the next', async () => {
      const pid = await itsPid();
      process.kill(pid, 'SIGSTOP');
      const waiting = relay.send(undefined, [showLink('lo')]);
      process.kill(pid, 'SIGKILL');
      await assert.rejects(waiting, /it ended/);
      assert.deepEqual(await relay.send(undefined, [showLink('lo')]), [{ error: 0, index: 1 }]);
    });

    it('does not take a container without a process for the machine', async () => {
      await assert.rejects(relay.send(0, [showLink('lo')]), /no process is given/);
    });

    it('refuses what is too much for it, and goes on', async () => {
      const many = (count: number) => Array.from({ length: count }, () => showLink('lo'));
      await assert.rejects(relay.send(undefined, many(1_000)), /longer than 32768 bytes/);
      await assert.rejects(relay.send(undefined, many(40)), /message too long/);
      assert.equal((await relay.send(undefined, many(2))).length, 2);
    });

    it('is not used where no program may run', async () => {
      const mounted = await mkdtemp(join(directory, 'noexec-'));
      await runOrThrow(systemCommand, 'mount', ['-t', 'tmpfs', '-o', 'noexec', 'none', mounted]);
      try {
        await assert.rejects(NetlinkProgram.open(join(mounted, 'relay'), systemClock), /EACCES/);
      } finally {
        await runOrThrow(systemCommand, 'umount', [mounted]);
      }
    });
  });
});
