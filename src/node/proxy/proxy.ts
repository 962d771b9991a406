/**
 * The service proxy of one node: watches Services, EndpointSlices and this node's Pods, and keeps the proxier's rules
 * as they must be. Changes are gathered for a short window; everything is rewritten on an interval, since other
 * programs change rules too.
 */
import { join } from 'node:path';
import type { FaultReporter } from '../../api/problems/node-faults.js';
import type { Command } from '../../platform/host/command.js';
import type { Clock } from '../../base/clock.js';
import { isSubnet, parseAddress, parseNetwork, specialRangeOf, type IpAddress } from '../../base/ip-address.js';
import { sameJson } from '../../base/same-json.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import { ENDPOINTSLICES, PODS, SERVICES } from '../../api/resource.js';
import { blockedOn } from '../../api/skein/blocked-ports.js';
import type { ClusterIpv6 } from '../../api/skein/cluster-ipv6.js';
import { entryOf } from '../../api/skein/port-scope.js';
import { keyOf } from '../../api/object.js';
import type { Node, Pod, Service as KubeService } from '../../api/types/core-v1.js';
import type { EndpointSlice } from '../../api/types/discovery-v1.js';
import { zoneOf } from '../../api/topology.js';
import type { Client } from '../../client/client.js';
import { Controller } from '../../client/controller.js';
import { Informer } from '../../client/informer.js';
import { ProblemReporter, type Problem, type ProblemReporterDeps } from '../../client/problem-reporter.js';
import { SharedWork, type SharedWorkDeps } from '../../client/shared-work.js';
import { portName, type Reservations } from './claims.js';
import { DeadEndpoints, isAddressOf } from './dead-endpoints.js';
import { HealthServers } from './health-servers.js';
import { HostFirewall, type FirewallMode } from '../firewall/host-firewall.js';
import type { PublishedPort } from '../firewall/policy.js';
import { publishedPorts } from './published-ports.js';
import { IptablesProxier } from './iptables-proxier.js';
import { restricted, type Wish } from './listeners.js';
import type { LocalhostPorts } from './localhost-ports.js';
import type { HealthCheck, Owner, MappedAddress, ProxyState } from './model.js';
import { reachableSlices, type EndpointHosts } from './host-endpoints.js';
import { PortConflicts } from './port-conflicts.js';
import { ProgrammingLatency } from './programming-latency.js';
import type { Proxier } from './proxier.js';
import type { AgentHeartbeat } from './agent-heartbeat.js';
import { BY_SERVICE, serviceKeyOf, StateTracker, type TrackedState } from './tracker.js';
import { UserspaceProxier } from './userspace/proxier.js';

export interface ProxyDeps extends ProblemReporterDeps, SharedWorkDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics: Metrics;
  readonly command: Command;
  /** The cluster's IPv6, once it has one; without this it never does. */
  readonly ipv6?: { readonly current: ClusterIpv6 | undefined; onChange(listener: () => void): () => void };
  /** Where this machine is; without it the addresses of Services are taken as they are. */
  readonly place?: MappedAddress & { onChange(listener: () => void): () => void };
  /** Says at once when others removed rules; without it that is mended at the next interval. */
  readonly rules?: { onChange(listener: (change: 'rules-lost' | 'events-missed') => void): () => void } | undefined;
  readonly heartbeat?: Pick<AgentHeartbeat, 'isSupported'>;
  /** All nodes; started and stopped by the caller. Without them no port is reserved at their addresses. */
  readonly nodes?: Informer<Node>;
  readonly hosts?: EndpointHosts;
  /** TCP ports at which this node serves Ingresses and Gateways now. */
  readonly ingressPorts?: () => Promise<Iterable<number>>;
  /** TCP ports that Ingresses and Gateways may need on this node, served or not; undefined until they are known. */
  readonly ingressClaims?: IngressClaims | undefined;
}

export interface IngressClaims {
  readonly claimedPorts: readonly number[] | undefined;
  onClaimsChange(listener: () => void): () => void;
}

