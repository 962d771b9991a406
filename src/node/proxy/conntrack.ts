/**
 * Forgets UDP flows that the kernel would go on sending to endpoints that are gone, or to nowhere: TCP ends by itself,
 * UDP has no end. Also forgets flows that began before their rules. Needs the `conntrack` program; without it such
 * flows last until they time out, which is logged once.
 */
import type { FaultReporter } from '../../api/problems/node-faults.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import type { IpAddress } from '../../base/ip-address.js';
import { errorText, type Logger } from '../../base/log.js';
import { Ledger, type Budget } from '../../api/skein/namespace-budget.js';
import { earlyFlows, protocolsWithNewAddresses, type TrackedProtocol } from './early-flows.js';
import { serviceKeyOfPort, type EndpointState, type HostPortState, type ServicePortState } from './model.js';

/** What flows may lead to. */
export interface FlowTargets {
  readonly ports: ReadonlyMap<string, ServicePortState>;
  readonly hostPorts: readonly HostPortState[];
}

type Argument = `--${string}` | IpAddress | number;

/** TCP entries are deleted only while they wait for their first answer. */
const SELECTORS = { TCP: ['-p', 'tcp', '--state', 'SYN_SENT'], UDP: ['-p', 'udp'] } as const;

/** Endpoints are selected by `--reply-src`: conntrack 1.4.7 ignores an IPv6 address after `--dst-nat`. */
const forget = (protocol: TrackedProtocol, ...args: Argument[]): string[] => [
  '-D',
  ...SELECTORS[protocol],
  ...args.map(String),
];

/**
 * The limit per Service or pod and sync: each call starts a process, and the next change of any Service waits for them.
 * Further flows time out.
 */
const MAX_CALLS = 256;
const CALL_BUDGET: Budget = { name: 'deletions of flows', limit: 1_024 };

/** Collects calls. The returned function is false once the owner, or its namespace, has used up its share. */
function collector(
  calls: string[][],
  protocol: TrackedProtocol = 'UDP',
): (owner: string, ...args: Argument[]) => boolean {
  const counts = new Map<string, number>();
  const ledger = new Ledger(CALL_BUDGET);
  return (owner, ...args) => {
    const count = (counts.get(owner) ?? 0) + 1;
    counts.set(owner, count);
    const fits = count <= MAX_CALLS && ledger.charge(owner.slice(0, owner.indexOf('/')), 1);
    if (fits) calls.push(forget(protocol, ...args));
    return fits;
  };
}

/** Arguments of the `conntrack -D` calls for a change. Pure. */
export function staleFlows(before: FlowTargets | undefined, after: FlowTargets): string[][] {
  // Earlier changes are unknown, so all translated flows start over under the current rules.
  if (!before) return [forget('UDP', '--dst-nat'), ...staleHostPorts([], after.hostPorts)];
  return [...staleServices(before.ports, after.ports), ...staleHostPorts(before.hostPorts, after.hostPorts)];
}

function staleHostPorts(before: readonly HostPortState[], after: readonly HostPortState[]): string[][] {
  const targets = (list: readonly HostPortState[]) =>
    new Map(
      list
        .filter(({ protocol }) => protocol === 'UDP')
        .map((port) => [`${port.hostIp}:${port.hostPort} ${port.podIp}:${port.containerPort}`, port]),
    );
  const [old, now] = [targets(before), targets(after)];
  const gone = [...old].filter(([key]) => !now.has(key)).map(([, port]) => port);
  const come = [...now].filter(([key]) => !old.has(key)).map(([, port]) => port);
  const calls: string[][] = [];
  const add = collector(calls);
  for (const { pod, hostPort, podIp } of gone) add(pod, '--orig-port-dst', hostPort, '--reply-src', podIp);
  // Flows from before the pod existed are not translated.
  for (const { pod, hostPort } of come) add(pod, '--orig-port-dst', hostPort);
  return calls;
}

/** The endpoints behind a port's cluster IP. */
const insideOf = (port: ServicePortState | undefined) =>
  port?.internalLocal ? [...port.local, ...(port.fallbacks ?? [])] : (port?.cluster ?? []);

/** The endpoints behind its other addresses. Under the policy Local, pods still reach all of them there. */
const outsideOf = (port: ServicePortState | undefined) =>
  port?.externalLocal ? [...port.cluster, ...port.local] : (port?.cluster ?? []);

const outsideSelectorsOf = ({ externalIps, loadBalancerIps, nodePort }: ServicePortState): Argument[][] => [
  ...[...externalIps, ...loadBalancerIps].map((address): Argument[] => ['--orig-dst', address]),
  ...(nodePort > 0 ? [['--orig-port-dst', nodePort] satisfies Argument[]] : []),
];

/** The addresses of the endpoints that are no longer in use. */
function departed(before: readonly EndpointState[], after: readonly EndpointState[]): Set<IpAddress> {
  const usable = new Set(after.map(({ ip, port }) => `${ip}:${port}`));
  return new Set(before.filter(({ ip, port }) => !usable.has(`${ip}:${port}`)).map(({ ip }) => ip));
}

