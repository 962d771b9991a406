/**
 * Chooses the path to each other node, and keeps the probes and tunnels behind that choice running. `NodeNetwork` calls
 * {@link PathManager.prepare} before it plans routes and {@link PathManager.activate} after it has set them; the calls
 * never overlap.
 */
import { join } from 'node:path';
import type { FaultReporter } from '../../../api/problems/node-faults.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { parseAddress, requireNetwork, type IpAddress, type IpNetwork } from '../../../base/ip-address.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Random } from '../../../base/random.js';
import type { Command } from '../../../platform/host/command.js';
import {
  CARRIERS,
  IPV6_MIN_MTU,
  macOf,
  type Carrier,
  type NetworkSettings,
  type Observed,
  type Peer,
  type Self,
  type TunnelDevices,
} from '../model.js';
import { mtusOf, type Mtus } from '../mtu.js';
import { isOnLink, uplinkOf } from '../plan.js';
import { hasWireguard } from '../wireguard/device.js';
import type { Surroundings } from '../wireguard/endpoints.js';
import { loadKeyPair, newKeyPair, type KeyPair } from '../wireguard/keys.js';
import { needsTunnel, Tunnels } from '../wireguard/tunnels.js';
import { routeOf, statusOf } from './describe.js';
import { Gathered } from './gathered.js';
import { MAX_ADDRESSES, type Announcement, type PathMesh } from './mesh.js';
import { TICK_MS } from './pair.js';
import { probeAddress } from './plan-probe-routes.js';
import { lackOfWireguard, mustEncrypt } from './policy.js';
import { ProbeRouting } from './probe-routing.js';
import { openUdpSocket, ProbeSockets, type OpenSocket } from './probe-sockets.js';
import { Prober } from './prober.js';
import { announcementOf, type Remote } from './remote.js';
import { clearPathOf, Remotes } from './remotes.js';
import { SavedPaths, type SavedPath } from './saved-paths.js';
import type { PathStatus } from './status.js';

export interface PathSupport {
  readonly mesh: PathMesh;
  readonly random: Random;
  /** Addresses of this machine at which others might reach it. */
  readonly addresses: () => readonly string[];
  readonly openSocket?: OpenSocket;
}

export interface PathManagerDeps extends PathSupport {
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly command: Command;
  /** The kernel no longer matches the chosen paths. */
  readonly wake: () => void;
  readonly onStatusChange: () => void;
}

export interface PathOptions {
  readonly nodeName: string;
  readonly stateDir: string;
  readonly port: number;
  readonly settings: NetworkSettings;
}

export interface Routing {
  /** The peers with their routes. */
  readonly peers: readonly Peer[];
  readonly devices: TunnelDevices;
  /** A device was created or deleted since the kernel was observed. */
  readonly hasChangedLinks: boolean;
}

/** How long VXLAN to a node is kept after their path has moved into a tunnel. */
const VXLAN_LINGER_MS = 5_000;
const KEY_FILE = 'wireguard.key';
/** How often a machine without WireGuard checks whether it has been installed. */
const INSTALL_CHECK_MS = 25_000;

const needsVxlan = ({ pair, isRunning }: Remote) =>
  pair.probed.includes('vxlan') && (isRunning || pair.current !== 'direct');

export class PathManager {
  private readonly probeKeys: KeyPair;
  private readonly remotes: Remotes;
  private readonly prober: Prober;
  private readonly sockets: ProbeSockets;
  private readonly routing: ProbeRouting;
  private readonly tunnels: Tunnels;
  private readonly statusNews: Gathered;
  private readonly demands = new WeakMap<Remote, string>();
  private readonly lastClearMs = new WeakMap<Remote, number>();
  private readonly statuses = new WeakMap<Remote, PathStatus>();
  private mtus: Mtus | undefined;
  private hasWireguard = false;
  private checkedMs = -Infinity;
  private announcement: Announcement | undefined;
  /** Probes can be sent. */
  private isActive = false;
  private problem: string | undefined;
  private cancels: Cancel[] = [];

