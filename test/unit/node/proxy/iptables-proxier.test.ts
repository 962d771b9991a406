import assert from 'node:assert/strict';
import type { Command, CommandResult } from '../../../../src/platform/host/command.js';
import { silentLogger } from '../../../../src/base/log.js';
import { noMetrics } from '../../../../src/base/metrics.js';
import { IptablesProxier } from '../../../../src/node/proxy/iptables-proxier.js';
import { CHAINS_PER_TRANSACTION } from '../../../../src/node/proxy/transactions.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { endpoint, servicePort, stateOf } from './states.js';

/** A kernel that shows what it is told to show, and notes what is done to it. */
class Kernel implements Command {
  readonly calls: { line: string; input: string }[] = [];
  saved: Readonly<Record<string, string>> = { filter: '*filter\nCOMMIT\n', nat: '*nat\nCOMMIT\n' };
  /** Programs that fail, and with what. */
  readonly broken = new Map<string, Partial<CommandResult>>();

  run(program: string, args: readonly string[], { input = '' } = {}): Promise<CommandResult> {
    this.calls.push({ line: [program, ...args].join(' '), input });
    const good = { code: 0, stdout: program === 'iptables-save' ? (this.saved[args[1] ?? ''] ?? '') : '', stderr: '' };
    return Promise.resolve({ ...good, ...this.broken.get(program) });
  }
  /** The transactions written since the last look. */
  written(): string[] {
    return this.calls.splice(0).flatMap(({ line, input }) => (line.startsWith('iptables-restore') ? [input] : []));
  }
}