function staleServices(
  before: ReadonlyMap<string, ServicePortState>,
  after: ReadonlyMap<string, ServicePortState>,
): string[][] {
  const calls: string[][] = [];
  const add = collector(calls);
  for (const [key, old] of before) {
    const now = after.get(key);
    if (old.protocol !== 'UDP' || old === now) continue;
    const [inside, outside] = [departed(insideOf(old), insideOf(now)), departed(outsideOf(old), outsideOf(now))];
    for (const ip of new Set([...inside, ...outside])) {
      const selectors = outside.has(ip) ? outsideSelectorsOf(old) : [];
      if (inside.has(ip)) selectors.unshift(['--orig-dst', old.clusterIp]);
      if (!selectors.every((selector) => add(serviceKeyOfPort(old), ...selector, '--reply-src', ip))) break;
    }
  }
  for (const [key, now] of after) {
    const old = before.get(key);
    if (now.protocol !== 'UDP' || old === now) continue;
    // Flows from before there was an endpoint are not translated.
    const owner = serviceKeyOfPort(now);
    if (insideOf(old).length === 0 && insideOf(now).length > 0) add(owner, '--orig-dst', now.clusterIp);
    const isFirstHere = old?.externalLocal === true && old.local.length === 0 && now.local.length > 0;
    if (isFirstHere || (outsideOf(old).length === 0 && outsideOf(now).length > 0))
      for (const selector of outsideSelectorsOf(now)) add(owner, ...selector);
  }
  return calls;
}

/** Arguments of the `conntrack -D` calls for the flows in a listing that began before their rules. Pure. */
export function untranslatedFlows(listing: string, protocol: TrackedProtocol, { ports }: FlowTargets): string[][] {
  const calls: string[][] = [];
  const add = collector(calls, protocol);
  for (const { service, address, port } of earlyFlows(listing, protocol, ports)) {
    const original: Argument[] = ['--orig-dst', address, '--orig-port-dst', port];
    add(serviceKeyOfPort(service), ...original, '--reply-src', address, '--reply-port-src', port);
  }
  return calls;
}

/**
 * The timeouts in seconds. A connection that is half closed for longer than `close_wait` would lose its translation.
 */
const TIMEOUTS = [
  { key: 'net/netfilter/nf_conntrack_tcp_timeout_established', kernel: 432_000, wanted: 86_400 },
  { key: 'net/netfilter/nf_conntrack_tcp_timeout_close_wait', kernel: 60, wanted: 3_600 },
] as const;

/**
 * Sets kube-proxy's timeouts where the kernel's defaults are in force; an administrator's values stay. Never rejects.
 */
export async function setConntrackTimeouts(command: Command, log: Logger): Promise<void> {
  try {
    for (const { key, kernel, wanted } of TIMEOUTS) {
      if (Number(await runOrThrow(command, 'sysctl', ['-n', key])) !== kernel) continue;
      await runOrThrow(command, 'sysctl', ['-qw', `${key}=${wanted}`]);
    }
  } catch (error) {
    log.warn('the conntrack timeouts could not be set', { error: errorText(error) });
  }
}

/** kube-proxy's minimum. The kernel's default is about 8,000 with 1 GiB of memory, and 65,536 up to 4 GiB. */
const MIN_ENTRIES = 131_072;
/** The default limit is one of these multiples of the hash table's size, depending on the kernel. */
const DEFAULT_ENTRIES_PER_BUCKET = [1, 4, 8];

/** Raises a default limit of tracked connections, past which the kernel drops packets. Never rejects. */
export async function raiseConntrackLimit(command: Command, log: Logger): Promise<void> {
  const [maxKey, bucketsKey] = ['net/netfilter/nf_conntrack_max', 'net/netfilter/nf_conntrack_buckets'];
  try {
    const [max = 0, buckets = 0] = (await runOrThrow(command, 'sysctl', ['-n', maxKey, bucketsKey]))
      .split('\n')
      .map(Number);
    if (max >= MIN_ENTRIES || !DEFAULT_ENTRIES_PER_BUCKET.includes(max / buckets)) return;
    const wanted = [`${maxKey}=${MIN_ENTRIES}`, `${bucketsKey}=${Math.max(buckets, MIN_ENTRIES / 4)}`];
    await runOrThrow(command, 'sysctl', ['-qw', ...wanted]);
  } catch (error) {
    // Only the first network namespace may, so an agent in a container cannot.
    log.info('the conntrack limit could not be raised', { error: errorText(error) });
  }
}

export class ConntrackCleaner {
  private available = true;

  constructor(
    private readonly command: Command,
    private readonly log: Logger,
    private readonly family: 'ipv4' | 'ipv6' = 'ipv4',
    private readonly faults?: FaultReporter,
  ) {}

  /**
   * @param before is undefined when it is not known.
   * @param wereRulesMissing whether the rules of `before` were out of force for a while.
   */
  async clean(before: FlowTargets | undefined, after: FlowTargets, wereRulesMissing: boolean): Promise<void> {
    if (!this.available) return;
    try {
      for (const args of staleFlows(before, after)) await this.run(args);
      const served = before && !wereRulesMissing ? before.ports : new Map<string, ServicePortState>();
      // One listing costs less than a deletion for each Service, and mostly shows that none is needed.
      for (const protocol of protocolsWithNewAddresses(served, after.ports)) {
        const listing = await this.run(['-L', ...SELECTORS[protocol]]);
        for (const args of untranslatedFlows(listing, protocol, after)) await this.run(args);
      }
    } catch (error) {
      this.available = false;
      this.faults?.set('ConntrackUnavailable', errorText(error));
      this.log.warn('UDP flows to removed endpoints last until they time out: `conntrack` cannot be run', {
        error: errorText(error),
      });
    }
  }

  private async run(args: readonly string[]): Promise<string> {
    const family = this.family === 'ipv6' ? ['-f', 'ipv6'] : [];
    const { code, stdout, stderr } = await this.command.run('conntrack', [...family, ...args]);
    // Code 1 with "0 flow entries" only means that there was nothing to delete.
    if (code === 127 || /failed to execute/.test(stderr)) throw new Error(stderr.trim());
    return stdout;
  }
}