  static async start(deps: PathManagerDeps, options: PathOptions): Promise<PathManager> {
    const file = new SavedPaths(join(options.stateDir, 'paths.json'), deps.log);
    const keys = await loadKeyPair(join(options.stateDir, KEY_FILE), deps.random);
    const manager = new PathManager(deps, options, keys, file, await file.load());
    manager.listen();
    return manager;
  }

  private constructor(
    private readonly deps: PathManagerDeps,
    private readonly options: PathOptions,
    private readonly keys: KeyPair,
    private readonly file: SavedPaths,
    saved: Map<string, SavedPath>,
  ) {
    const { openSocket = openUdpSocket } = deps;
    this.probeKeys = newKeyPair(deps.random);
    this.statusNews = this.gather(deps.onStatusChange);
    this.routing = new ProbeRouting(deps, options.settings);
    this.tunnels = new Tunnels(
      { ...deps, openSocket, remoteOf: (id) => this.remotes.withId(id) },
      { publicKey: keys.publicKey, keyFile: join(options.stateDir, KEY_FILE), port: options.port },
    );
    this.remotes = new Remotes({
      mesh: deps.mesh,
      probeKeys: this.probeKeys,
      saved,
      onNews: (remote) => this.tunnels.retry(remote),
      onGone: (remote) => {
        this.tunnels.forget(remote);
        this.statusNews.ask();
      },
    });
    this.sockets = new ProbeSockets(openSocket, (carrier, source, packet) => {
      const remote = this.remotes.withProbeAddress(source);
      if (remote) this.prober.receive(remote, carrier, packet);
    });
    this.prober = new Prober(
      {
        clock: deps.clock,
        remotes: this.remotes.byName,
        send: (remote, carrier, packet) => {
          if (carrier === 'stream' && !this.tunnels.mayProbeStream(remote)) return;
          this.sockets.send(carrier, probeAddress(remote.peer.podCIDR, carrier), packet);
        },
        maxMtu: (remote, carrier) => this.maxMtu(remote, carrier),
        endpointOf: (remote) => this.tunnels.endpointOf(remote),
        onNewEndpoint: (remote) => this.tunnels.retry(remote),
        touched: (remote) => this.review(remote),
      },
      { name: options.nodeName, probeKey: this.probeKeys.publicKey },
    );
  }

  /** Leaves devices and routes in place. */
  stop(): void {
    for (const cancel of this.cancels.splice(0)) cancel();
    this.sockets.close();
    // The rest of the agent may take a while to stop, and the others must not take that for a broken path.
    this.deps.mesh.setAttribute('tunnel', undefined);
  }

  paths(): PathStatus[] {
    return [...this.remotes.byName.values()]
      .map((remote) => this.statusOf(remote))
      .toSorted((a, b) => (a.node < b.node ? -1 : 1));
  }

  /** Some path must be encrypted, and this machine lacks the programs. */
  get lacksEncryption(): boolean {
    if (this.hasWireguard) return false;
    const { mode } = this.options.settings;
    return [...this.remotes.byName.values()].some(({ pair, link }) => pair.policy.strict || mustEncrypt(mode, link));
  }

