/** One pass over the kernel: observe, choose paths, plan, execute. Passes must not overlap. */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import type { Iproute } from '../../platform/host/network-languages.js';
import { Firewall } from './firewall.js';
import { HostRouting } from './host-routing.js';
import { Kernel } from './kernel.js';
import { IPV6_MIN_MTU, type NetworkSettings, type Observed, type Peer, type Self } from './model.js';
import { mtusOf } from './mtu.js';
import { OtherBackend } from './other-backend.js';
import type { PathManager } from './paths/manager.js';
import type { Ipv6Plan } from './plan-ipv6.js';
import { planNetwork, uplinkOf, type NetworkPlan } from './plan.js';
import { ipv6SendersOf, sendersOf } from './senders.js';

export interface ReconcilerDeps {
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly command: Command;
  readonly servedPorts?: () => Promise<Iterable<number>>;
}

export interface Pass {
  readonly self: Self & { readonly own: string };
  /** Undefined while the nodes are not known. */
  readonly peers: readonly Peer[] | undefined;
  readonly paths: PathManager | undefined;
  /** Only a path has changed. Traffic is waiting, so firewalls are not read unless their rules depend on it. */
  readonly isUrgent: boolean;
}

export interface Outcome {
  readonly changed: boolean;
  readonly podMtu: number;
  readonly hasIpv6: boolean;
  /** Nodes that got no route, with the reason. */
  readonly unrouted: ReadonlyMap<string, string>;
}

const changesRules = (plan: NetworkPlan) => plan.iptables !== '' || (plan.ipv6?.iptables ?? '') !== '';

export class Reconciler {
  private readonly kernel: Kernel;
  private readonly otherBackend: OtherBackend;
  private readonly firewall: Firewall;
  private readonly hostRouting: HostRouting;
  /** An observation whose iptables rules needed no change. */
  private settled: Observed | undefined;
  private isClampingPods = false;
  private readonly warnings = new Map<string, string | undefined>();

  constructor(
    private readonly deps: ReconcilerDeps,
    private readonly settings: NetworkSettings,
    private readonly ports: { readonly tcp: readonly number[]; readonly wireguard: number },
  ) {
    this.kernel = new Kernel(deps.command, settings);
    this.otherBackend = new OtherBackend(deps.command, settings);
    this.hostRouting = new HostRouting(deps, settings);
    this.firewall = new Firewall(deps.command, {
      ...settings,
      tcpPorts: ports.tcp,
      vxlanPort: settings.mode === 'wireguard' ? undefined : settings.vxlanPort,
    });
  }