describe('the iptables proxy', () => {
  let kernel: Kernel;
  let proxier: IptablesProxier;
  const A = endpoint('10.244.0.2', 80);
  const B = endpoint('10.244.0.3', 80);
  const web = (...cluster: (typeof A)[]) => servicePort({ cluster });

  beforeEach(() => {
    kernel = new Kernel();
    proxier = new IptablesProxier(
      { command: kernel, clock: new ManualClock(), log: silentLogger, metrics: noMetrics },
      { clusterCidr: '10.244.0.0/16', masqueradeMark: 0x4000, masqueradeAll: false, localhostNodePorts: false },
    );
  });

  for (const [max, buckets, isRaised] of [
    [7_680, 7_680, true],
    [65_536, 16_384, true],
    [20_000, 7_680, false],
    [262_144, 262_144, false],
  ] as const) {
    it(`${isRaised ? 'raises' : 'keeps'} a limit of ${max} connections in ${buckets} buckets`, async () => {
      kernel.broken.set('sysctl', { stdout: `${max}\n${buckets}\n` });
      await proxier.sync(stateOf(web(A)), true);
      assert.equal(
        kernel.calls.some(({ line }) => line.includes('nf_conntrack_max=131072')),
        isRaised,
      );
    });
  }

  it('writes everything first, then only what changed, then nothing', async () => {
    await proxier.sync(stateOf(web(A)), true);
    const [first = ''] = kernel.written();
    assert.match(first, /^\*filter\n/);
    assert.match(first, /-I PREROUTING 1 .* -j KUBE-SERVICES/);
    const state = stateOf(web(A, B));
    await proxier.sync(state, false);
    const [second = ''] = kernel.written();
    assert.match(second, /--to-destination 10\.244\.0\.3:80/);
    assert.doesNotMatch(second, /\*filter|-I PREROUTING|KUBE-POSTROUTING/);
    await proxier.sync(state, false);
    assert.deepEqual(kernel.calls, []);
  });

  it('puts in front only those jumps that are missing, and removes chains that nobody wants', async () => {
    const stale = 'KUBE-SEP-AAAAAAAAAAAAAAAA';
    kernel.saved = {
      filter: '*filter\nCOMMIT\n',
      nat: `*nat\n:${stale} - [0:0]\n-A OUTPUT -m comment --comment "kubernetes service portals" -j KUBE-SERVICES\nCOMMIT\n`,
    };
    await proxier.sync(stateOf(web(A)), true);
    const [text = ''] = kernel.written();
    assert.match(text, new RegExp(`-X ${stale}\n`));
    assert.doesNotMatch(text.slice(text.lastIndexOf('*nat')), /-I OUTPUT 1 .*service portals/);
    assert.match(text, /-I OUTPUT 1 .*host ports/);
  });

  it('writes what changed first, unless others removed everything', async () => {
    const own = ':KUBE-SERVICES - [0:0]';
    await proxier.sync(stateOf(web(A)), true);
    kernel.written();
    kernel.saved = { filter: `*filter\n${own}\nCOMMIT\n`, nat: `*nat\n${own}\nCOMMIT\n` };
    await proxier.sync(stateOf(web(B)), true);
    assert.match(kernel.written()[0] ?? '', /^\*nat\n/);
    kernel.saved = { filter: '*filter\nCOMMIT\n', nat: '*nat\nCOMMIT\n' };
    await proxier.sync(stateOf(web(A)), true);
    assert.match(kernel.written()[0] ?? '', /^\*filter\n/);
  });

  it('writes many Services in several transactions, none of which jumps to a chain that is not there yet', async () => {
    const cluster = Array.from({ length: 199 }, (_, at) => endpoint(`10.244.1.${at}`, 80));
    const count = CHAINS_PER_TRANSACTION / 200 + 1;
    const state = stateOf(
      ...Array.from({ length: count }, (_, at) =>
        servicePort({ name: `default/s${at}`, clusterIp: `10.96.0.${at}`, cluster }),
      ),
    );
    await proxier.sync(state, true);
    const texts = kernel.written();
    assert.equal(texts.length, 2);
    const declared = new Set<string | undefined>();
    for (const text of texts) {
      for (const [, chain] of text.matchAll(/^:(\S+)/gm)) declared.add(chain);
      for (const [, chain] of text.matchAll(/-j (KUBE-\S+)$/gm)) assert.ok(declared.has(chain), chain);
    }
    assert.equal(texts.join('').match(/--to-destination/g)?.length, count * cluster.length);
    const stale = 'KUBE-SEP-AAAAAAAAAAAAAAAA';
    kernel.saved = { nat: [...declared, stale].map((chain) => `:${chain} - [0:0]\n`).join('') };
    await proxier.sync(state, true);
    assert.deepEqual(
      kernel.written().map((text) => text.match(/^-X .*/gm)),
      [null, [`-X ${stale}`]],
    );
    await proxier.sync(stateOf(), false);
    assert.equal(kernel.written().join('').match(/^-X /gm)?.length, count * 200);
    await proxier.sync(state, false);
    assert.deepEqual(
      kernel.written().map((text) => text.includes(':KUBE-SERVICES')),
      [false, true],
    );
  });

  it('knows whether its jumps are still there', async () => {
    await proxier.sync(stateOf(web(A)), true);
    const jumps = [
      ...kernel
        .written()
        .join('')
        .matchAll(/^-I (\S+) 1 (.*)$/gm),
    ].map(([, chain, rule]) => `-A ${chain} ${rule}\n`);
    kernel.broken.set('iptables', { stdout: jumps.join('') });
    assert.equal(await proxier.isIntact(), true);
    kernel.broken.set('iptables', { stdout: jumps.filter((line) => !line.includes('KUBE-POSTROUTING')).join('') });
    assert.equal(await proxier.isIntact(), false);
  });

  it('trusts nothing after a failure', async () => {
    await proxier.sync(stateOf(web(A)), true);
    kernel.broken.set('iptables-restore', { code: 4, stderr: 'Another app is currently holding the xtables lock' });
    await assert.rejects(proxier.sync(stateOf(web(B)), false), /xtables lock/);
    kernel.broken.clear();
    kernel.written();
    await proxier.sync(stateOf(web(B)), false);
    assert.match(kernel.written()[0] ?? '', /^\*filter\n/);
  });

  it('forgets UDP flows to endpoints that left, after the rules, and goes on without the program for it', async () => {
    const dns = (...cluster: (typeof A)[]) => servicePort({ protocol: 'UDP', cluster });
    await proxier.sync(stateOf(dns(A)), true);
    kernel.calls.length = 0;
    await proxier.sync(stateOf(dns(B)), false);
    const lines = kernel.calls.splice(0).map(({ line }) => line);
    assert.deepEqual(lines, [
      'iptables-restore --noflush -w 5',
      'conntrack -D -p udp --orig-dst 10.96.0.10 --reply-src 10.244.0.2',
    ]);
    kernel.broken.set('conntrack', { code: 127 });
    await proxier.sync(stateOf(dns(A)), false);
    await proxier.sync(stateOf(dns(B)), false);
    assert.equal(kernel.calls.filter(({ line }) => line.startsWith('conntrack')).length, 1);
  });

  it('takes back exactly what is its own', async () => {
    kernel.saved = {
      filter: '*filter\n:KUBE-SERVICES - [0:0]\n-A OUTPUT -j KUBE-SERVICES\n-A OUTPUT -j OTHER\nCOMMIT\n',
      nat: '*nat\nCOMMIT\n',
    };
    await proxier.cleanup();
    assert.equal(
      kernel.written()[0],
      '*filter\n:KUBE-SERVICES - [0:0]\n-D OUTPUT -j KUBE-SERVICES\n-X KUBE-SERVICES\nCOMMIT\n',
    );
  });
});
