/**
 * Serves published ports at 127.0.0.1 on the nodes that run their pods, as Docker does. The agent listens there and
 * forwards. A rule in the kernel would take the port from a program that has it, whereas listening fails.
 */
import type { Clock } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { portName } from './claims.js';
import { serviceKeyOfPort, type ServicePortState } from './model.js';
import { Balancer } from './userspace/balancer.js';
import { listenTcp, listenUdp, type Listener } from './userspace/listener.js';

export const MAX_LOCALHOST_PORTS = 256;
const MAX_CONNECTIONS = 1_024;
const UDP_IDLE_MS = 30_000;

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

/** A port that has no address of a load balancer, or that only some clients may use, is left out. */
function choose(ports: readonly ServicePortState[], reserved: ReadonlySet<string>) {
  const wanted = new Map<string, ServicePortState>();
  const refused: Unserved[] = [];
  for (const port of ports) {
    if (port.protocol === 'SCTP' || port.loadBalancerIps.length === 0 || port.sourceRanges.length > 0) continue;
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
  private connections = 0;

  constructor(private readonly clock: Clock) {}

  /** `ports` has those of older Services first. A port that cannot be opened is tried again at the next call. */
  async serve(ports: readonly ServicePortState[], reserved: ReadonlySet<string>): Promise<Unserved[]> {
    const { wanted, refused } = choose(ports, reserved);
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
    for (const [name, port] of wanted) {
      if (!this.opened.has(name))
        await this.open(name, port).catch((error) => refused.push(unserved(port, errorText(error))));
    }
    return refused;
  }

  async stop(): Promise<void> {
    await this.serve([], new Set());
  }

  private async open(name: string, port: ServicePortState): Promise<void> {
    const { clock } = this;
    const balancer = new Balancer();
    const listener = await (port.protocol === 'TCP' ? listenTcp : listenUdp)('127.0.0.1', port.port, {
      clock,
      udpIdleMs: UDP_IDLE_MS,
      pick: (client) => balancer.pick(this.opened.get(name)?.port ?? port, client, clock.monotonicMs(), true),
      acquire: () => this.connections < MAX_CONNECTIONS && ++this.connections > 0,
      release: () => this.connections--,
    });
    this.opened.set(name, { port, listener });
  }
}
