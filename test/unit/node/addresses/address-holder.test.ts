import assert from 'node:assert/strict';
import type { Command, CommandResult } from '../../../../src/platform/host/command.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { writeHolders } from '../../../../src/api/skein/address-holders.js';
import { CONFIGMAPS } from '../../../../src/api/resource.js';
import { AddressHolder } from '../../../../src/node/addresses/address-holder.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

const ok = (stdout = ''): CommandResult => ({ code: 0, stdout, stderr: '' });

/** A link on which kernels answer for the addresses they have, each until its lifetime ends. */
class Link {
  readonly owners = new Map<string, Map<string, number>>();
  readonly announced: string[] = [];
  /** Machines without a cable. */
  readonly unplugged = new Set<string>();
  /** How long a batch of `ip` commands takes to start. */
  batchMs = 0;

  constructor(
    private readonly clock: ManualClock,
    private readonly usual: string,
  ) {}

  holders(ip = this.usual): string[] {
    return [...this.owners].filter(([, own]) => (own.get(ip) ?? 0) > this.clock.monotonicMs()).map(([name]) => name);
  }

  kernelOf(name: string): Command {
    const own = new Map<string, number>();
    this.owners.set(name, own);
    const address = (line: string): void => {
      const [, verb, target = ''] = line.split(' ');
      const ip = target.split('/')[0] ?? '';
      const lifetimeMs = Number(/valid_lft (\d+)/.exec(line)?.[1]) * 1000;
      if (verb === 'del') own.delete(ip);
      else own.set(ip, this.clock.monotonicMs() + lifetimeMs);
    };
    return {
      run: async (program, args, options = {}) => {
        const line = args.join(' ');
        if (line === '-o -4 addr show')
          return ok('1: lo    inet 127.0.0.1/8\n2: eth0    inet 10.0.0.1/24 scope global\n');
        if (program === 'ip') {
          if (options.input && this.batchMs > 0) await this.clock.sleep(this.batchMs);
          const lines = options.input?.trim().split('\n') ?? [line];
          for (const one of lines.filter((text) => text.startsWith('addr'))) address(one);
          const flags = this.unplugged.has(name) ? 'NO-CARRIER,UP' : 'UP,LOWER_UP';
          const about = `2: eth0@if7: <${flags}> mtu 1500\n    link/ether ${mac(name)} brd ff:ff:ff:ff:ff:ff\n`;
          return ok(lines.some((text) => text.startsWith('link')) ? about : '');
        }
        const ip = (program === 'ndisc6' ? args.at(-2) : program === 'ndptool' ? args[4] : args.at(-1)) ?? '';
        if (args.includes('-U')) {
          this.announced.push(name);
          return ok();
        }
        const other = this.holders(ip).find((holder) => holder !== name);
        if (program === 'ndisc6') {
          if (other !== undefined) return ok(`${mac(other).toUpperCase()}\n`);
          await this.clock.sleep(500);
          return { code: 2, stdout: '', stderr: '' };
        }
        if (other !== undefined)
          return { code: 1, stdout: `Unicast reply from ${ip} [${mac(other).toUpperCase()}]  1ms`, stderr: '' };
        await this.clock.sleep(program === 'timeout' ? Number(args[3]) * 1000 : 1000);
        return ok('Sent 1 probes (1 broadcast(s))');
      },
    };
  }
}

const mac = (name: string) => `02:00:00:00:00:${name.charCodeAt(0).toString(16)}`;