  /** `verify`: also check what only others would have changed. */
  async prepare(self: Self, peers: readonly Peer[], observed: Observed, verify: boolean): Promise<Routing> {
    const { settings, nodeName, port } = this.options;
    const { links } = observed;
    const podCIDR = requireNetwork(self.podCIDR);
    if (verify || !this.announcement) await Promise.all([this.routing.ensureRules(podCIDR), this.checkInstallation()]);
    const uplink = uplinkOf(links, self.own ?? self.address);
    const ipv6 = uplink?.publicIpv6?.slice(0, 2) ?? [];
    const mtus = mtusOf(settings, uplink, self.ipv6 !== undefined);
    const own = new Set(links.flatMap(({ addresses }) => addresses.map((entry) => entry.split('/')[0])));
    const around: Surroundings = {
      isOnLink: (address) => isOnLink(settings, links, address),
      isOwn: (address) => own.has(address),
      hasIpv6: ipv6.length > 0,
      podRanges: [settings.clusterCidr, ...(self.ipv6 ? [self.ipv6.prefix] : [])].map(requireNetwork),
    };
    const says: Announcement = {
      mode: settings.mode,
      ...(this.routing.isUsable ? { probeKey: this.probeKeys.publicKey } : {}),
      ...(this.hasWireguard ? { publicKey: this.keys.publicKey } : {}),
      port,
      addresses: this.otherAddresses(self, ipv6),
      mtu: mtus.wireguard,
    };
    this.mtus = mtus;
    this.announcement = says;
    const routes = new Map(observed.routes.map((route) => [route.dst, route]));
    const pathInKernel = ({ podCIDR }: Peer) => clearPathOf(routes.get(podCIDR), settings.vxlanDevice);
    this.remotes.update(peers, { name: nodeName, says, around, pathInKernel });
    const remotes = [...this.remotes.byName.values()];
    for (const remote of remotes) this.demands.set(remote, this.demandOf(remote));
    this.deps.faults?.set('EncryptionUnavailable', this.lacksEncryption ? lackOfWireguard(nodeName) : undefined);
    const routed = remotes.map((remote) => ({
      ...remote.peer,
      route: routeOf(remote, this.remotes.byName) ?? null,
      keepsVxlan: this.hasJustLeftVxlan(remote, observed) || needsVxlan(remote),
    }));
    const mtu = Math.max(IPV6_MIN_MTU, mtus.wireguard);
    const hasChangedLinks = await this.tunnels.apply({ remotes, peers: routed, links, podCIDR, mtu, around });
    return { peers: routed, devices: this.tunnels.devices, hasChangedLinks };
  }

  /** Returns whether something failed that is worth another attempt soon. */
  async activate(self: Self, { peers, devices }: Routing): Promise<boolean> {
    const { mesh, log } = this.deps;
    const podCIDR = requireNetwork(self.podCIDR);
    const remotes = [...this.remotes.byName.values()];
    let { problem } = this.tunnels;
    if (this.routing.isUsable) {
      const direct = remotes.filter(({ link }) => link !== 'none').map(({ peer }) => peer);
      await this.routing.ensureRoutes({ direct, vxlan: peers.filter(({ keepsVxlan }) => keepsVxlan), devices });
      await this.listenAt(podCIDR, devices).catch((error: unknown) => {
        problem ??= `cannot listen for probes: ${errorText(error)}`;
      });
    }
    this.isActive = true;
    // This is announced only now, so that the probes of a node that sees the announcement are answered.
    mesh.setAttribute('tunnel', this.announcement);
    for (const remote of remotes) {
      if (this.prober.hurry(remote)) this.tunnels.advance(remote);
      this.review(remote);
    }
    await this.file.save(this.remotes.toSave());
    const isNew = problem !== undefined && problem !== this.problem;
    if (problem !== undefined && isNew) log.warn(problem);
    this.problem = problem;
    return isNew;
  }

