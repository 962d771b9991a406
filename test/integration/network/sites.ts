/**
 * Nodes as network namespaces in sites behind routers, each with the real pod network and one pod, but without an agent. Root only.
 * Nothing has a route out of these namespaces.
 */
import { spawn, type ChildProcess } from 'node:child_process';
import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { ipv6Of } from '../../../src/api/skein/cluster-ipv6.js';
import { NODES } from '../../../src/api/resource.js';
import type { Node } from '../../../src/api/types/core-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger, type Logger } from '../../../src/base/log.js';
import type { Service } from '../../../src/base/lifecycle.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom, systemRandom } from '../../../src/base/random.js';
import { Informer } from '../../../src/client/informer.js';
import { runOrThrow, systemCommand, type Command } from '../../../src/platform/host/command.js';
import { follow } from '../../../src/platform/host/line-monitor.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { ADDRESSES_AND_ROUTES, KernelEvents } from '../../../src/node/network/kernel-events.js';
import { NodeNetwork, type NetworkOptions } from '../../../src/node/network/network.js';
import type { OpenSocket } from '../../../src/node/network/paths/probe-sockets.js';
import type { PathStatus } from '../../../src/node/network/paths/status.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { inNamespace, TwoNodes } from './lab.js';
import { MemoryMesh } from './memory-mesh.js';
import { waiter } from '../../support/eventually.js';

/** What every pod serves: many full packets of a text that routers look for. */
export const SECRET = 'pod-secret';
const PAGE = SECRET.repeat(5_000);
/** Several rounds of hole punching, which pauses for up to 30 s. */
const PATIENCE_MS = 120_000;

/** Binds sockets in its namespace and hands them to its parent. */
const SOCKET_MAKER = `process.on('message', ({ id, address, port }) => {
  const socket = require('dgram').createSocket('udp4');
  socket.on('error', (error) => process.send({ id, error: error.message }));
  socket.bind(port, address, () => process.send({ id }, socket, () => socket.close()));
});`;

export interface Agent extends Pick<NetworkOptions, 'mode' | 'mtu' | 'openPorts' | 'routedFrom'> {
  readonly lacksWireguard?: boolean;
}

interface Host {
  readonly index: number;
  readonly address: string;
  readonly publicAddress: string;
  readonly openSocket: OpenSocket;
  pod?: Awaited<ReturnType<TwoNodes['pod']>> & { readonly addresses: readonly string[] };
  running?: { readonly network: NodeNetwork; readonly events: Service } | undefined;
}

export class Sites {
  readonly mesh = new MemoryMesh();
  /** Of all nodes, as `node: message {fields}`. */
  readonly log: string[] = [];
  private readonly pods = new TwoNodes();
  private readonly client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  private readonly deps = { client: this.client, clock: systemClock, log: silentLogger, metrics: noMetrics };
  private readonly nodes = new Informer(this.deps, NODES);
  private readonly hosts = new Map<string, Host>();
  private readonly routers = new Map<string, string>();
  private readonly places: string[] = [];
  private readonly children: ChildProcess[] = [];

  async open(): Promise<void> {
    await this.addPlace('net');
    await this.sh('net', 'ip link add lan type bridge && ip link set lan up');
    await this.nodes.start();
  }

  /** A home router for 192.168.1.0/24, which counts the packets in which it can read {@link SECRET}. */
  async addRouter(name: string, address: string): Promise<void> {
    await this.plugIn(name, 'net', address);
    this.routers.set(name, address);
    await this.sh(
      name,
      `ip link add lan type bridge && ip addr add 192.168.1.1/24 dev lan && ip link set lan up
      sysctl -qw net.ipv4.ip_forward=1
      iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE
      iptables -A INPUT -i eth0 -j DROP
      iptables -t raw -A PREROUTING -m string --algo bm --string ${SECRET}`,
    );
  }

