/**
 * Leaves out of the proxy's state the ports that programs have, on this node and on others, and tells their owners.
 * A rule for another node's address would take the connections of this machine to the program there.
 */
import { blockedOn, PORT_IN_USE, PORT_RELEASED, portInUseText, portText } from '../../api/skein/blocked-ports.js';
import type { Stored } from '../../api/object.js';
import type { Node, Pod, Service } from '../../api/types/core-v1.js';
import type { IpAddress } from '../../base/ip-address.js';
import type { Informer, Lister } from '../../client/informer.js';
import type { Problem, ProblemReporterDeps } from '../../client/problem-reporter.js';
import type { Reservations } from './claims.js';
import { restricted, type Listener, type Wish } from './listeners.js';
import type { MappedAddress, ProxyState } from './model.js';
import { ProgramPorts, type ProgramPortsDeps } from './program-ports.js';

export interface PortConflictsDeps extends ProgramPortsDeps, ProblemReporterDeps {
  readonly nodes?: Lister<Node>;
  readonly place?: MappedAddress;
}

export interface ConflictSources {
  readonly services: Pick<Informer<Service>, 'get'>;
  readonly pods: Pick<Informer<Pod>, 'get'>;
  readonly nodeName: string;
  /** Whether the agent serves a port such as `53/UDP` at 127.0.0.1. */
  isOnLocalhost(port: string): boolean;
  onChange(): void;
}

export interface Conflicts {
  readonly problems: readonly Problem[];
  spare<T extends ProxyState>(state: T): T;
}

const addressesOf = (node: Node | undefined) => (node?.status?.addresses ?? []).map(({ address }) => address);

export class PortConflicts {
  private readonly programs: ProgramPorts;
  private ingressPorts: ReadonlySet<string> = new Set();
  private reported: readonly Stored[] = [];

  constructor(
    private readonly deps: PortConflictsDeps,
    private readonly sources: ConflictSources,
  ) {
    const isOwnListener = ({ port, address }: Listener) =>
      this.ingressPorts.has(port.toUpperCase()) ||
      (address === '127.0.0.1' && sources.isOnLocalhost(port.toUpperCase()));
    const machine = { isOwnListener, isOwnAddress: (ip: IpAddress) => this.isOwn(ip) };
    this.programs = new ProgramPorts(deps, machine, () => sources.onChange());
  }

  async find(states: readonly ProxyState[], { ingressPorts }: Reservations): Promise<Conflicts> {
    this.ingressPorts = ingressPorts;
    await this.programs.watch(states);
    const elsewhere = new Set(
      (this.deps.nodes?.list() ?? []).flatMap((node) =>
        blockedOn(node, 'PublishedPortInUse').ports.flatMap((port) =>
          addressesOf(node).map((address) => `${address} ${portText(port)}`),
        ),
      ),
    );
    const mayHave = (wish: Wish) =>
      this.programs.allows(wish) &&
      !(wish.address && elsewhere.has(`${wish.address} ${portText(wish)}`) && !this.isOwn(wish.address));
    return { problems: this.report(), spare: (state) => restricted(state, mayHave) };
  }

  stop(): void {
    this.programs.stop();
  }

  private isOwn(ip: IpAddress): boolean {
    const { nodes, place } = this.deps;
    return [place?.own, place?.current, ...addressesOf(nodes?.get('', this.sources.nodeName))].includes(ip);
  }

  private report(): Problem[] {
    const { services, pods, nodeName } = this.sources;
    const find = (kind: string | undefined, namespace = '', name = '') =>
      (kind === 'Pod' ? pods : services).get(namespace, name);
    const problems = this.programs.taken.flatMap((wish) => {
      const object = find(wish.kind, ...wish.owner.split('/'));
      return object ? { object, reason: PORT_IN_USE, message: portInUseText(wish, nodeName) } : [];
    });
    const objects = new Map(problems.map(({ object }) => [object.metadata.uid, object]));
    for (const { kind, metadata } of this.reported) {
      const object = objects.has(metadata.uid) ? undefined : find(kind, metadata.namespace, metadata.name);
      if (object) this.deps.recorder?.event(object, 'Normal', PORT_RELEASED, `no program on ${nodeName} has its ports`);
    }
    this.reported = [...objects.values()];
    return problems;
  }
}