export interface ProxyOptions {
  /** `none` does nothing at all. */
  readonly mode: 'iptables' | 'userspace' | 'none';
  readonly nodeName: string;
  /** Without it, the machine's firewall is not looked at. The userspace proxy is subject to it anyway. */
  readonly hostFirewall?: FirewallMode;
  /** The range of all pods; `10.244.0.0/16` by default. Traffic to cluster IPs from elsewhere is masqueraded. */
  readonly clusterCidr?: string;
  /** The range of all cluster IPs; no external IP may be in it. */
  readonly serviceCidr?: string;
  /** TCP ports of the agent and of ssh, which no Service or host port may take on a node. */
  readonly machinePorts?: Iterable<number>;
  /** TCP ports that the agent opens on loopback when it needs them, which no Service may take there. */
  readonly loopbackPorts?: readonly number[];
  /** Where the proxy keeps what must outlast a restart; nowhere by default. */
  readonly stateDir?: string;
  /** The TCP port at which peers talk, which no Service may take at any external address. */
  readonly peerPort?: number;
  /** The same for the UDP port of WireGuard, which host ports may not take either. */
  readonly wireguardPort?: number;
  /** Port of `/healthz` and `/livez`; none by default. */
  readonly healthPort?: number;
  /** Where health checks are answered; all addresses by default. */
  readonly healthHost?: string;
  /** Masquerade all traffic to cluster IPs; false by default. */
  readonly masqueradeAll?: boolean;
  /** Bit of the packet mark that asks for masquerading; 0x4000 by default. */
  readonly masqueradeMark?: number;
  /** NodePorts and host ports answer on 127.0.0.1 too; true by default. */
  readonly localhostNodePorts?: boolean;
  /** Changes within this many milliseconds are written together; 10 by default. */
  readonly coalesceMs?: number;
  /** Everything is rewritten after this many milliseconds; 60,000 by default. */
  readonly resyncIntervalMs?: number;
  /** Userspace: most connections and UDP flows at once, over all Services; 4,096 by default. */
  readonly maxConnections?: number;
  /** Userspace: an idle UDP flow ends after this many milliseconds; 30,000 by default. */
  readonly udpIdleMs?: number;
}

const KEY = 'sync';
const RESYNC_INTERVAL_MS = 60_000;
const DEFAULT_CLUSTER_CIDR = '10.244.0.0/16';
const VXLAN_PORT = portName(8472, 'UDP');
const SCALE_DOWN_TAINT = 'ToBeDeletedByClusterAutoscaler';

export interface Proxy extends Service {
  /** Where Services' requests go; absent where none are served. */
  readonly slices?: Informer<EndpointSlice>;
  /** Removes every rule, address and listener. For decommissioning; call it after `stop`. */
  cleanup(): Promise<void>;
}

/** `start` resolves at once; rules are there soon after the informers have synced. */
export function createProxy(deps: ProxyDeps, options: ProxyOptions): Proxy {
  if (options.mode === 'none') {
    const nothing = () => Promise.resolve();
    return { name: 'proxy', start: nothing, stop: nothing, cleanup: nothing };
  }
  return new NodeProxy(deps, options, createProxier(deps, options));
}

const iptablesOptions = (options: ProxyOptions) => ({
  masqueradeMark: options.masqueradeMark ?? 0x4000,
  masqueradeAll: options.masqueradeAll ?? false,
  localhostNodePorts: options.localhostNodePorts ?? true,
});

function createProxier(deps: ProxyDeps, options: ProxyOptions): Proxier {
  if (options.mode === 'userspace') {
    return new UserspaceProxier(deps, {
      maxConnections: options.maxConnections ?? 4096,
      udpIdleMs: options.udpIdleMs ?? 30_000,
    });
  }
  return new IptablesProxier(deps, {
    ...iptablesOptions(options),
    clusterCidr: options.clusterCidr ?? DEFAULT_CLUSTER_CIDR,
  });
}