  /** `site`: a router, or `net` for a public machine. */
  async addHost(
    name: string,
    site: string,
    address: string,
    { mtu = 1500, kubeletVersion = 'v1.34.0+skein' } = {},
  ): Promise<void> {
    await this.plugIn(name, site, address);
    const route = site === 'net' ? 'dev eth0' : 'via 192.168.1.1';
    await this.sh(
      name,
      `ip link set eth0 mtu ${mtu} && ip route add default ${route}
      sysctl -qw net.ipv4.conf.all.rp_filter=1
      iptables -P FORWARD DROP && ip6tables -P FORWARD DROP`,
    );
    const index = this.hosts.size + 1;
    const publicAddress = this.routers.get(site) ?? address;
    this.hosts.set(name, { index, address, publicAddress, openSocket: this.socketMaker(name) });
    this.client.seed(NODES, {
      metadata: { name },
      spec: { podCIDR: `10.244.${index}.0/24`, podCIDRs: [`10.244.${index}.0/24`, `fd00:0:0:${index}::/64`] },
      status: { addresses: [{ type: 'InternalIP', address }], nodeInfo: { kubeletVersion } },
    } as Node);
  }

  /** Starts a node's network, or starts it again as a restarted agent would. Its pod is made the first time. */
  async start(name: string, { lacksWireguard, ...options }: Agent = {}): Promise<void> {
    await this.stop(name);
    const host = this.host(name);
    const real = inNamespace(this.namespaceOf(name));
    const command: Command = {
      run: (program, ...rest) =>
        real.run(lacksWireguard && program === 'wg' ? ownProgram('wg-missing') : program, ...rest),
    };
    const attributes = { version: 'v2', podNetwork: options.mode ?? 'auto' };
    const mesh = this.mesh.join(name, attributes, [host.publicAddress]);
    const paths = { mesh, random: systemRandom, addresses: () => [host.address], openSocket: host.openSocket };
    const events = new KernelEvents(this.deps, ADDRESSES_AND_ROUTES, (program, args, followed) =>
      follow('nsenter', [`--net=/run/netns/${this.namespaceOf(name)}`, program, ...args], followed),
    );
    const ipv6 = { current: ipv6Of('fd00::/48'), onChange: () => () => undefined };
    const log = this.loggerOf(name);
    const network = new NodeNetwork(
      { ...this.deps, log, command, nodes: this.nodes, events: [events], ipv6, paths },
      { ...options, nodeName: name, stateDir: `${this.pods.directory}/${name}` },
    );
    host.running = { network, events };
    await events.start();
    await network.start();
    await this.until(`the network of ${name} is ready`, () => network.ready);
    if (host.pod) return;
    const pod = await this.pods.pod();
    host.pod = { ...pod, addresses: await network.attach(name, pod.pid) };
    await this.pods.serve(pod.pid, 8080, PAGE, '::');
  }

  async stop(name: string): Promise<void> {
    const host = this.host(name);
    await host.running?.network.stop();
    await host.running?.events.stop();
    host.running = undefined;
    this.mesh.leave(name);
  }

  async cleanUp(name: string): Promise<void> {
    const network = this.host(name).running?.network;
    await this.stop(name);
    await network?.cleanup();
  }

  status(from: string, to: string): PathStatus | undefined {
    return this.host(from)
      .running?.network.paths()
      .find(({ node }) => node === to);
  }

  podAddresses(name: string): readonly string[] {
    return this.host(name).pod?.addresses ?? [];
  }

  /** Whether one pod gets the whole page from the other, and is seen with its own address. */
  async fetches(from: string, to: string, family: 4 | 6 = 4, seconds = 2): Promise<boolean> {
    const [source, target] = [from, to].map((name) => this.podAddresses(name)[family === 4 ? 0 : 1] ?? '');
    const url = `http://${family === 4 ? target : `[${target}]`}:8080/`;
    const result = await this.host(from).pod?.run('curl', '-gs', '--noproxy', '*', '-m', String(seconds), url);
    return result?.stdout === `${PAGE} ${family === 4 ? '::ffff:' : ''}${source}`;
  }

