/**
 * Firewalls of this machine. ufw writes iptables rules, which ours precede (packet-filter.ts); firewalld is configured
 * for pods (firewalld.ts). Opening the ports that other machines and clients need is left to the administrator, as are
 * custom nftables rules (nftables-tables.ts): one line says how.
 */
import type { Command } from '../../platform/host/command.js';
import { Firewalld } from './firewalld.js';
import { filteringTables, missingRules, type RequiredTraffic } from './nftables-tables.js';

export interface FirewallSettings {
  readonly bridge: string;
  readonly clusterCidr: string;
  /** Ports at which other machines ask this one. */
  readonly tcpPorts: readonly number[];
  /** Undefined where no plain path is allowed. */
  readonly vxlanPort: number | undefined;
  readonly wireguardPort?: number | undefined;
  /** The directory in which firewalld keeps its administrator's configuration. */
  readonly firewalldDir?: string;
}

/** What may change from one check to the next. */
export interface FirewallContext {
  /** The device by which other machines come. */
  readonly uplink?: string | undefined;
  /** The cluster's IPv6. */
  readonly prefix?: string | undefined;
  /** Further TCP ports, at which clients ask this machine now. */
  readonly served?: Iterable<number> | undefined;
  /** The WireGuard port, while there is a tunnel. */
  readonly wireguardPort?: number | undefined;
}

/** `6443/tcp` */
const neededPorts = ({ tcpPorts, vxlanPort, wireguardPort }: FirewallSettings): string[] => [
  ...tcpPorts.map((port) => `${port}/tcp`),
  ...[wireguardPort, vxlanPort].flatMap((port) => (port === undefined ? [] : [`${port}/udp`])),
];

/** Whether a rule of iptables lets anybody but this machine itself in at that port. */
function opens(rule: string, protocol: string, port: number): boolean {
  // regex-exempt: one iptables rule, which only root can write.
  if (!rule.endsWith(' -j ACCEPT') || / -i lo /.test(rule) || /--ctstate (?!.*NEW)/.test(rule)) return false;
  const named = / -p (\S+)/.exec(rule)?.[1];
  if (named !== undefined && named !== protocol) return false;
  const ports = / --dports? (\S+)/.exec(rule)?.[1];
  if (ports === undefined) return named === undefined && / -[si] /.test(rule);
  return ports.split(',').some((part) => {
    const [from = 0, to = from] = part.split(':').map(Number);
    return from <= port && port <= to;
  });
}

/** What `iptables-save` of the filter table refuses of what other machines need. Pure. */
export function refusedPorts(saved: string, settings: FirewallSettings): string[] {
  if (!/^:INPUT DROP/m.test(saved) && !/^-A INPUT( -m comment --comment \S+)? -j (REJECT|DROP)/m.test(saved)) return [];
  const rules = saved
    .split('\n')
    .filter((line) => /^-A (?!SKEIN-|KUBE-|DOCKER)/.test(line) && !/forward|output/i.test(line));
  return neededPorts(settings).filter((one) => {
    const [port = '', protocol = ''] = one.split('/');
    return !rules.some((rule) => opens(rule, protocol, Number(port)));
  });
}

export class Firewall {
  private readonly firewalld: Firewalld;

  constructor(
    private readonly command: Command,
    private readonly settings: FirewallSettings,
  ) {
    this.firewalld = new Firewalld(command, { bridge: settings.bridge, configDir: settings.firewalldDir });
  }

  /**
   * Lets pods through, and returns in one line what a person has to do; undefined when there is nothing. `saved`: the
   * filter table of iptables.
   */
  async admit(
    saved: string,
    { uplink, prefix, served = [], wireguardPort }: FirewallContext = {},
  ): Promise<string | undefined> {
    const settings = {
      ...this.settings,
      wireguardPort,
      tcpPorts: [...new Set([...this.settings.tcpPorts, ...served])],
    };
    const ranges = [this.settings.clusterCidr, ...(prefix === undefined ? [] : [prefix])];
    if (!(await this.firewalld.isOn())) {
      const missing = await this.missingInNftables({ bridge: settings.bridge, ranges, ports: neededPorts(settings) });
      if (missing.length > 0) {
        return `the nftables rules of this machine refuse traffic of the cluster; add these, also to its file: ${missing.join('; ')}`;
      }
      const refused = refusedPorts(saved, settings);
      if (refused.length === 0) return undefined;
      const how = saved.includes('ufw-user-input') ? `: ${refused.map((port) => `ufw allow ${port}`).join('; ')}` : '';
      return `the firewall of this machine refuses ${refused.join(', ')} to others${how}`;
    }
    const failure = await this.firewalld.admit(ranges);
    if (failure !== undefined)
      return `firewalld refuses traffic of pods, and could not be configured for them: ${failure}`;
    const refused = await this.firewalld.refused(uplink, neededPorts(settings));
    if (refused.length === 0) return undefined;
    const flags = refused.map((port) => `--add-port=${port}`).join(' ');
    return `firewalld refuses ${refused.join(', ')} to others: firewall-cmd --permanent ${flags}; firewall-cmd --reload`;
  }

  private async missingInNftables(needs: RequiredTraffic): Promise<string[]> {
    const missing: string[] = [];
    for (const name of filteringTables(await this.nft('chains', 'inet'))) {
      missing.push(...missingRules(name, await this.nft('table', 'inet', name), needs));
    }
    return missing;
  }

  /** Empty where there is no such thing, or no such program. */
  private async nft(...what: string[]): Promise<string> {
    try {
      const { code, stdout } = await this.command.run('nft', ['-n', 'list', ...what]);
      return code === 0 ? stdout : '';
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
      throw error;
    }
  }

  /** Undoes what {@link admit} configured elsewhere. */
  withdraw(): Promise<void> {
    return this.firewalld.withdraw();
  }
}