class NodeProxy implements Proxy {
  readonly name = 'proxy';
  private readonly services: Informer<KubeService>;
  readonly slices: Informer<EndpointSlice>;
  private readonly pods: Informer<Pod>;
  private readonly tracker: StateTracker;
  private readonly tracker6: StateTracker;
  private readonly controller: Controller;
  private fullDueMs = 0;
  private rulesLost = false;
  private eventsMissed = false;
  /** The IPv6 proxier, once the cluster has IPv6. */
  private ipv6: Proxier | undefined;
  private ipv6Problem: string | undefined;
  private ignoreEvents: () => void = () => undefined;
  private readonly seconds;
  private readonly lastSync;
  private readonly latency: ProgrammingLatency;
  private readonly health: HealthServers;
  private healthProblem: string | undefined;
  /** Loaded when a Service first asks for it. */
  private localhost: LocalhostPorts | undefined;
  private readonly problems: ProblemReporter;
  private readonly work: SharedWork;
  private readonly dead: DeadEndpoints | undefined;
  private readonly firewall: HostFirewall | undefined;
  private readonly conflicts: PortConflicts | undefined;

  constructor(
    private readonly deps: ProxyDeps,
    private readonly options: ProxyOptions,
    private readonly proxier: Proxier,
  ) {
    const { metrics } = deps;
    this.seconds = metrics.histogram(
      'kubeproxy_sync_proxy_rules_duration_seconds',
      'Time to bring the rules up to date',
      {
        buckets: [
          0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192, 16.384,
        ],
      },
    );
    this.lastSync = metrics.gauge(
      'kubeproxy_sync_proxy_rules_last_timestamp_seconds',
      'When the rules were last brought up to date',
    );
    this.latency = new ProgrammingLatency(deps.clock, metrics);
    this.problems = new ProblemReporter(deps);
    this.work = new SharedWork(deps, 'proxy');
    this.dead = options.mode === 'iptables' ? new DeadEndpoints(deps, () => deps.nodes?.list() ?? []) : undefined;
    const { hostFirewall, mode } = options;
    const onChange = () => this.controller.queue.add(KEY);
    this.firewall = hostFirewall && new HostFirewall(deps, mode === 'iptables' && hostFirewall === 'enforce', onChange);
    this.health = new HealthServers(
      { clock: deps.clock, isNodeEligible: () => isEligible(deps.nodes?.get('', options.nodeName)) },
      {
        port: options.healthPort ?? 0,
        host: options.healthHost,
        timeoutMs: 2 * (options.resyncIntervalMs ?? RESYNC_INTERVAL_MS),
      },
    );
    this.services = new Informer(deps, SERVICES);
    this.slices = new Informer(deps, ENDPOINTSLICES, {
      indexes: {
        [BY_SERVICE]: (slice) => {
          const key = serviceKeyOf(slice);
          return key === undefined ? [] : [key];
        },
      },
    });
    this.pods = new Informer(deps, PODS, { fieldSelector: `spec.nodeName=${options.nodeName}` });
    const zone = () => zoneOf(deps.nodes?.get('', options.nodeName));
    const sources = {
      services: this.services,
      slices: reachableSlices(this.slices, deps.hosts),
      pods: this.pods,
      zone,
      isOwn: (ip: IpAddress) => isAddressOf(deps.nodes?.get('', options.nodeName))(ip),
      entry: deps.nodes && (() => entryOf(this.self ?? { metadata: {} })),
    };
    this.tracker = new StateTracker(sources, options.nodeName, 'IPv4', deps.place);
    this.tracker6 = new StateTracker(sources, options.nodeName, 'IPv6');
    const conflictSources = {
      services: this.services,
      pods: this.pods,
      nodeName: options.nodeName,
      isOnLocalhost: (port: string) => this.localhost?.isOpen(port) === true,
      onChange,
    };
    this.conflicts = mode === 'iptables' ? new PortConflicts(deps, conflictSources) : undefined;
    this.controller = new Controller(deps, {
      name: 'proxy',
      fault: 'ServiceProxyFailing',
      waitFor: [this.services, this.slices, this.pods, ...(deps.nodes ? [deps.nodes] : [])],
      reconcile: () => this.sync(),
    });
  }

  private get self(): Node | undefined {
    return this.deps.nodes?.get('', this.options.nodeName);
  }

