/** Reads the kernel's network state and carries a {@link NetworkPlan} out, by means of iproute2 and iptables. */
import { CommandError, runOrThrow, type Command } from '../../platform/host/command.js';
import type { ProgramName } from '../../platform/host/programs.js';
import type { Iproute } from '../../platform/host/network-languages.js';
import { complaintOf } from '../../platform/host/rejected-input.js';
import { planIptables, planIptablesRemoval, planSenders, type Senders } from './packet-filter.js';
import {
  isTunnelDevice,
  POD_RULE_REMOVAL,
  PROBE_RULE_PRIORITY,
  PROBE_TABLES,
  ROUTE_PROTOCOL,
  type NetworkSettings,
  type Observed,
  type ObservedIpv6,
  type ObservedRoute,
} from './model.js';
import { hasIpv6, ipv6SysctlKeys, type Ipv6Plan } from './plan-ipv6.js';
import { sysctlKeys, type NetworkPlan } from './plan.js';

interface IpAddr {
  readonly ifname: string;
  readonly mtu: number;
  readonly flags: readonly string[];
  readonly address?: string;
  readonly addr_info: readonly {
    readonly family: string;
    readonly local: string;
    readonly prefixlen: number;
    readonly scope: string;
    readonly deprecated?: boolean;
  }[];
}

/** `ip -j` prints nothing at all for an empty list. */
const parse = <T>(text: string): readonly T[] => (text.trim() === '' ? [] : (JSON.parse(text) as readonly T[]));

export const parseRoutes = (text: string): ObservedRoute[] =>
  parse<ObservedRoute & { metrics?: { mtu?: number }[] }>(text).map(({ dst, gateway, dev, type, table, metrics }) => ({
    dst,
    gateway,
    dev,
    type,
    table: table === undefined ? undefined : String(table),
    mtu: metrics?.[0]?.mtu,
  }));

const parseNeighbours = (text: string) =>
  new Map(parse<{ dst: string; lladdr?: string }>(text).map(({ dst, lladdr }) => [dst, lladdr ?? '']));

/** Reading tens of thousands of chains takes seconds of CPU time, whichever table is requested. */
const SAVE_TIMEOUT_MS = 120_000;

type Program = 'iptables' | 'ip6tables';

export class Kernel {
  constructor(
    private readonly command: Command,
    private readonly settings: NetworkSettings,
  ) {}

  /**
   * With `withIpv6`, IPv6 is read too if the kernel has it. The iptables rules of `known` are reused instead of read:
   * there may be very many.
   */
  async observe(withIpv6 = false, known?: Observed): Promise<Observed> {
    const { command, settings } = this;
    const run = (program: ProgramName, ...args: string[]) => runOrThrow(command, program, args);
    const [links, routes, iptables] = await Promise.all([
      run('ip', '-j', 'addr', 'show'),
      run('ip', '-j', '-4', 'route', 'show', 'proto', String(ROUTE_PROTOCOL)),
      known?.iptables ?? this.rules('iptables'),
    ]);
    const found = parse<IpAddr>(links);
    // There is always a loopback device: the output was lost, as on a full disk.
    if (found.length === 0) throw new Error('`ip addr show` printed nothing');
    const sysctls = await this.sysctls(sysctlKeys(settings, found.map(({ ifname }) => ifname).filter(isTunnelDevice)));
    const tunnel = found.some(({ ifname }) => ifname === settings.vxlanDevice);
    const [neighbours, forwarding] = tunnel
      ? await Promise.all([
          run('ip', '-j', '-4', 'neigh', 'show', 'dev', settings.vxlanDevice, 'nud', 'permanent'),
          run('bridge', '-j', 'fdb', 'show', 'dev', settings.vxlanDevice),
        ])
      : ['', ''];
    return {
      links: found.map((link) => ({
        name: link.ifname,
        up: link.flags.includes('UP'),
        mtu: link.mtu,
        mac: link.address ?? '',
        publicIpv6: link.addr_info
          .filter(({ local, deprecated }) => /^[23][0-9a-f]{3}:/.test(local) && !deprecated)
          .map(({ local }) => local),
        addresses: link.addr_info.filter(({ family }) => family === 'inet').map((a) => `${a.local}/${a.prefixlen}`),
      })),
      routes: parseRoutes(routes),
      neighbours: parseNeighbours(neighbours),
      forwarding: new Map(
        parse<{ mac: string; dst?: string }>(forwarding).flatMap(({ mac, dst }) => (dst ? [[mac, dst] as const] : [])),
      ),
      iptables,
      sysctls,
      ipv6: withIpv6 ? await this.observeIpv6(found, known?.ipv6) : undefined,
    };
  }

