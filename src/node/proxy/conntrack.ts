/**
 * Forgets UDP flows that the kernel would go on sending to endpoints that are gone, or to nowhere: TCP ends by itself,
 * UDP has no end. Needs the `conntrack` program; without it such flows last until they time out, which is logged once.
 */
import type { Command } from '../../host/command.js';
import { errorText, type Logger } from '../../base/log.js';
import type { HostPortState, ServicePortState } from './model.js';

/** What flows may lead to. */
export interface FlowTargets {
  readonly ports: ReadonlyMap<string, ServicePortState>;
  readonly hostPorts: readonly HostPortState[];
}

const forget = (...args: string[]): string[] => ['-D', '-p', 'udp', ...args];

/** Arguments of the `conntrack -D` calls for a change. Pure. */
export function staleFlows(before: FlowTargets | undefined, after: FlowTargets): string[][] {
  // What changed while nobody looked is not known: all translated flows begin anew, by the rules of now.
  if (!before) return [forget('--dst-nat'), ...staleHostPorts([], after.hostPorts)];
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
  return [
    ...gone.map(({ hostPort, podIp }) => forget('--orig-port-dst', String(hostPort), '--dst-nat', podIp)),
    // Those from before there was a pod are not translated.
    ...come.map(({ hostPort }) => forget('--orig-port-dst', String(hostPort))),
  ];
}

function staleServices(
  before: ReadonlyMap<string, ServicePortState>,
  after: ReadonlyMap<string, ServicePortState>,
): string[][] {
  const calls: string[][] = [];
  const add = (...args: string[]) => calls.push(forget(...args));
  const addresses = (port: ServicePortState) => [port.clusterIp, ...port.externalIps, ...port.loadBalancerIps];
  for (const [key, old] of before) {
    const now = after.get(key);
    if (old.protocol !== 'UDP' || old === now) continue;
    const usable = new Set(now?.cluster.map(({ ip, port }) => `${ip}:${port}`));
    for (const { ip, port } of old.cluster) {
      if (usable.has(`${ip}:${port}`)) continue;
      for (const address of addresses(old)) add('--orig-dst', address, '--dst-nat', ip);
      if (old.nodePort > 0) add('--orig-port-dst', String(old.nodePort), '--dst-nat', ip);
    }
  }
  for (const [key, now] of after) {
    const old = before.get(key);
    if (now.protocol !== 'UDP' || old === now || now.cluster.length === 0 || (old && old.cluster.length > 0)) continue;
    // Flows from before there was an endpoint are not translated.
    for (const address of addresses(now)) add('--orig-dst', address);
    if (now.nodePort > 0) add('--orig-port-dst', String(now.nodePort));
  }
  return calls;
}

export class ConntrackCleaner {
  private available = true;

  constructor(
    private readonly command: Command,
    private readonly log: Logger,
    private readonly family: 'ipv4' | 'ipv6' = 'ipv4',
  ) {}

  /** `before` is undefined when it is not known. */
  async clean(before: FlowTargets | undefined, after: FlowTargets): Promise<void> {
    if (!this.available) return;
    for (const args of staleFlows(before, after)) {
      try {
        const { code, stderr } = await this.command.run(
          'conntrack',
          this.family === 'ipv6' ? ['-f', 'ipv6', ...args] : args,
        );
        if (code === 127 || /failed to execute/.test(stderr)) throw new Error(stderr.trim());
        // Code 1 with "0 flow entries" only says that there was nothing to forget.
      } catch (error) {
        this.available = false;
        this.log.warn('UDP flows to removed endpoints last until they time out: `conntrack` cannot be run', {
          error: errorText(error),
        });
        return;
      }
    }
  }
}