  async start(): Promise<void> {
    const { coalesceMs = 10 } = this.options;
    const wake = () => this.controller.queue.addAfter(KEY, coalesceMs);
    const mark = (key: string) => {
      this.tracker.mark(key);
      this.tracker6.mark(key);
    };
    const service = (object: KubeService) => {
      mark(keyOf(object));
      wake();
    };
    this.services.addHandler({ onUpsert: service, onDelete: service });
    const slice = (object: EndpointSlice, previous?: EndpointSlice) => {
      this.latency.changed(object, previous);
      for (const one of previous ? [object, previous] : [object]) {
        const key = serviceKeyOf(one);
        if (key !== undefined) mark(key);
      }
      wake();
    };
    this.slices.addHandler({
      onUpsert: slice,
      // The time on a deleted slice is that of an earlier change.
      onDelete: (object) => slice(object, object),
    });
    const hasHostPort = (pod: Pod) =>
      pod.spec?.containers?.some((container) => container.ports?.some(({ hostPort }) => hostPort)) ||
      pod.spec?.initContainers?.some((container) => container.ports?.some(({ hostPort }) => hostPort));
    const pod = (object: Pod) => (hasHostPort(object) ? wake() : undefined);
    this.pods.addHandler({ onUpsert: pod, onDelete: pod });
    this.deps.nodes?.addHandler({
      onUpsert: (node, before) => {
        if (node.metadata.name !== this.options.nodeName || sameJson(placeOf(node), placeOf(before))) return;
        for (const one of this.services.list()) service(one);
        wake();
      },
    });
    this.deps.nodes?.addHandler({
      onUpsert: (node, before) => (sameJson(claimsOf(node), before && claimsOf(before)) ? undefined : wake()),
      onDelete: wake,
    });
    // A large sync overruns the monitor of rules, so missed events alone must not cause the next one.
    const rewrite = (change: 'rules-lost' | 'events-missed') => {
      if (change === 'events-missed') this.eventsMissed = true;
      else this.rulesLost = true;
      wake();
    };
    const moved = () => {
      this.tracker.markAll();
      wake();
    };
    const { ipv6, rules, place, hosts, ingressClaims } = this.deps;
    const ignore = [ipv6?.onChange(wake), rules?.onChange(rewrite), place?.onChange(moved), hosts?.onChange(moved)];
    ignore.push(ingressClaims?.onClaimsChange(wake));
    this.ignoreEvents = () => ignore.forEach((stop) => stop?.());
    wake();
    for (const informer of [this.services, this.slices, this.pods]) await informer.start();
    await this.controller.start();
  }

  async stop(): Promise<void> {
    this.ignoreEvents();
    await this.controller.stop();
    this.dead?.stop();
    this.conflicts?.stop();
    await this.firewall?.stop();
    await Promise.all([this.services, this.slices, this.pods].map((informer) => informer.stop()));
    await this.health.stop();
    await this.localhost?.stop();
    await this.proxier.stop();
  }

  async cleanup(): Promise<void> {
    await this.proxier.cleanup();
    await this.ipv6?.cleanup();
    await this.firewall?.cleanup();
  }

