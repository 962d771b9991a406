/**
 * Serves published ports at 127.0.0.1 on the nodes that run their pods, as Docker does. The agent listens there and
 * forwards. A rule in the kernel would take the port from a program that has it, whereas listening fails.
 */
import type { Pod } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { Lister } from '../../client/informer.js';
import { portName } from './claims.js';
import { LocalhostRefusals, type RefusalsDeps } from './localhost-refusals.js';
import { serviceKeyOfPort, type ServicePortState } from './model.js';
import { Balancer } from './userspace/balancer.js';
import { ConnectionLimit } from '../../platform/net/connection-limit.js';
import { listenTcp, listenUdp, type Listener } from './userspace/listener.js';

export const MAX_LOCALHOST_PORTS = 256;
const MAX_CONNECTIONS = 1_024;
const UDP_IDLE_MS = 30_000;
/** A predecessor, such as Docker's proxy or the previous agent, has this long to release a port. */
export const HANDOVER_MS = 15_000;
const HANDOVER_RETRY_MS = 1_000;
const COVERS_LOCALHOST = new Set(['', '0.0.0.0', '::', '127.0.0.1']);

export interface LocalhostPortsDeps extends RefusalsDeps {
  readonly clock: Clock;
  /** The pods of this node. */
  readonly pods: Pick<Lister<Pod>, 'list'>;
}

export interface Unserved {
  /** `namespace/name` */
  readonly service: string;
  readonly message: string;
}

interface Opened {
  port: ServicePortState;
  readonly listener: Listener;
}

const unserved = (port: ServicePortState, why: string): Unserved => ({
  service: serviceKeyOfPort(port),
  message: `port ${portName(port.port, port.protocol)} is not served at 127.0.0.1: ${why}`,
});

function leftToOwner(port: ServicePortState): Unserved {
  const [namespace, name] = serviceKeyOfPort(port).split('/');
  const retry = `kubectl -n ${namespace} annotate --overwrite service ${name} skein.dev/retry="$(date +%s)"`;
  return unserved(
    port,
    `another program or pod had the port, and keeps it. To try again, change the Service: ${retry}`,
  );
}

/** The namespace that has each host port at 127.0.0.1. Pods that are yet to start or use the host's network count. */
function hostPortOwners(pods: readonly Pod[]): Map<string, string | undefined> {
  const owners = new Map<string, string | undefined>();
  for (const { metadata, spec, status } of pods) {
    if (status?.phase === 'Succeeded' || status?.phase === 'Failed') continue;
    const ports = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].flatMap((one) => one.ports ?? []);
    for (const { hostPort, hostIP = '', protocol = 'TCP' } of ports)
      if (hostPort && (spec?.hostNetwork || COVERS_LOCALHOST.has(hostIP)))
        owners.set(portName(hostPort, protocol), metadata.namespace);
  }
  return owners;
}

const refusalKey = (port: ServicePortState) => `${serviceKeyOfPort(port)} ${portName(port.port, port.protocol)}`;

/** A port that has no address of a load balancer, or that only some clients may use, is left out. */
function choose(ports: readonly ServicePortState[], reserved: ReadonlySet<string>) {
  const wanted = new Map<string, ServicePortState>();
  const refused: Unserved[] = [];
  for (const port of ports) {
    const hasAddress = port.loadBalancerIps.length > 0 || port.isElsewhere;
    if (port.protocol === 'SCTP' || !hasAddress || port.sourceRanges.length > 0) continue;
    const name = portName(port.port, port.protocol);
    if (reserved.has(name)) refused.push(unserved(port, 'the port is reserved on nodes'));
    else if (wanted.has(name)) refused.push(unserved(port, 'another Service has it'));
    else if (wanted.size < MAX_LOCALHOST_PORTS) wanted.set(name, port);
    else refused.push(unserved(port, `a node serves at most ${MAX_LOCALHOST_PORTS} ports there`));
  }
  return { wanted, refused };
}

export class LocalhostPorts {
  private readonly opened = new Map<string, Opened>();
  private readonly limit = new ConnectionLimit(MAX_CONNECTIONS);
  private readonly refusals: LocalhostRefusals;
  /** Until when, by the monotonic clock, a new refusal is still tried again. */
  private readonly handovers = new Map<string, number>();

  constructor(private readonly deps: LocalhostPortsDeps) {
    this.refusals = new LocalhostRefusals(deps);
  }

  /** When `serve` must be called again even if nothing changes. */
  get retryInMs(): number {
    return this.handovers.size > 0 ? HANDOVER_RETRY_MS : Infinity;
  }

  /** Whether the agent listens on a port such as `53/UDP`. */
  isOpen(name: string): boolean {
    return this.opened.has(name);
  }

  /** `ports` has those of older Services first. */
  async serve(ports: readonly ServicePortState[], reserved: ReadonlySet<string>): Promise<Unserved[]> {
    const { refusals, handovers, deps } = this;
    await refusals.refresh();
    for (const [key, untilMs] of handovers) if (deps.clock.monotonicMs() >= untilMs) handovers.delete(key);
    const { wanted, refused } = choose(ports, reserved);
    for (const [name, namespace] of hostPortOwners(deps.pods.list())) {
      const port = wanted.get(name);
      if (!port) continue;
      wanted.delete(name);
      handovers.delete(refusalKey(port));
      // A project's own host port may be the one that this Service replaces, so that refusal ends with the pod.
      if (!port.name.startsWith(`${namespace}/`)) refusals.add(refusalKey(port));
      refused.push(unserved(port, 'a pod has it as a host port'));
    }
    await this.retain(wanted);
    for (const [name, port] of wanted) {
      const problem = this.opened.has(name) ? undefined : await this.take(name, port);
      // Only the first problem of a Service becomes an Event, and the user can do something about this one.
      if (problem) refused.unshift(problem);
    }
    await refusals.save();
    return refused;
  }

  async stop(): Promise<void> {
    await this.retain(new Map());
  }

  private async retain(wanted: ReadonlyMap<string, ServicePortState>): Promise<void> {
    for (const [name, opened] of this.opened) {
      const port = wanted.get(name);
      if (port) {
        opened.port = port;
        opened.listener.retain((at) => port.local.some(({ ip }) => ip === at.ip));
      } else {
        this.opened.delete(name);
        await opened.listener.close();
      }
    }
  }

  /** A port in use is recorded at once, so that a restart during the handover does not take it either. */
  private async take(name: string, port: ServicePortState): Promise<Unserved | undefined> {
    const { refusals, handovers } = this;
    const key = refusalKey(port);
    if (refusals.has(key) && !handovers.has(key)) return leftToOwner(port);
    try {
      await this.open(name, port);
      refusals.delete(key);
      handovers.delete(key);
      return undefined;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE' && !refusals.has(key)) {
        refusals.add(key);
        handovers.set(key, this.deps.clock.monotonicMs() + HANDOVER_MS);
      }
      return unserved(port, errorText(error));
    }
  }

  private async open(name: string, port: ServicePortState): Promise<void> {
    const { clock } = this.deps;
    const balancer = new Balancer();
    const listener = await (port.protocol === 'TCP' ? listenTcp : listenUdp)('127.0.0.1', port.port, {
      clock,
      udpIdleMs: UDP_IDLE_MS,
      pick: (client) => balancer.pick(this.opened.get(name)?.port ?? port, client, clock.monotonicMs(), true),
      limit: this.limit,
    });
    this.opened.set(name, { port, listener });
  }
}
