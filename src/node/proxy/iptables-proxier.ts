/**
 * Writes the rules of one address family with `iptables-restore` or `ip6tables-restore`, atomically per Service port.
 * The first sync, and any after a failure, writes everything and deletes chains of earlier runs; later ones only what
 * changed since.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { CommandError, runOrThrow, type Command } from '../../platform/host/command.js';
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { paced, Pacer } from '../../base/steps.js';
import { ConntrackCleaner, raiseConntrackLimit, setConntrackTimeouts, type FlowTargets } from './conntrack.js';
import type { Owner, ProxyState } from './model.js';
import type { Proxier } from './proxier.js';
import { Rejections } from './rejections.js';
import type { AgentHeartbeat } from './agent-heartbeat.js';
import { ruleSteps, type RenderOptions, type Rules } from './render.js';
import { fullTransactions, partialTransactions } from './transactions.js';

export interface IptablesProxierDeps {
  readonly command: Command;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;

  readonly metrics: Metrics;
  /**
   * The heartbeat by which the kernel knows that this node's agent responds; without it, the agent is assumed to
   * respond.
   */
  readonly heartbeat?: Pick<AgentHeartbeat, 'isSupported'> | undefined;
}

const NEW = '-m conntrack --ctstate NEW';
const portals = '-m comment --comment "kubernetes service portals"';

/** What leads into our chains, first to last, in the spelling of `iptables-save`. */
const JUMPS: readonly { readonly table: string; readonly chain: string; readonly rule: string }[] = [
  { table: 'nat', chain: 'PREROUTING', rule: `${portals} -j KUBE-SERVICES` },
  {
    table: 'nat',
    chain: 'PREROUTING',
    rule: `-m comment --comment "kubernetes host ports" -m addrtype --dst-type LOCAL -j KUBE-HOSTPORTS`,
  },
  { table: 'nat', chain: 'OUTPUT', rule: `${portals} -j KUBE-SERVICES` },
  {
    table: 'nat',
    chain: 'OUTPUT',
    rule: `-m comment --comment "kubernetes host ports" -m addrtype --dst-type LOCAL -j KUBE-HOSTPORTS`,
  },
  {
    table: 'nat',
    chain: 'POSTROUTING',
    rule: '-m comment --comment "kubernetes postrouting rules" -j KUBE-POSTROUTING',
  },
  ...['INPUT', 'FORWARD', 'OUTPUT'].flatMap((chain) => [
    {
      table: 'filter',
      chain,
      rule: `${NEW} -m comment --comment "kubernetes load balancer firewall" -j KUBE-PROXY-FIREWALL`,
    },
    ...(chain === 'FORWARD'
      ? []
      : [{ table: 'filter', chain, rule: `-m comment --comment "kubernetes local network" -j KUBE-FIREWALL` }]),
    ...(chain === 'FORWARD'
      ? [{ table: 'filter', chain, rule: '-m comment --comment "kubernetes forwarding rules" -j KUBE-FORWARD' }]
      : []),
    ...(chain === 'INPUT' ? [] : [{ table: 'filter', chain, rule: `${NEW} ${portals} -j KUBE-SERVICES` }]),
    ...(chain === 'OUTPUT'
      ? []
      : [
          {
            table: 'filter',
            chain,
            rule: `${NEW} -m comment --comment "kubernetes externally-visible service portals" -j KUBE-EXTERNAL-SERVICES`,
          },
        ]),
  ]),
];

const OURS = /^KUBE-(SVC|SVL|SEP|EXT|FW)-[A-Z2-7]{16}$/;
/** Tens of thousands of chains take iptables' nf_tables backend a while. */
const RESTORE_TIMEOUT_MS = 300_000;
const CALL_LENGTH = 256 * 1024;
const RESTORE = ['--noflush', '-w', '5'];

interface Rewrite {
  readonly parts: readonly Iterable<string>[];
  /** Packets have not reached our chains. */
  readonly wereMissing: boolean;
}

export class IptablesProxier implements Proxier {
  private written: Rules | undefined;
  /** What flows may lead to by the rules that were written last, also when others may have changed them since. */
  private targets: FlowTargets | undefined;
  private readonly conntrack: ConntrackCleaner;
  private readonly rejections: Rejections;
  private readonly program: 'iptables' | 'ip6tables';

  constructor(
    private readonly deps: IptablesProxierDeps,
    private options: RenderOptions,
  ) {
    this.conntrack = new ConntrackCleaner(deps.command, deps.log, options.ipv6 ? 'ipv6' : 'ipv4', deps.faults);
    this.program = options.ipv6 ? 'ip6tables' : 'iptables';
    this.rejections = new Rejections((input) =>
      deps.command.run(`${this.program}-restore`, RESTORE, { input, timeoutMs: RESTORE_TIMEOUT_MS }),
    );
  }

  get rejected(): ReadonlyMap<Owner, string> {
    return this.rejections.complaints;
  }

  async sync(state: ProxyState, full: boolean): Promise<void> {
    if (this.options.fallbacks === undefined) {
      this.options = { ...this.options, fallbacks: (await this.deps.heartbeat?.isSupported()) ?? false };
    }
    const { rejections, options } = this;
    await rejections.review(state, options, full);
    try {
      await this.write(rejections.without(state), full);
    } catch (error) {
      if (!(error instanceof CommandError) || !(await rejections.find(state, options))) throw error;
      await this.write(rejections.without(state), true);
    }
  }