  async run({ self, peers, paths, isUrgent }: Pass): Promise<Outcome> {
    const { kernel, settings } = this;
    const withIpv6 = self.ipv6 !== undefined;
    let known = isUrgent ? this.settled : undefined;
    this.settled = undefined;
    let observed = await kernel.observe(withIpv6, known);
    const routing = peers && (await paths?.prepare(self, peers, observed, !isUrgent));
    const planFor = (found: Observed) =>
      planNetwork(settings, { ...self, devices: routing?.devices }, routing?.peers ?? peers, found);
    if (routing?.hasChangedLinks) observed = await kernel.observe(withIpv6, observed);
    let plan = planFor(observed);
    if (known && changesRules(plan)) {
      known = undefined;
      observed = await kernel.observe(withIpv6);
      plan = planFor(observed);
    }
    // Until the nodes are known, the rules of an earlier run admit the neighbours.
    if (!known && (peers || settings.mode === 'wireguard'))
      await kernel.admitOnly('iptables', sendersOf(settings, self, peers ?? [], observed.links));
    const refused = await kernel.execute(plan);
    const uplink = uplinkOf(observed.links, self.own);
    const podMtu = mtusOf(settings, uplink, withIpv6).pod;

    const hasIpv6 = await this.applyIpv6(self, plan.ipv6, podMtu, !known);
    if (!known) await this.otherBackend.admit('iptables', settings.clusterCidr, self.podCIDR);
    const retry = routing !== undefined && (await paths?.activate(self, routing)) === true;
    const clampsPods = routing?.peers.some(({ route }) => (route?.mtu ?? podMtu) < podMtu) ?? false;
    // The agent's own ports need it before there is any peer: the first join may come over such a link.
    const needsClamp = clampsPods || (settings.agentPorts ?? []).length > 0;
    if (known ? clampsPods && !this.isClampingPods : needsClamp) await this.clampMss(self, hasIpv6, clampsPods);
    if (!known) {
      await this.hostRouting.verify(self, hasIpv6);
      const advice = await this.firewall.admit(observed.iptables, {
        uplink: uplink?.name,
        prefix: self.ipv6?.prefix,
        served: await this.deps.servedPorts?.(),
        wireguardPort: routing?.devices.wireguard === undefined ? undefined : this.ports.wireguard,
      });
      this.deps.faults?.set('FirewallBlocking', advice);
      if (this.isNew('firewall', advice)) this.deps.log.warn(advice);
    }
    if (!changesRules(plan)) this.settled = observed;
    const isStuck = (line: Iproute) => refused.has(plan.owners.get(line) ?? '');
    const steps = [plan.sysctls, plan.ipv6?.ip ?? [], plan.ipv6?.sysctls ?? []].flat();
    return {
      changed: retry || ![...plan.ip, ...plan.fdb].every(isStuck) || steps.length > 0 || changesRules(plan),
      podMtu,
      hasIpv6,
      unrouted: new Map([...plan.unreachable.map(({ peer, reason }) => [peer, reason] as const), ...refused]),
    };
  }

  /** Removes everything made in the kernel. */
  async remove(): Promise<void> {
    await this.firewall.withdraw();
    await this.kernel.remove();
    for (const program of ['iptables', 'ip6tables'] as const) await this.otherBackend.remove(program);
  }

  /** Whatever is wrong with it, pods have IPv4. True when they have IPv6 too. */
  private async applyIpv6(
    { ipv6 }: Self,
    plan: Ipv6Plan | undefined,
    podMtu: number,
    verify: boolean,
  ): Promise<boolean> {
    let problem: string | undefined;
    if (ipv6 && !plan) {
      problem =
        podMtu < IPV6_MIN_MTU
          ? `IPv6 needs an MTU of at least ${IPV6_MIN_MTU}, and that of pods is ${podMtu}: see the setting mtu`
          : 'the kernel of this machine has none';
    }
    try {
      if (plan && ipv6 && verify) await this.kernel.admitOnly('ip6tables', ipv6SendersOf(this.settings, ipv6));
      if (plan) await this.kernel.executeIpv6(plan);
      if (plan && ipv6 && verify) await this.otherBackend.admit('ip6tables', ipv6.prefix, ipv6.podCIDR);
    } catch (error) {
      problem = errorText(error);
    }
    this.deps.faults?.set('PodIPv6Unavailable', problem);
    if (this.isNew('ipv6', problem)) this.deps.log.warn('pods of this node get no IPv6 addresses', { reason: problem });
    return plan !== undefined && problem === undefined;
  }

  /** Without it, TCP still learns the MTU from this node's ICMP. */
  private async clampMss({ podCIDR, ipv6 }: Self, hasIpv6: boolean, clampsPods: boolean): Promise<void> {
    let problem: string | undefined;
    try {
      await this.kernel.clampMss('iptables', this.settings.clusterCidr, podCIDR, clampsPods);
      if (ipv6 && hasIpv6 && clampsPods) await this.kernel.clampMss('ip6tables', ipv6.prefix, ipv6.podCIDR, true);
    } catch (error) {
      problem = errorText(error);
    }
    this.isClampingPods = clampsPods;
    if (this.isNew('mss', problem)) this.deps.log.warn('the TCP segment size is not clamped', { reason: problem });
  }

  private isNew(topic: string, warning: string | undefined): warning is string {
    const isNew = warning !== undefined && warning !== this.warnings.get(topic);
    this.warnings.set(topic, warning);
    return isNew;
  }
}