  private async sync() {
    const { clock } = this.deps;
    const { resyncIntervalMs = RESYNC_INTERVAL_MS, clusterCidr = DEFAULT_CLUSTER_CIDR } = this.options;
    const began = clock.monotonicMs();
    const due = this.fullDueMs;
    const { rulesLost, eventsMissed } = this;
    [this.rulesLost, this.eventsMissed] = [false, false];
    // A failure makes the next sync a full one.
    this.fullDueMs = 0;
    const full = began >= due || rulesLost || (eventsMissed && !(await this.isIntact()));
    const observe = this.latency.begin();
    this.health.syncBegan();
    const reserved = await this.reservations();
    const wanted = await this.work.run(this.tracker.steps(reserved, this.work.isQuarantined));
    const prefix = this.options.mode === 'iptables' ? this.deps.ipv6?.current?.prefix : undefined;
    const wanted6 =
      prefix === undefined ? undefined : await this.work.run(this.tracker6.steps(reserved, this.work.isQuarantined));
    const conflicts = await this.conflicts?.find(wanted6 ? [wanted, wanted6] : [wanted], reserved);
    const [state, state6] = [conflicts?.spare(wanted) ?? wanted, wanted6 && (conflicts?.spare(wanted6) ?? wanted6)];
    const published = this.publishedIn(state6 ? [state, state6] : [state]);
    const podRanges = [clusterCidr, prefix].flatMap((one) => parseNetwork(one) ?? []);
    await this.firewall?.prepare(published, podRanges, full);
    await this.work.charging(state.suspect, () => this.proxier.sync(this.forProxier(state, clusterCidr), full));
    observe();
    if (prefix !== undefined && state6) await this.syncIpv6(prefix, state6, full);
    this.firewall?.settle(published, parseAddress(this.deps.place?.own));
    this.dead?.update([...state.services, ...(state6?.services ?? [])]);
    this.health.syncSucceeded();
    const rejected = [...(this.proxier.rejected ?? []), ...(this.ipv6?.rejected ?? [])];
    const checks = [...(state6?.healthChecks ?? []), ...state.healthChecks];
    // This comes first, since it releases the ports that health checks need.
    const notOnLocalhost = await this.serveLocalhost(wanted, checks, reserved);
    const unserved = await this.serveHealthChecks(checks);
    this.problems.report([
      ...(conflicts?.problems ?? []),
      ...rejected.flatMap(([owner, why]) =>
        this.problemOf(owner, 'RulesRejected', `this node cannot apply its rules: ${why}`),
      ),
      ...state.problems,
      ...(state6?.problems ?? []),
      ...unserved,
      ...notOnLocalhost,
    ]);
    const now = clock.monotonicMs();
    this.seconds.observe((now - began) / 1000);
    this.lastSync.set(clock.nowMs() / 1000);
    // With very many Services a full sync takes seconds: it may cost a fiftieth of the time, no more.
    this.fullDueMs = full ? now + Math.max(resyncIntervalMs, 50 * (now - began)) : due;
    const nextMs = Math.min(this.fullDueMs - now, this.localhost?.retryInMs ?? Infinity);
    return { requeueAfterMs: this.work.nextPassInMs(Math.max(1, nextMs)) };
  }

  private forProxier(wanted: ProxyState, clusterCidr: string): ProxyState {
    const isLoopback = ({ address }: Wish) => address !== undefined && specialRangeOf(address) === 'loopback';
    const state = this.firewall?.isUnprotected ? restricted(wanted, isLoopback) : wanted;
    const [{ podCIDR, podCIDRs = [] }, whole] = [this.self?.spec ?? {}, parseNetwork(clusterCidr)];
    const ranges = [podCIDR, ...podCIDRs].flatMap((text) => parseNetwork(text) ?? []);
    return { ...state, podRange: ranges.find((range) => whole && isSubnet(range, whole)) };
  }

  private publishedIn(states: readonly TrackedState[]): PublishedPort[] {
    const loadBalancers = new Set(
      this.services
        .list()
        .filter(({ spec }) => spec?.type === 'LoadBalancer')
        .map(keyOf),
    );
    return states.flatMap((state) => publishedPorts(state, loadBalancers));
  }

  private async isIntact(): Promise<boolean> {
    const proxiers = [this.proxier, ...(this.ipv6 && this.ipv6Problem === undefined ? [this.ipv6] : [])];
    for (const proxier of proxiers) if ((await proxier.isIntact?.()) === false) return false;
    return true;
  }

  private async reservations(): Promise<Reservations> {
    const { clusterCidr = DEFAULT_CLUSTER_CIDR, serviceCidr, machinePorts = [], peerPort } = this.options;
    const { wireguardPort } = this.options;
    const wireguard = wireguardPort === undefined ? [] : [portName(wireguardPort, 'UDP')];
    const { nodes, place, ipv6, ingressPorts } = this.deps;
    const tcp = (ports: Iterable<number>) => [...ports].map((port) => portName(port, 'TCP'));
    const ofNodes = (nodes?.list() ?? [])
      .flatMap(({ status }) => status?.addresses ?? [])
      .map(({ address }) => address);
    return {
      networks: [clusterCidr, serviceCidr, ipv6?.current?.prefix].flatMap((text) => parseNetwork(text) ?? []),
      nodeAddresses: new Set([...ofNodes, place?.current, place?.own].flatMap((text) => parseAddress(text) ?? [])),
      machinePorts: new Set([...tcp(machinePorts), VXLAN_PORT, ...wireguard]),
      ingressPorts: new Set(tcp((await ingressPorts?.()) ?? [])),
      peerPorts: new Set([...tcp(peerPort === undefined ? [] : [peerPort]), ...wireguard]),
    };
  }