for (const IP of ['10.1.0.1', 'fd01::1']) {
  describe(`address holder, ${IP}`, () => {
    let clock: ManualClock;
    let client: MemoryClient;
    let link: Link;
    let events: string[];
    let nodes: Record<string, AddressHolder>;

    beforeEach(async () => {
      clock = new ManualClock();
      client = new MemoryClient({ clock, random: seededRandom(1) });
      link = new Link(clock, IP);
      events = [];
      nodes = {};
      for (const nodeName of ['a', 'b']) {
        const node = new AddressHolder(
          {
            client,
            clock,
            log: silentLogger,
            command: link.kernelOf(nodeName),
            nodeEvent: (reason) => events.push(reason),
          },
          { nodeName, address: () => '10.0.0.1' },
        );
        nodes[nodeName] = node;
        await node.start();
      }
    });
    afterEach(async () => {
      const stopped = Promise.all(Object.values(nodes).map((node) => node.stop()));
      await clock.advance(5_000);
      await stopped;
    });

    const metadata = { namespace: 'kube-system', name: 'skein-address-holders' };
    async function give(node: string): Promise<void> {
      const present = client.all(CONFIGMAPS)[0];
      if (present) await client.update(CONFIGMAPS, { ...present, data: writeHolders(new Map([[IP, node]])) });
      else await client.create(CONFIGMAPS, { metadata, data: writeHolders(new Map([[IP, node]])) });
    }

    it('takes an address that nobody has, announces it and keeps it', async () => {
      await give('a');
      await clock.advance(1_100);
      assert.deepEqual(link.holders(), ['a']);
      assert.deepEqual(link.announced, ['a']);
      for (let s = 0; s < 30; s++) {
        await clock.advance(500);
        assert.deepEqual(link.holders(), ['a']);
      }
      assert.ok(link.announced.length >= 2, 'a healed network has to be told again');
    });

    it('keeps it on a busy machine, where a renewal takes most of its lifetime', async () => {
      await give('a');
      await clock.advance(1_100);
      for (const batchMs of [1_000, 1_700]) {
        link.batchMs = batchMs;
        for (let ms = 0; ms < 10_000; ms += 50) {
          await clock.advance(50);
          assert.deepEqual(link.holders(), ['a']);
        }
      }
    });

    it('passes it on with never two that answer', async () => {
      await give('a');
      await clock.advance(1_100);
      await give('b');
      for (let ms = 0; ms < 3_000; ms += 50) {
        await clock.advance(50);
        assert.ok(link.holders().length <= 1);
      }
      assert.deepEqual(link.holders(), ['b']);
    });

    it('does not take what another machine still answers for', async () => {
      link.owners.set('stranger', new Map([[IP, clock.monotonicMs() + 20_000]]));
      await give('a');
      for (let s = 0; s < 19; s++) await clock.advance(1_000);
      assert.deepEqual(link.holders(), ['stranger']);
      await clock.advance(2_000);
      assert.deepEqual(link.holders(), ['a']);
      assert.deepEqual(events, ['AddressInUse']);
    });

    it('has it soon after a machine that hangs has lost it', async () => {
      link.owners.set('hanging', new Map([[IP, clock.monotonicMs() + 2_000]]));
      await give('a');
      await clock.advance(2_000);
      assert.deepEqual(link.holders(), []);
      await clock.advance(700);
      assert.deepEqual(link.holders(), ['a']);
    });

    it('gives one up that two took, on one side only', async () => {
      await give('a');
      await clock.advance(1_100);
      link.owners.set('0', new Map([[IP, Infinity]]));
      await clock.advance(12_000);
      assert.deepEqual(link.holders(), ['0'], 'the lower hardware address keeps it');
    });

    it('gives it up without a cable, and asks before it takes it again', async () => {
      await give('a');
      await clock.advance(1_100);
      link.unplugged.add('a');
      await clock.advance(600);
      assert.deepEqual(link.holders(), []);
      link.owners.set('other', new Map([[IP, Infinity]]));
      await clock.advance(3_000);
      link.unplugged.delete('a');
      for (let ms = 0; ms < 5_000; ms += 50) {
        await clock.advance(50);
        assert.deepEqual(link.holders(), ['other']);
      }
    });

    it('gives everything up when it stops', async () => {
      await give('a');
      await clock.advance(1_100);
      await nodes['a']?.stop();
      assert.deepEqual(link.holders(), []);
    });
  });
}