  private async write(state: ProxyState, full: boolean): Promise<void> {
    const { command, clock, metrics } = this.deps;
    const began = clock.monotonicMs();
    const before = this.written;
    const partial = before !== undefined && !full;
    const rules = await paced(clock, ruleSteps(state, this.options, before));
    this.written = undefined;
    const changes = before ? partialTransactions(before, rules) : [];
    const { parts, wereMissing } = partial
      ? { parts: [changes], wereMissing: false }
      : await this.everything(rules, changes);
    await this.restore(parts);
    const { targets } = this;
    // The first rules load the conntrack module.
    if (!targets && !this.options.ipv6) {
      await setConntrackTimeouts(command, this.deps.log);
      await raiseConntrackLimit(command, this.deps.log);
    }
    this.targets = { ports: rules.ports, hostPorts: state.hostPorts };
    this.written = rules;
    await this.conntrack.clean(targets, this.targets, wereMissing);
    metrics
      .histogram('skein_proxy_sync_seconds', 'Duration of writing the proxy rules', { labelNames: ['partial'] })
      .observe((clock.monotonicMs() - began) / 1000, { partial: String(partial) });
  }

  /** Leaves the rules, so that Services work while the agent restarts. */
  async stop(): Promise<void> {
    return Promise.resolve();
  }

  async cleanup(): Promise<void> {
    this.written = undefined;
    for (const table of ['filter', 'nat']) {
      const lines = (await runOrThrow(this.deps.command, `${this.program}-save`, ['-t', table])).split('\n');
      const chains = lines.flatMap((line) => /^:(KUBE-[A-Z0-9-]+) /.exec(line)?.[1] ?? []);
      const jumps = lines
        .filter((line) => /^-A (?!KUBE-).* -j KUBE-/.test(line))
        .map((line) => line.replace('-A', '-D'));
      const text = [
        `*${table}`,
        ...chains.map((chain) => `:${chain} - [0:0]`),
        ...jumps,
        ...chains.map((chain) => `-X ${chain}`),
        'COMMIT',
        '',
      ].join('\n');
      await runOrThrow(this.deps.command, `${this.program}-restore`, RESTORE, { input: text });
    }
  }

  /** Whether the jumps into our chains are there. Unlike a full sync, this takes no longer with more Services. */
  async isIntact(): Promise<boolean> {
    const listings = new Map<string, string>();
    for (const { table, chain, rule } of JUMPS) {
      const args = ['-w', '5', '-t', table, '-S', chain];
      const listing = listings.get(args.join()) ?? (await this.deps.command.run(this.program, args)).stdout;
      listings.set(args.join(), listing);
      if (!listing.includes(`-A ${chain} ${rule}\n`)) return false;
    }
    return true;
  }

  /** Small transactions share a call. Large ones are rendered only when their turn has come. */
  private async restore(parts: readonly Iterable<string>[]): Promise<void> {
    let input = '';
    const call = async () => {
      await runOrThrow(this.deps.command, `${this.program}-restore`, RESTORE, { input, timeoutMs: RESTORE_TIMEOUT_MS });
      input = '';
    };
    const pacer = new Pacer(this.deps.clock);
    for (const part of parts) {
      const transactions = part[Symbol.iterator]();
      const render = () => pacer.step(() => transactions.next());
      for (let next = render(); !next.done; next = render()) {
        input += next.value;
        if (input.length >= CALL_LENGTH) await call();
        else if (pacer.isDue) await pacer.pause();
      }
    }
    if (input !== '') await call();
  }

  /**
   * Returns all rules, with missing jumps prepended and unused chains deleted. The changes come before them, in the
   * order that leaves no gap, unless others removed what they build on.
   */
  private async everything(rules: Rules, changes: Iterable<string>): Promise<Rewrite> {
    const { command } = this.deps;
    if (this.options.localhostNodePorts && !this.options.ipv6) {
      await runOrThrow(command, 'sysctl', ['-qw', 'net/ipv4/conf/all/route_localnet=1']);
    }
    const saved = await Promise.all(
      ['filter', 'nat'].map((table) =>
        runOrThrow(command, `${this.program}-save`, ['-t', table], {
          timeoutMs: RESTORE_TIMEOUT_MS,
          omitLines: ['-A KUBE-'],
        }),
      ),
    );
    const present = new Map(['filter', 'nat'].map((table, i) => [table, new Set(saved[i]?.split('\n'))]));
    const ours = [...(present.get('nat') ?? [])]
      .flatMap((line) => (line.startsWith(':') ? [line.slice(1).split(' ')[0] ?? ''] : []))
      .filter((chain) => OURS.test(chain));
    const isWhole = [...present.values()].every((lines) => lines.has(':KUBE-SERVICES - [0:0]'));
    const jumps: string[] = [];
    for (const table of ['filter', 'nat']) {
      const missing = JUMPS.filter(
        (jump) => jump.table === table && !present.get(table)?.has(`-A ${jump.chain} ${jump.rule}`),
      );
      if (missing.length === 0) continue;
      const lines = missing.reverse().map(({ chain, rule }) => `-I ${chain} 1 ${rule}`);
      jumps.push([`*${table}`, ...lines, 'COMMIT', ''].join('\n'));
    }
    const parts = [isWhole ? changes : [], fullTransactions(rules, ours), jumps];
    return { parts, wereMissing: !isWhole || jumps.length > 0 };
  }
}
