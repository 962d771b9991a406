/** Two nodes with pods in three namespaces, and what each can reach: NetworkPolicies by the kernel's packet filter. Root only. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { runOrThrow } from '../../../src/platform/host/command.js';
import { systemClock } from '../../../src/base/clock.js';
import { follow } from '../../../src/platform/host/line-monitor.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { nodeNetwork6, type ClusterIpv6 } from '../../../src/api/skein/cluster-ipv6.js';
import { NAMESPACES, NETWORKPOLICIES, NODES, PODS } from '../../../src/api/resource.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { Informer } from '../../../src/client/informer.js';
import { gatewayOf6 } from '../../../src/node/network/cidr.js';
import { KernelEvents } from '../../../src/node/network/kernel-events.js';
import { NodeNetwork } from '../../../src/node/network/network.js';
import { PolicyEnforcer } from '../../../src/node/policy/enforcer.js';
import { TABLE_EVENTS } from '../../../src/node/policy/nftables.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { allowed, type Cluster, type Packet } from '../../unit/node/policy/reference.js';
import { TwoNodes } from '../network/lab.js';
import { PORT_NAMES, endOf, type PolicyCase } from './cases.js';
import { differences, PORTS, type Prober, type Try } from './truth.js';

const PROGRAM = fileURLToPath(new URL('end-point.mjs', import.meta.url));
const IPV6: ClusterIpv6 = { prefix: 'fd12:3456:789a::/48', services: 'fd12:3456:789a:ffff::/112' };
const PATIENCE = { silenceMs: 150, patientMs: 5_000 };

/** A program in a network namespace that connects to others and answers them. */
export class EndPoint implements Prober {
  private readonly child: ChildProcess;
  private readonly waiting = new Map<number, (answers: readonly boolean[]) => void>();
  private last = 0;

  constructor(
    readonly addresses: readonly string[],
    namespace: string,
    ports: readonly number[],
  ) {
    this.child = spawn('nsenter', [`--net=${namespace}`, process.execPath, PROGRAM, ...ports.map(String)], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const { stdout } = this.child;
    if (!stdout) throw new Error('no output');
    createInterface({ input: stdout }).on('line', (line) => {
      const { id, answers } = JSON.parse(line) as { id: number; answers: readonly boolean[] };
      this.waiting.get(id)?.(answers);
      this.waiting.delete(id);
    });
  }

  /** By IPv4. */
  get address(): string {
    return this.addresses[0] ?? '';
  }

  readonly listening = new Promise<void>((resolve) => this.waiting.set(0, () => resolve()));

  try(tries: readonly Try[], timeoutMs: number): Promise<readonly boolean[]> {
    return this.ask(++this.last, { tries, timeoutMs });
  }

  /** Opens a connection by TCP; what it resolves with asks over it, again and again. */
  async open(to: EndPoint, port: number): Promise<() => Promise<boolean>> {
    const id = ++this.last;
    const [answered] = await this.ask(id, { tries: [['TCP', to.address, port]], timeoutMs: 5_000, kept: true });
    if (!answered) throw new Error(`no connection to ${to.address}`);
    return async () => (await this.ask(++this.last, { kept: id, timeoutMs: PATIENCE.silenceMs }))[0] ?? false;
  }

  private ask(id: number, question: object): Promise<readonly boolean[]> {
    this.child.stdin?.write(`${JSON.stringify({ id, ...question })}\n`);
    return new Promise((resolve) => this.waiting.set(id, resolve));
  }

  async close(): Promise<void> {
    const gone = once(this.child, 'exit');
    this.child.kill('SIGKILL');
    await gone;
  }
}

const isPod = (end: string) => end.includes('/');

export class PolicyLab {
  readonly client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  readonly hosts = new TwoNodes();
  readonly enforcers: PolicyEnforcer[] = [];
  readonly events: string[] = [];
  /** By `namespace/name` for pods, `n1` and `n2` for the nodes themselves. */
  readonly ends = new Map<string, EndPoint>();
  private readonly networks: NodeNetwork[] = [];
  private readonly deps = { client: this.client, clock: systemClock, log: silentLogger, metrics: noMetrics };
  private readonly nodes = new Informer(this.deps, NODES);