  private async observeIpv6(
    links: readonly IpAddr[],
    known: ObservedIpv6 | undefined,
  ): Promise<ObservedIpv6 | undefined> {
    const { command, settings } = this;
    const sysctls = await this.sysctls(
      ipv6SysctlKeys(
        settings,
        links.map(({ ifname }) => ifname),
      ),
    );
    if (!hasIpv6(sysctls)) return undefined;
    const run = (program: ProgramName, ...args: string[]) => runOrThrow(command, program, args);
    const tunnel = links.some(({ ifname }) => ifname === settings.vxlanDevice);
    const [routes, neighbours, iptables] = await Promise.all([
      run('ip', '-j', '-6', 'route', 'show', 'proto', String(ROUTE_PROTOCOL)),
      tunnel ? run('ip', '-j', '-6', 'neigh', 'show', 'dev', settings.vxlanDevice, 'nud', 'permanent') : '',
      known?.iptables ?? this.rules('ip6tables'),
    ]);
    const global = ({ family, scope }: IpAddr['addr_info'][number]) => family === 'inet6' && scope === 'global';
    return {
      addresses: new Map(
        links.map(({ ifname, addr_info }) => [
          ifname,
          addr_info.filter(global).map(({ local, prefixlen }) => `${local}/${prefixlen}`),
        ]),
      ),
      routes: parseRoutes(routes),
      neighbours: parseNeighbours(neighbours),
      iptables,
      sysctls,
    };
  }

  /** Returns the nodes whose lines were refused, with the complaint. Any other failure is thrown. */
  async execute(plan: NetworkPlan): Promise<ReadonlyMap<string, string>> {
    const { command } = this;
    const refused = new Map<string, string>();
    const batch = async (program: ProgramName, lines: readonly Iproute[]) => {
      if (lines.length === 0) return;
      const args = ['-force', '-batch', '-'];
      const result = await command.run(program, args, { input: `${lines.join('\n')}\n` });
      if (result.code === 0) return;
      // Each complaint is followed by the number of its line.
      const parts = result.stderr.split(/^Command failed -:(\d+)$/m);
      if (parts.length === 1) throw new CommandError(program, args, result);
      for (let i = 1; i < parts.length; i += 2) {
        const line = lines[Number(parts[i]) - 1];
        const owner = line && plan.owners.get(line);
        if (!owner) throw new CommandError(program, args, result);
        refused.set(owner, complaintOf(parts[i - 1] ?? ''));
      }
    };
    await batch('ip', plan.ip);
    await batch('bridge', plan.fdb);
    if (plan.iptables)
      await runOrThrow(command, 'iptables-restore', ['--noflush', '-w', '5'], { input: plan.iptables });
    if (plan.sysctls.length > 0) await runOrThrow(command, 'sysctl', ['-qw', ...plan.sysctls]);
    return refused;
  }

  async executeIpv6({ sysctls, ip, iptables }: Ipv6Plan): Promise<void> {
    const { command } = this;
    if (sysctls.length > 0) await runOrThrow(command, 'sysctl', ['-qw', ...sysctls]);
    if (ip.length > 0) await runOrThrow(command, 'ip', ['-batch', '-'], { input: `${ip.join('\n')}\n` });
    if (iptables) await runOrThrow(command, 'ip6tables-restore', ['--noflush', '-w', '5'], { input: iptables });
  }