  private listen(): void {
    const { clock, mesh, wake } = this.deps;
    const tick = () => {
      if (!this.isActive) return;
      for (const remote of this.prober.tick()) this.tunnels.advance(remote);
    };
    let members = '';
    const meshNews = this.gather(() => {
      const relevant = mesh.peers().map(({ id, liveness, observedHosts, attributes }) => {
        const { tunnel, displaced } = attributes;
        return [id, liveness === 'dead', observedHosts, tunnel, displaced];
      });
      const before = members;
      members = JSON.stringify(relevant, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value));
      if (members !== before) wake();
    });
    this.cancels = [
      clock.interval(TICK_MS, tick),
      mesh.onChange(meshNews.ask),
      this.tunnels.listen(),
      meshNews.cancel,
      this.statusNews.cancel,
    ];
  }

  private gather(work: () => void): Gathered {
    return new Gathered(this.deps.clock, () => this.remotes.byName.size, work);
  }

  private async listenAt(podCIDR: IpNetwork, devices: TunnelDevices): Promise<void> {
    for (const carrier of CARRIERS) {
      const hasCarrier = carrier === 'direct' || carrier === 'vxlan' || devices[carrier] !== undefined;
      if (hasCarrier) await this.sockets.listen(carrier, probeAddress(podCIDR, carrier));
    }
  }

  private async checkInstallation(): Promise<void> {
    const nowMs = this.deps.clock.monotonicMs();
    if (this.hasWireguard || nowMs - this.checkedMs < INSTALL_CHECK_MS) return;
    this.hasWireguard = await hasWireguard(this.deps.command);
    this.checkedMs = nowMs;
  }

  private otherAddresses(self: Self, ipv6: readonly string[]): IpAddress[] {
    const others = [...ipv6, ...this.deps.addresses()].filter((address) => address !== self.address);
    return others.flatMap((address) => parseAddress(address) ?? []).slice(0, MAX_ADDRESSES);
  }

  private maxMtu(remote: Remote, carrier: Carrier): number {
    const { pod = IPV6_MIN_MTU, vxlan = IPV6_MIN_MTU, wireguard = IPV6_MIN_MTU } = this.mtus ?? {};
    if (carrier === 'direct' || carrier === 'vxlan') return carrier === 'direct' ? pod : vxlan;
    return Math.min(wireguard, announcementOf(remote)?.mtu ?? wireguard);
  }

  /** The other node still sends by VXLAN until it has followed, and so does this one's IPv6 until its routes have. */
  private hasJustLeftVxlan(remote: Remote, { forwarding }: Observed): boolean {
    const { pair, peer } = remote;
    const isClear = pair.current === 'direct' || pair.current === 'vxlan';
    if (isClear || pair.policy.strict || !forwarding.has(macOf(peer.address))) return false;
    return this.deps.clock.monotonicMs() - (this.lastClearMs.get(remote) ?? -Infinity) < VXLAN_LINGER_MS;
  }

  /** What must be configured in the kernel for a node. */
  private demandOf(remote: Remote): string {
    const route = routeOf(remote, this.remotes.byName);
    const lanes = [needsTunnel(remote), needsVxlan(remote), remote.pair.works('wireguard')];
    return [route?.carrier, route?.relay?.name, route?.mtu, ...lanes].join();
  }

  private review(remote: Remote): void {
    const path = remote.pair.current;
    if (path === 'direct' || path === 'vxlan') this.lastClearMs.set(remote, this.deps.clock.monotonicMs());
    if (this.demandOf(remote) !== this.demands.get(remote)) this.deps.wake();
    const [before, status] = [this.statuses.get(remote), this.statusOf(remote)];
    const differs = (...keys: (keyof PathStatus)[]) => keys.some((key) => before?.[key] !== status[key]);
    if (!differs('path', 'via', 'encrypted', 'reachable', 'reason', 'mtu', 'sameLink')) return;
    this.statuses.set(remote, status);
    if (differs('path', 'via', 'reason')) this.tell(status);
    this.statusNews.ask();
  }

  private tell({ node, path, via, reason, reachable, encrypted }: PathStatus): void {
    const { log } = this.deps;
    if (reachable === false) log.warn('the pods of a node are unreachable', { node, reason });
    else if (path === 'none') return;
    else if (!encrypted && reason !== undefined && via === undefined)
      log.warn('pod traffic to a node is not encrypted', { node, path, reason });
    else
      log.info('path to a node', {
        node,
        path,
        encrypted,
        ...(via === undefined ? {} : { via }),
        ...(reason === undefined ? {} : { reason }),
      });
  }

  private statusOf(remote: Remote): PathStatus {
    const { nodeName: self, port, settings } = this.options;
    const around = { self, port, vxlanPort: settings.vxlanPort, tunnelProblem: this.problem };
    return statusOf(remote, this.remotes.byName, around);
  }
}