  async open(): Promise<void> {
    await this.hosts.open();
    await this.nodes.start();
    const ipv6 = { current: IPV6, onChange: () => () => undefined };
    for (const i of [1, 2]) {
      const nodeName = `n${i}`;
      const podCIDR = `10.244.${i}.0/24`;
      const podCIDR6 = nodeNetwork6(IPV6, '10.244.0.0/16', podCIDR) ?? '';
      const addresses = [this.hosts.addressOf(i), gatewayOf6(podCIDR6)];
      this.client.seed(NODES, {
        metadata: { name: nodeName },
        spec: { podCIDR, podCIDRs: [podCIDR, podCIDR6] },
        status: { addresses: addresses.map((address) => ({ type: 'InternalIP', address })) },
      });
      const command = this.hosts.commandOf(i);
      const stateDir = `${this.hosts.directory}/${nodeName}`;
      const network = new NodeNetwork({ ...this.deps, command, nodes: this.nodes, ipv6 }, { nodeName, stateDir });
      this.networks.push(network);
      await network.start();
      this.enforcers.push(this.enforcer(i));
      await this.enforcers[i - 1]?.start();
      this.ends.set(nodeName, new EndPoint(addresses, `/run/netns/${this.hosts.namespaceOf(i)}`, PORTS));
    }
    while (!this.networks.every(({ ready }) => ready)) await systemClock.sleep(10);
    for (const namespace of ['x', 'y', 'z']) {
      this.client.seed(NAMESPACES, {
        metadata: { name: namespace, labels: { ns: namespace, 'kubernetes.io/metadata.name': namespace } },
      });
      for (const [name, node] of [
        ['a', 1],
        ['b', 2],
      ] as const) {
        await this.addPod(namespace, name, node);
      }
    }
    await Promise.all([...this.ends.values()].map(({ listening }) => listening));
  }

  enforcer(node: number): PolicyEnforcer {
    const nodeEvent = (reason: string, message: string) => void this.events.push(`n${node} ${reason} ${message}`);
    const command = this.hosts.commandOf(node);
    const sandboxes = () => Promise.resolve([]);
    const inNode: typeof follow = (program, args, on) =>
      follow('nsenter', [`--net=/run/netns/${this.hosts.namespaceOf(node)}`, program, ...args], on);
    const tableEvents = new KernelEvents(this.deps, TABLE_EVENTS, inNode);
    return new PolicyEnforcer(
      { ...this.deps, command, nodeEvent, nodes: this.nodes, isCurrent: () => true, sandboxes, tableEvents },
      { nodeName: `n${node}` },
    );
  }

  /** As an agent does: the rules stay, and the next enforcer takes them over. */
  async restart(node: number): Promise<void> {
    await this.enforcers[node - 1]?.stop();
    const next = this.enforcer(node);
    this.enforcers[node - 1] = next;
    await next.start();
  }

  async addPod(namespace: string, name: string, node: number): Promise<void> {
    const { pod, addresses, place } = await this.makePod(namespace, name, node);
    this.client.seed(PODS, { ...pod, status: { phase: 'Running', podIPs: addresses.map((ip) => ({ ip })) } });
    this.ends.set(`${namespace}/${name}`, new EndPoint(addresses, place, PORTS));
  }

  /** As agents do: its program begins when the nodes know the pod, which is before the API shows its addresses. */
  async startPod(namespace: string, name: string, node: number): Promise<EndPoint> {
    const { pod, addresses, place } = await this.makePod(namespace, name, node);
    this.client.seed(PODS, { ...pod, status: { phase: 'Pending' } });
    const named = { namespace, name, uid: pod.metadata.uid ?? '' };
    const own = this.enforcers[node - 1];
    await own?.ready(named, addresses);
    for (const other of own?.affected(named) ?? [])
      await this.enforcers[Number(other.slice(1)) - 1]?.ready(named, addresses);
    const end = new EndPoint(addresses, place, []);
    this.ends.set(`${namespace}/${name}`, end);
    await end.listening;
    return end;
  }

