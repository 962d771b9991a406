/**
 * Ends TCP connections through Services to the endpoints of a lost node, which sends no reset itself. The kernel
 * forgets their translation, so a client's next packet reaches a live endpoint or the rule that refuses it: a SYN then
 * connects, and anything else is reset. A client that sends nothing learns of it with its next keepalive.
 *
 * Connections to an endpoint that left in any other way go on, so that it can finish its requests.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { inNetwork, ipFamilyOf, parseAddress, parseNetwork, type IpAddress } from '../../base/ip-address.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Command } from '../../platform/host/command.js';
import { readyCondition } from '../../api/readiness.js';
import type { Node } from '../../api/types/core-v1.js';
import { ANY_PORT, type EndpointState, type ServicePortState } from './model.js';

/**
 * Established connections outlast a cut of 5 s and the endpoint's return. Attempts to connect are moved at once: for
 * two minutes, their entries would also lead each new connection from the same source port to the dead endpoint.
 */
export const RESET_AFTER_MS = 8_000;
const CHECK_MS = 250;
const MAX_DEPARTED = 4_096;

interface Departed {
  readonly endpoint: EndpointState;
  /** When it left, and then when its node was found to be lost. */
  sinceMs: number;
  areAttemptsMoved: boolean;
}

/** Returns a test for the addresses of a node and of its pods. */
export function isAddressOf(node: Node | undefined): (ip: IpAddress) => boolean {
  const { podCIDR, podCIDRs = [] } = node?.spec ?? {};
  const networks = [podCIDR, ...podCIDRs].flatMap((text) => parseNetwork(text) ?? []);
  const addresses = (node?.status?.addresses ?? []).map(({ address }) => parseAddress(address));
  return (ip) => addresses.includes(ip) || networks.some((network) => inNetwork(ip, network));
}

const keyOf = ({ ip, port }: EndpointState) => `${ip} ${port}`;
const endpointsOf = (ports: readonly ServicePortState[]) =>
  ports.flatMap(({ protocol, cluster }) => (protocol === 'TCP' ? cluster : []));

export class DeadEndpoints {
  private ports: readonly ServicePortState[] = [];
  /** The endpoints of `ports`, once they were needed. */
  private used: ReadonlySet<string> | undefined;
  private readonly departed = new Map<string, Departed>();
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly command: Command; readonly log: Logger },
    private readonly nodes: () => readonly Node[],
  ) {}

  /** Call it when the rules for these ports are in force. A port that has not changed is the same object. */
  update(ports: readonly ServicePortState[]): void {
    const [before, now] = [new Set(this.ports), new Set(ports)];
    const present = new Set(endpointsOf(ports.filter((port) => !before.has(port))).map(keyOf));
    const sinceMs = this.deps.clock.monotonicMs();
    for (const key of present) this.departed.delete(key);
    for (const endpoint of endpointsOf(this.ports.filter((port) => !now.has(port)))) {
      if (endpoint.local || present.has(keyOf(endpoint)) || this.departed.size >= MAX_DEPARTED) continue;
      this.departed.set(keyOf(endpoint), { endpoint, sinceMs, areAttemptsMoved: false });
    }
    this.ports = ports;
    this.used = undefined;
    this.schedule(0);
  }

  stop(): void {
    this.departed.clear();
    this.cancel?.();
  }

  private schedule(ms: number): void {
    if (this.departed.size === 0) return;
    this.cancel ??= this.deps.clock.timer(ms, () => {
      void this.check()
        .catch((error: unknown) => this.deps.log.debug('cannot run conntrack', { error: errorText(error) }))
        .finally(() => {
          this.cancel = undefined;
          this.schedule(CHECK_MS);
        });
    });
  }

  private async check(): Promise<void> {
    const lost = this.nodes()
      .filter((node) => readyCondition(node)?.status === 'Unknown')
      .map(isAddressOf);
    for (const [key, one] of this.departed) {
      const nowMs = this.deps.clock.monotonicMs();
      const isDead = lost.some((has) => has(one.endpoint.ip)) && !this.isUsed(key);
      if (isDead && !one.areAttemptsMoved) one.sinceMs = nowMs;
      const isDue = nowMs - one.sinceMs >= RESET_AFTER_MS;
      if (isDue) this.departed.delete(key);
      if (!isDead || (one.areAttemptsMoved && !isDue)) continue;
      one.areAttemptsMoved = true;
      await this.forget(one.endpoint, isDue ? [] : ['--state', 'SYN_SENT']);
    }
  }

  /** Whether another Service still counts on the endpoint. */
  private isUsed(key: string): boolean {
    return (this.used ??= new Set(endpointsOf(this.ports).map(keyOf))).has(key);
  }

  /** The exit code is 1 when there was nothing to delete. */
  private async forget({ ip, port }: EndpointState, filter: readonly string[]): Promise<void> {
    const from = ['--reply-src', ip, ...(port === ANY_PORT ? [] : ['--reply-port-src', String(port)])];
    const family = ipFamilyOf(ip).toLowerCase();
    await this.deps.command.run('conntrack', ['-D', '-f', family, '-p', 'tcp', ...from, ...filter, '--dst-nat']);
  }
}
