/**
 * The pod network among the routes of other programs. A VPN often has a policy rule that comes before the main table,
 * with a route as wide as 10.0.0.0/8. A rule of ours sends the pod range to the main table first. It directly follows
 * the rules of probes, so no other rule can divert pods and spare probes.
 *
 * A wider route is therefore no collision. A route or address inside one of the cluster's ranges is, and so is a rule
 * that comes even before ours. They belong to others, and are only reported.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { ipFamilyOf, prefixLength, requireNetwork, type IpNetwork } from '../../base/ip-address.js';
import { errorText, type Logger } from '../../base/log.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { iproute } from '../../platform/host/network-languages.js';
import { firstPodAddress } from './cidr.js';
import { isTunnelDevice, POD_RULE_PRIORITY, ROUTE_PROTOCOL, type NetworkSettings, type Self } from './model.js';

/** A rule as `ip -j rule` prints it. */
interface Rule {
  readonly priority: number;
  readonly dst?: string;
  readonly dstlen?: number;
  readonly table?: string;
  readonly protocol?: string;
}

/** A route as `ip -j route` prints it. */
interface HostRoute {
  readonly dst: string;
  readonly dev?: string;
  readonly type?: string;
  readonly table?: string;
  readonly protocol?: string;
}

const MAX_NAMED = 3;

const isOurs = ({ protocol }: Rule | HostRoute) => protocol === String(ROUTE_PROTOCOL);
const familyFlag = (range: IpNetwork) => (ipFamilyOf(range) === 'IPv6' ? '-6' : '-4');

function describe({ dst, dev, type, table }: HostRoute): string {
  if (type === 'local') return `the address ${dst} of ${dev}`;
  return `the route to ${dst}${dev ? ` by ${dev}` : ''}${table ? ` in table ${table}` : ''}`;
}

export class HostRouting {
  private lastFailure: string | undefined;

  constructor(
    private readonly deps: { readonly command: Command; readonly log: Logger; readonly faults?: FaultReporter },
    private readonly settings: Pick<NetworkSettings, 'clusterCidr' | 'serviceCidr' | 'bridge' | 'vxlanDevice'>,
  ) {}

  /** Never fails: a kernel without policy routing has no rules of others either. */
  async verify({ podCIDR, ipv6 }: Self, hasIpv6: boolean): Promise<void> {
    const { clusterCidr, serviceCidr } = this.settings;
    const collisions: string[] = [];
    try {
      for (const family of [{ prefix: clusterCidr, podCIDR }, ...(ipv6 && hasIpv6 ? [ipv6] : [])]) {
        const range = requireNetwork(family.prefix);
        const earlier = await this.ensureRule(range);
        if (earlier.length > 0) collisions.push(...(await this.diversion(requireNetwork(family.podCIDR), earlier)));
        collisions.push(...(await this.routesIn('pod', range)));
      }
      if (serviceCidr) collisions.push(...(await this.routesIn('Service', requireNetwork(serviceCidr))));
    } catch (cause) {
      const error = errorText(cause);
      if (error !== this.lastFailure) this.deps.log.warn("cannot give the pods' routes priority", { error });
      this.lastFailure = error;
      return;
    }
    const more = collisions.length > MAX_NAMED ? [`and ${collisions.length - MAX_NAMED} more`] : [];
    this.deps.faults?.set('RoutesCollide', [...collisions.slice(0, MAX_NAMED), ...more].join('; ') || undefined);
  }

  /** Returns the rules of others that come before it, except the kernel's own for local addresses. */
  private async ensureRule(range: IpNetwork): Promise<Rule[]> {
    const rules = await this.list<Rule>(range, 'rule', 'show');
    if (!rules.some((rule) => isOurs(rule) && `${rule.dst}/${rule.dstlen}` === range)) {
      // Wider routes are suppressed, so that addresses which no node has are routed as they would be without the rule.
      const rule = iproute`pref ${POD_RULE_PRIORITY} to ${range} lookup main suppress_prefixlength ${prefixLength(range) - 1} protocol ${ROUTE_PROTOCOL}`;
      await runOrThrow(this.deps.command, 'ip', [familyFlag(range), 'rule', 'add', ...rule.split(' ')]);
    }
    return rules.filter((rule) => rule.priority <= POD_RULE_PRIORITY && !isOurs(rule) && rule.table !== 'local');
  }

  /** Asks the kernel where it would send a packet for one of this node's pods. */
  private async diversion(pods: IpNetwork, earlier: readonly Rule[]): Promise<string[]> {
    const { stdout } = await this.deps.command.run('ip', ['route', 'get', firstPodAddress(pods)]);
    if (stdout.includes(` dev ${this.settings.bridge} `)) return [];
    const priorities = [...new Set(earlier.map(({ priority }) => priority))].join(' or ');
    return [`the routing rule with priority ${priorities} diverts the traffic to this node's pods`];
  }

  private async routesIn(kind: 'pod' | 'Service', range: IpNetwork): Promise<string[]> {
    const { bridge, vxlanDevice } = this.settings;
    const isForeign = ({ dev = '', type = '', ...route }: HostRoute) =>
      !isOurs(route) &&
      ![bridge, vxlanDevice].includes(dev) &&
      !isTunnelDevice(dev) &&
      !['broadcast', 'anycast', 'throw'].includes(type) &&
      // The userspace proxy keeps cluster IPs there.
      !(kind === 'Service' && dev === 'lo');
    const routes = await this.list<HostRoute>(range, 'route', 'show', 'table', 'all', 'root', range);
    return routes.filter(isForeign).map((route) => `${describe(route)} is in the ${kind} range ${range}`);
  }

  private async list<T>(range: IpNetwork, ...args: string[]): Promise<T[]> {
    const text = await runOrThrow(this.deps.command, 'ip', ['-j', familyFlag(range), ...args]);
    return JSON.parse(text.trim() || '[]') as T[];
  }
}