  private async makePod(namespace: string, name: string, node: number) {
    const { pid } = await this.hosts.pod();
    const uid = `${namespace}-${name}`;
    const addresses = (await this.networks[node - 1]?.attach(uid, pid)) ?? [];
    const ports = Object.entries(PORT_NAMES).map(([port, portName]) => ({
      name: portName,
      containerPort: Number(port),
    }));
    const pod: Pod = {
      metadata: { name, namespace, uid, labels: { pod: name } },
      spec: { nodeName: `n${node}`, containers: [{ name: 'c', ports }] },
    };
    return { pod, addresses, place: `/proc/${pid}/ns/net` };
  }

  get cluster(): Cluster {
    return {
      policies: this.client.all(NETWORKPOLICIES),
      namespaces: this.client.all(NAMESPACES),
      pods: this.client.all(PODS),
    };
  }

  /** Resolves when both nodes have the policies that the API has. */
  async settled(): Promise<void> {
    await Promise.all(
      this.client.all(PODS).map(async ({ metadata: { namespace, name, uid }, spec, status }) => {
        const addresses = status?.podIPs?.map(({ ip }) => ip) ?? [];
        await this.enforcers[spec?.nodeName === 'n1' ? 0 : 1]?.ready({ namespace, name, uid }, addresses);
      }),
    );
  }

  /** What differs from what must be. */
  differences(allows: PolicyCase['allows']): Promise<string[]> {
    const { cluster } = this;
    const isOpen = (from: string, to: string, packet: Packet) => {
      if (!isPod(from) || !isPod(to)) return this.isOpen(cluster, from, to, packet);
      return from === to || allows({ ...packet, from: endOf(from), to: endOf(to) });
    };
    return differences(this.ends, isOpen, PATIENCE);
  }

  end(name: string): EndPoint {
    const end = this.ends.get(name);
    if (!end) throw new Error(`there is no ${name}`);
    return end;
  }

  /** Counts packets from one pod to another on a node, as they come in and as they go out. What it resolves with tells them. */
  async count(node: number, from: string, to: string): Promise<() => Promise<{ came: number; went: number }>> {
    const command = this.hosts.commandOf(node);
    const table = `inet count-${from}-${to}`.replaceAll('/', '-');
    const chain = (name: string, hook: string) =>
      `chain ${name} {\ntype filter hook ${hook};\nip saddr ${this.end(from).address} ip daddr ${this.end(to).address} counter\n}\n`;
    await runOrThrow(command, 'nft', [
      `table ${table} {\n${chain('came', 'prerouting priority -400')}${chain('went', 'postrouting priority 400')}}`,
    ]);
    return async () => {
      const text = await runOrThrow(command, 'nft', ['list', 'table', ...table.split(' ')]);
      const [came = NaN, went = NaN] = [...text.matchAll(/counter packets (\d+)/g)].map(([, packets]) =>
        Number(packets),
      );
      return { came, went };
    };
  }

  /** Between a node and a pod: always its own, others as any address from outside. */
  private isOpen(cluster: Cluster, from: string, to: string, packet: Packet): boolean {
    const nodeOf = (end: string) => (isPod(end) ? (end.endsWith('/a') ? 'n1' : 'n2') : end);
    return nodeOf(from) === nodeOf(to) || ['n1', 'n2'].every((node) => allowed(cluster, node, packet));
  }

  async close(): Promise<void> {
    await Promise.all([...this.ends.values()].map((end) => end.close()));
    for (const service of [...this.enforcers, ...this.networks, this.nodes]) await service.stop();
    await this.hosts.close();
  }
}