  private async serveHealthChecks(checks: readonly HealthCheck[]): Promise<Problem[]> {
    const failures = await this.health.serve(checks);
    const own = failures.get(this.options.healthPort ?? 0);
    if (own !== undefined && own !== this.healthProblem)
      this.deps.log.warn('cannot listen on the health port of the proxy', { error: own });
    this.healthProblem = own;
    return checks.flatMap(({ service, port }) => {
      const why = failures.get(port);
      return why === undefined
        ? []
        : this.problemOf(
            `Service ${service}`,
            'FailedToStartServiceHealthcheck',
            `cannot listen on port ${port}: ${why}`,
          );
    });
  }

  private async serveLocalhost(
    { services }: TrackedState,
    checks: readonly HealthCheck[],
    reserved: Reservations,
  ): Promise<Problem[]> {
    const ports = services.filter(({ isOnLocalhost }) => isOnLocalhost);
    if (ports.length === 0 && !this.localhost) return [];
    const { clock, log, ingressClaims } = this.deps;
    const { loopbackPorts = [], stateDir } = this.options;
    const ofIngresses = ingressClaims ? ingressClaims.claimedPorts : [];
    if (!ofIngresses) return [];
    this.localhost ??= new (await import('./localhost-ports.js')).LocalhostPorts({
      clock,
      log,
      services: this.services,
      pods: this.pods,
      file: stateDir && join(stateDir, 'localhost-refusals.json'),
    });
    const own = [
      ...[...loopbackPorts, ...ofIngresses, ...checks.map(({ port }) => port)].map((port) => portName(port, 'TCP')),
      ...services.flatMap(({ nodePort, protocol }) => (nodePort > 0 ? portName(nodePort, protocol) : [])),
    ];
    const unserved = await this.localhost.serve(
      ports,
      new Set([...own, ...reserved.machinePorts, ...reserved.ingressPorts]),
    );
    return unserved.flatMap(({ service, message }) => this.problemOf(`Service ${service}`, 'NotOnLocalhost', message));
  }

  private problemOf(owner: Owner, reason: string, message: string): Problem[] {
    const [kind, namespace = '', name = ''] = owner.split(/[ /]/);
    const object = (kind === 'Pod' ? this.pods : this.services).get(namespace, name);
    return object ? [{ object, reason, message }] : [];
  }

  /** Whatever is wrong with it, IPv4 is served. */
  private async syncIpv6(prefix: string, state: TrackedState, full: boolean): Promise<void> {
    const proxier = (this.ipv6 ??= new IptablesProxier(this.deps, {
      ...iptablesOptions(this.options),
      clusterCidr: prefix,
      ipv6: true,
    }));
    let problem: string | undefined;
    try {
      await this.work.charging(state.suspect, () =>
        proxier.sync(this.forProxier(state, prefix), full || this.ipv6Problem !== undefined),
      );
    } catch (error) {
      problem = errorText(error);
    }
    if (problem !== undefined && problem !== this.ipv6Problem) {
      this.deps.log.warn('cannot write the IPv6 rules of Services', { reason: problem });
    }
    this.ipv6Problem = problem;
    this.deps.faults?.set('ServiceIPv6Unavailable', problem);
  }
}

/** What the rules of Services take from this node's Node. */
const placeOf = (node: Node | undefined) =>
  node && [zoneOf(node), entryOf(node), node.spec?.podCIDR, node.spec?.podCIDRs, node.status?.addresses];

/** What the rules take from any Node. */
const claimsOf = (node: Node) => [node.status?.addresses, blockedOn(node, 'PublishedPortInUse').message];

const isEligible = (node: Node | undefined): boolean =>
  node?.metadata.deletionTimestamp === undefined && !node?.spec?.taints?.some(({ key }) => key === SCALE_DOWN_TAINT);