  /** One TCP connection from one pod to another, which sends back what it gets. */
  async openConnection(from: string, to: string): Promise<{ echoes(text: string): Promise<void> }> {
    const inPod = (name: string, script: string) => {
      const args = [`--net=/proc/${this.host(name).pod?.pid}/ns/net`, process.execPath, '-e', script];
      const child = spawn('nsenter', args, { stdio: ['pipe', 'pipe', 'inherit'] });
      this.children.push(child);
      return child;
    };
    await once(inPod(to, 'net.createServer((one) => one.pipe(one)).listen(7, () => console.log())').stdout, 'data');
    const client = inPod(
      from,
      `process.stdin.pipe(net.connect(7, '${this.podAddresses(to)[0]}')).pipe(process.stdout)`,
    );
    let received = '';
    client.stdout.on('data', (chunk: Buffer) => (received += chunk.toString()));
    return {
      echoes: async (text) => {
        client.stdin.write(text);
        await this.until(`"${text}" comes back`, () => received.endsWith(text));
      },
    };
  }

  /** Waits until both ends use that path and pods reach each other over it, in both families. */
  async connected(a: string, b: string, path: PathStatus['path']): Promise<void> {
    const uses = (from: string, to: string) => this.status(from, to)?.path === path && this.status(from, to)?.reachable;
    await this.until(
      `${a} and ${b} use ${path}`,
      async () => uses(a, b) && uses(b, a) && (await this.fetches(a, b)) && (await this.fetches(b, a, 6)),
    );
  }

  /** How many packets in clear text the router has seen. */
  async readable(router: string): Promise<number> {
    return Number(/\[(\d+):\d+\] -A PREROUTING/.exec(await this.sh(router, 'iptables-save -c -t raw'))?.[1]);
  }

  sh(place: string, script: string): Promise<string> {
    return runOrThrow(inNamespace(this.namespaceOf(place)), 'sh', ['-ec', script]);
  }

  readonly until = waiter(PATIENCE_MS, {
    failOnError: true,
    describe: () => {
      const paths = [...this.hosts].map(
        ([name, { running }]) => `${name}: ${JSON.stringify(running?.network.paths())}`,
      );
      return [...paths, ...this.log.slice(-30)].join('\n');
    },
  });

  async close(): Promise<void> {
    // A wireguard-go keeps its namespace alive until its device is deleted.
    const removeTunnels = "ip -br link | awk '/^skein-w/ { print $1 }' | xargs -rn1 ip link del";
    for (const name of this.hosts.keys()) await this.stop(name);
    for (const name of this.hosts.keys()) await this.sh(name, removeTunnels);
    await this.nodes.stop();
    for (const child of this.children) child.kill('SIGKILL');
    await this.pods.close();
    for (const place of this.places) await systemCommand.run('ip', ['netns', 'del', this.namespaceOf(place)]);
  }

  private namespaceOf(place: string): string {
    return `sks${process.pid}-${place}`;
  }

  private host(name: string): Host {
    const host = this.hosts.get(name);
    if (!host) throw new Error(`there is no host ${name}`);
    return host;
  }

  private async addPlace(name: string): Promise<void> {
    await runOrThrow(systemCommand, 'ip', ['netns', 'add', this.namespaceOf(name)]);
    this.places.push(name);
  }

  private async plugIn(name: string, site: string, address: string): Promise<void> {
    await this.addPlace(name);
    await this.sh(
      site,
      `ip link add to-${name} type veth peer name eth0 netns ${this.namespaceOf(name)}
      ip link set to-${name} master lan up`,
    );
    await this.sh(name, `ip addr add ${address}/24 dev eth0 && ip link set eth0 up && ip link set lo up`);
  }

  private socketMaker(name: string): OpenSocket {
    const args = [`--net=/run/netns/${this.namespaceOf(name)}`, process.execPath, '-e', SOCKET_MAKER];
    const child = spawn('nsenter', args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] });
    this.children.push(child);
    let serial = 0;
    child.on('message', (reply: { id: number; error?: string }, socket) =>
      child.emit(`${reply.id}`, reply.error, socket),
    );
    return async (address, port) => {
      const id = ++serial;
      child.send({ id, address, port });
      const [error, socket] = (await once(child, `${id}`)) as [string | undefined, Socket];
      if (error !== undefined) throw new Error(error);
      return socket;
    };
  }

  private loggerOf(name: string): Logger {
    const write = (message: string, fields?: object) =>
      void this.log.push(`${name}: ${message} ${JSON.stringify(fields ?? {})}`);
    const log: Logger = { ...silentLogger, info: write, warn: write, error: write, child: () => log };
    return log;
  }
}