  /**
   * Clamps the TCP segment size to each route's MTU. Apart from the other rules, because the kernel may lack the
   * module.
   */
  async clampMss(program: Program, clusterCidr: string, podCidr: string, clampsPods: boolean): Promise<void> {
    const saved = await runOrThrow(this.command, `${program}-save`, ['-t', 'mangle'], { timeoutMs: SAVE_TIMEOUT_MS });
    const input = planIptables({ ...this.settings, clusterCidr, clampsPods }, podCidr, saved, ['mangle']);
    if (input) await runOrThrow(this.command, `${program}-restore`, ['--noflush', '-w', '5'], { input });
  }

  /** Drops what anybody else addresses to pods and cluster IPs. */
  async admitOnly(program: Program, senders: Senders): Promise<void> {
    const saved = await runOrThrow(this.command, `${program}-save`, ['-t', 'mangle'], { timeoutMs: SAVE_TIMEOUT_MS });
    const input = planSenders(senders, saved);
    if (input) await runOrThrow(this.command, `${program}-restore`, ['--noflush', '-w', '5'], { input });
  }

  /** Removes devices, routes and chains. What is already gone is fine. */
  async remove(): Promise<void> {
    const { command, settings } = this;
    await command.run('ip', ['-4', 'route', 'flush', 'table', 'all', 'proto', String(ROUTE_PROTOCOL)]);
    await command.run('ip', ['-6', 'route', 'flush', 'proto', String(ROUTE_PROTOCOL)]);
    for (const family of ['-4', '-6']) await command.run('ip', [family, ...POD_RULE_REMOVAL]);
    for (const table of Object.values(PROBE_TABLES)) {
      await command.run('ip', ['rule', 'del', 'pref', String(PROBE_RULE_PRIORITY), 'lookup', String(table)]);
    }
    for (const { ifname } of parse<IpAddr>(await runOrThrow(command, 'ip', ['-j', 'link', 'show']))) {
      if (isTunnelDevice(ifname)) await command.run('ip', ['link', 'del', ifname]);
    }
    await command.run('ip', ['link', 'del', settings.vxlanDevice]);
    await command.run('ip', ['link', 'del', settings.bridge]);
    await this.removeChains('iptables');
    // Where the kernel has no IPv6 there is nothing to remove.
    if (hasIpv6(await this.sysctls(ipv6SysctlKeys(settings, [])))) await this.removeChains('ip6tables');
  }

  private async rules(program: Program): Promise<string> {
    const tables = [
      runOrThrow(this.command, `${program}-save`, ['-t', 'filter'], { timeoutMs: SAVE_TIMEOUT_MS }),
      // The proxy's own chains have several lines for each endpoint in the cluster.
      runOrThrow(this.command, `${program}-save`, ['-t', 'nat'], {
        timeoutMs: SAVE_TIMEOUT_MS,
        omitLines: [':KUBE-', '-A KUBE-'],
      }),
    ];
    return (await Promise.all(tables)).join('');
  }

  private async removeChains(program: Program): Promise<void> {
    const { command } = this;
    const text = planIptablesRemoval(await runOrThrow(command, `${program}-save`, []));
    if (text) await runOrThrow(command, `${program}-restore`, ['--noflush', '-w', '5'], { input: text });
  }

  private async sysctls(keys: readonly string[]): Promise<ReadonlyMap<string, string>> {
    // Keys of devices that do not exist yet fail, and are then set by the plan.
    const { stdout } = await this.command.run('sysctl', ['-e', ...keys]);
    return new Map(
      stdout.split('\n').flatMap((line) => {
        const [key, value] = line.split(' = ');
        return key && value !== undefined ? [[normalize(key), value.trim()] as const] : [];
      }),
    );
  }
}

/** `net.ipv4.conf.skein/vxlan.rp_filter`, as sysctl prints a device with a dot, in the form with slashes. */
function normalize(key: string): string {
  return key.replace(/[./]/g, (char) => (char === '.' ? '/' : '.'));
}
