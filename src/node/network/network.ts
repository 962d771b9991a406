/**
 * The pod network of one node: a bridge with this node's pod CIDR, and routes to every other node's, learnt from Node
 * objects. One level-triggered loop: whatever changed, it compares the kernel with what must be and mends the
 * difference, also on an interval in case others changed it.
 */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { FaultReporter } from '../../api/problems/node-faults.js';
import type { Command } from '../../platform/host/command.js';
import { formatIp, parseCidr, type Cidr } from '../../base/ipv4.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Metrics } from '../../base/metrics.js';
import type { Node } from '../../api/types/core-v1.js';
import { Controller } from '../../client/controller.js';
import type { Informer } from '../../client/informer.js';
import { ProblemReporter, type ProblemReporterDeps } from '../../client/problem-reporter.js';
import { address6, type ClusterIpv6 } from '../../api/skein/cluster-ipv6.js';
import { attachedAddresses, attachSandbox, detachSandbox, type Attachment } from './attachment.js';
import { gatewayOf, gatewayOf6 } from './cidr.js';
import { loadIdentity, saveIdentity, type Identity } from './identity.js';
import { AddressPool } from './ipam.js';
import type { KernelEvents } from './kernel-events.js';
import type { NetworkSettings, Peer, RouteMode } from './model.js';
import type { Netlink } from './netlink/program.js';
import type { PathManager, PathSupport } from './paths/manager.js';
import type { PathStatus, PathView } from './paths/status.js';
import { internalIp, ipv6CidrOf, isForeign, isRoutedAlike, peerOf } from './peers.js';
import { Reconciler } from './reconciler.js';

export interface NetworkOptions {
  readonly nodeName: string;
  /**
   * The range that contains all nodes' pod CIDRs; traffic that leaves it is masqueraded. `10.244.0.0/16` by default.
   */
  readonly clusterCidr?: string;
  /** The range of cluster IPs, in which the machine should have no routes or addresses. */
  readonly serviceCidr?: string;
  /** `auto` by default. */
  readonly mode?: RouteMode;
  /** See `NetworkSettings`; none by default. */
  readonly routedFrom?: readonly string[] | undefined;
  /** Address claims and the pod CIDR are kept here; survives restarts. */
  readonly stateDir: string;
  /** `skein0` by default. */
  readonly bridge?: string;
  /** `skein.vxlan` by default. */
  readonly vxlanDevice?: string;
  /** VXLAN network identifier; 1 by default. */
  readonly vni?: number;
  /** UDP port of VXLAN; 8472 by default. */
  readonly vxlanPort?: number;
  /** UDP port of WireGuard; 7444 by default. */
  readonly wireguardPort?: number;
  /** See `NetworkSettings`; none by default. */
  readonly hostPorts?: readonly number[];
  /** See `NetworkSettings`; none by default. */
  readonly unmasqueradedPorts?: readonly number[];
  /**
   * TCP ports on which other machines connect to this one: its firewall is checked for them, and for
   * {@link NetworkDeps.servedPorts}.
   */
  readonly openPorts?: readonly number[];
  /** MTU of pods in bytes; 0, the default, derives it from the uplink. */
  readonly mtu?: number;
  /** How often the kernel's state is verified when nothing changed, in milliseconds; 30,000 by default. */
  readonly verifyIntervalMs?: number;
}

export interface NetworkDeps extends ProblemReporterDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly faults?: FaultReporter;
  readonly metrics: Metrics;
  readonly command: Command;
  /**
   * A faster way to connect pods, whose program may be kept at that path. Where it cannot be had, `command` does it.
   */
  readonly openNetlink?: (path: string) => Promise<Netlink & { close(): void }>;
  /** Started and stopped by the caller. */
  readonly nodes: Informer<Node>;
  /**
   * Sources that immediately report when others change what was set up here; without them the next check notices it.
   */
  readonly events?: readonly Pick<KernelEvents<string>, 'onChange'>[];
  /** TCP ports at which this machine serves clients now. */
  readonly servedPorts?: () => Promise<Iterable<number>>;
  /** An address that the machine itself has; without this the node's is. */
  readonly ownAddress?: () => string;
  /** The cluster's IPv6, once it has one; without this it never does. */
  readonly ipv6?: { readonly current: ClusterIpv6 | undefined; onChange(listener: () => void): () => void };
  /** What probes and tunnels need. Without it, routes go by the nodes' addresses and nothing is encrypted. */
  readonly paths?: PathSupport;
  /**
   * Called with the bridge's address when the bridge was made or found in place, and when {@link NodeNetwork.address6}
   * changes.
   */
  readonly onReady?: (gateway: string) => void;
}

/** The node has no pod CIDR yet, or the bridge could not be made yet: try again later. */
export class NetworkNotReadyError extends Error {
  readonly code = 'ERR_NETWORK_NOT_READY';
}

type AttachHook = (sandboxId: string, pid: number, address: string) => Promise<void> | undefined;

const KEY = 'network';
/** Time until a change is verified, in milliseconds. */
const SETTLE_MS = 1000;
const RELAY_FILE = 'netlink-relay';
const WIREGUARD_PORT = 7444;

export { internalIp };

/** Implements `PodNetwork` of node/runtime. `attach` and `detach` may overlap for different sandboxes. */
export class NodeNetwork implements Service, PathView {
  readonly name = 'network';
  private readonly settings: NetworkSettings;
  private readonly reconciler: Reconciler;
  private pathManager: PathManager | undefined;
  private readonly pathListeners = new Set<() => void>();
  /** What has triggered the next pass. */
  private readonly causes = new Set<'path' | 'other'>();
  private verifiedMs = -Infinity;
  private readonly pool: AddressPool;
  private readonly controller: Controller;
  private netlink: (Netlink & { close(): void }) | undefined;
  private identity: Identity | undefined;
  private mtu: number | undefined;
  private hasIpv6 = false;
  private reportedAddress6: string | undefined;
  /** The attachments of this run, by sandbox. */
  private readonly attached = new Map<string, { readonly pid: number; readonly addresses: readonly string[] }>();
  private afterAttach: AttachHook | undefined;
  private readonly problems: ProblemReporter;
  private ignoreEvents: () => void = () => undefined;

  constructor(
    private readonly deps: NetworkDeps,
    private readonly options: NetworkOptions,
  ) {
    this.settings = {
      clusterCidr: options.clusterCidr ?? '10.244.0.0/16',
      serviceCidr: options.serviceCidr,
      mode: options.mode ?? 'auto',
      routedFrom: options.routedFrom,
      bridge: options.bridge ?? 'skein0',
      vxlanDevice: options.vxlanDevice ?? 'skein.vxlan',
      vni: options.vni ?? 1,
      vxlanPort: options.vxlanPort ?? 8472,
      hostPorts: options.hostPorts ?? [],
      agentPorts: options.openPorts ?? [],
      unmasqueradedPorts: options.unmasqueradedPorts ?? [],
      mtu: options.mtu ?? 0,
    };
    this.problems = new ProblemReporter(deps);
    const ports = { tcp: options.openPorts ?? [], wireguard: options.wireguardPort ?? WIREGUARD_PORT };
    this.reconciler = new Reconciler(deps, this.settings, ports);
    this.pool = new AddressPool(join(options.stateDir, 'addresses'));
    this.controller = new Controller(deps, {
      name: 'network',
      fault: 'PodNetworkFailing',
      waitFor: [],
      reconcile: async () => {
        const verifyMs = options.verifyIntervalMs ?? 30_000;
        const isOnlyPath = this.causes.has('path') && !this.causes.has('other');
        this.causes.clear();
        const changed = await this.apply(isOnlyPath && deps.clock.monotonicMs() - this.verifiedMs < verifyMs);
        // Others (the proxy, Docker) write at the same time as we do when a machine starts: check again soon.
        return { requeueAfterMs: changed ? Math.min(SETTLE_MS, verifyMs) : verifyMs };
      },
    });
  }

  /**
   * On a machine that had pods before, resolves when they can have their addresses again. Else the bridge is made in
   * the background as soon as the pod CIDR is known.
   */
  async start(): Promise<void> {
    await mkdir(this.options.stateDir, { recursive: true, mode: 0o700 });
    await this.pool.load();
    try {
      this.netlink = await this.deps.openNetlink?.(join(this.options.stateDir, RELAY_FILE));
    } catch (error) {
      this.deps.log.info('the netlink relay is unavailable: attaching pods with `ip`, which is slower', {
        reason: errorText(error),
      });
    }
    this.identity = await loadIdentity(this.options.stateDir, this.deps.log);
    const wake = () => this.wake('other');
    this.deps.nodes.addHandler({
      onUpsert: (node, before) => (before && isRoutedAlike(node, before) ? undefined : wake()),
      onDelete: wake,
    });
    // Routes are lost when programs tidy up (systemd-networkd at each start), and with the address that they leave by.
    const ignore = [...(this.deps.events ?? []), this.deps.ipv6].map((source) => source?.onChange(wake));
    this.ignoreEvents = () => ignore.forEach((stop) => stop?.());
    if (this.identity) {
      await this.apply(false).catch((error: unknown) => {
        this.deps.log.warn('the pod network is not ready yet; trying again', { error: errorText(error) });
      });
    }
    wake();
    await this.controller.start();
  }

  /** Leaves the kernel's state alone, so that pods keep their network while the agent restarts. */
  async stop(): Promise<void> {
    this.ignoreEvents();
    await this.controller.stop();
    this.pathManager?.stop();
    this.pathManager = undefined;
    this.netlink?.close();
  }

  /** Removes everything made in the kernel. For decommissioning; call it after {@link stop}. */
  async cleanup(): Promise<void> {
    await this.reconciler.remove();
  }

  paths(): readonly PathStatus[] {
    return this.pathManager?.paths() ?? [];
  }

  get lacksEncryption(): boolean {
    return this.pathManager?.lacksEncryption ?? false;
  }

  onPathChange(listener: () => void): Cancel {
    this.pathListeners.add(listener);
    return () => void this.pathListeners.delete(listener);
  }

  /** Sets what runs when a network namespace has been connected, before its pod starts. It must not reject. */
  onAttach(hook: AttachHook): void {
    this.afterAttach = hook;
  }

  /** True once pods can be attached. */
  get ready(): boolean {
    return this.identity !== undefined && this.mtu !== undefined;
  }

  /** This machine's own address in its IPv6 network, which pods and the other machines reach; undefined without one. */
  get address6(): string | undefined {
    const ipv6 = this.hasIpv6 ? this.identity?.ipv6 : undefined;
    return ipv6 && gatewayOf6(ipv6.podCIDR);
  }

  /**
   * The addresses that a sandbox gets when it is attached. Throws {@link NetworkNotReadyError} or
   * `AddressesExhaustedError`.
   */
  async reserve(sandboxId: string): Promise<readonly string[]> {
    const { identity, cidr } = this.usable();
    const address = await this.pool.claim(sandboxId, cidr);
    const ipv6 = this.ipv6Of(identity, address);
    return [address, ...(ipv6 ? [ipv6.address] : [])];
  }

  /**
   * Connects the network namespace of process `pid` and returns the pod's addresses. Idempotent. Throws
   * {@link NetworkNotReadyError}, `AddressesExhaustedError` or `CommandError`; a failure holds no more addresses than
   * before.
   */
  async attach(sandboxId: string, pid: number): Promise<readonly string[]> {
    const { command, clock, log, metrics } = this.deps;
    const known = this.attached.get(sandboxId);
    const present = this.pool.addressOf(sandboxId) ?? (await this.adopt(sandboxId, pid));
    const { identity, cidr, mtu } = this.usable();
    if (known?.pid === pid) return known.addresses;
    const began = clock.monotonicMs();
    const address = await this.pool.claim(sandboxId, cidr);
    // The pod may have given itself further addresses, such as that of a tunnel.
    let addresses = (present ? await attachedAddresses(pid) : []).filter((one) => one === address || one.includes(':'));
    if (!addresses.includes(address)) {
      const ipv6 = this.ipv6Of(identity, address);
      const to = { bridge: this.settings.bridge, gateway: formatIp(gatewayOf(cidr)), address, mtu, pid, ipv6 };
      try {
        await attachSandbox({ command, log, netlink: this.netlink }, sandboxId, {
          ...to,
          replace: known !== undefined,
        });
      } catch (error) {
        await detachSandbox(command, sandboxId);
        if (!present) await this.pool.release(sandboxId);
        throw error;
      }
      addresses = [address, ...(ipv6 ? [ipv6.address] : [])];
      await this.afterAttach?.(sandboxId, pid, address);
    }
    this.attached.set(sandboxId, { pid, addresses });
    metrics
      .histogram('skein_network_attach_seconds', 'Time to connect a sandbox to the pod network')
      .observe((clock.monotonicMs() - began) / 1000);
    return addresses;
  }

  /**
   * A sandbox that is still running from before and is not recorded (the data directory was deleted) keeps its address
   * until it is gone: if another pod got the address, both would respond to it.
   */
  private async adopt(sandboxId: string, pid: number): Promise<string | undefined> {
    const [address] = await attachedAddresses(pid);
    return address === undefined ? undefined : this.pool.adopt(sandboxId, address);
  }

  /** Frees what {@link attach} took. Does nothing for an unknown sandbox. */
  async detach(sandboxId: string): Promise<void> {
    this.attached.delete(sandboxId);
    if (this.pool.addressOf(sandboxId) === undefined) return;
    await detachSandbox(this.deps.command, sandboxId);
    await this.pool.release(sandboxId);
  }

  async handOver(fromSandboxId: string, toSandboxId: string): Promise<void> {
    if (this.pool.addressOf(fromSandboxId) === undefined || this.pool.addressOf(toSandboxId) !== undefined) return;
    this.attached.delete(fromSandboxId);
    await detachSandbox(this.deps.command, fromSandboxId);
    await this.pool.transfer(fromSandboxId, toSandboxId);
  }

  /** Frees the addresses of sandboxes that no longer exist; for the time after a crash. */
  async retain(sandboxIds: Iterable<string>): Promise<void> {
    const live = new Set(sandboxIds);
    for (const sandboxId of this.pool.sandboxes) if (!live.has(sandboxId)) await this.detach(sandboxId);
  }

  private usable(): { readonly identity: Identity; readonly cidr: Cidr; readonly mtu: number } {
    const { identity, mtu } = this;
    const cidr = identity && parseCidr(identity.podCIDR);
    if (!cidr || mtu === undefined) throw new NetworkNotReadyError('the pod network of this node is not ready');
    return { identity, cidr, mtu };
  }

  private ipv6Of({ podCIDR, ipv6 }: Identity, address: string): Attachment['ipv6'] {
    const second = this.hasIpv6 && ipv6 ? address6(ipv6.podCIDR, podCIDR, address) : undefined;
    return ipv6 && second ? { gateway: gatewayOf6(ipv6.podCIDR), address: second } : undefined;
  }

  private wake(cause: 'path' | 'other'): void {
    this.causes.add(cause);
    this.controller.queue.add(KEY);
  }

  private async apply(isUrgent: boolean): Promise<boolean> {
    const identity = await this.refreshIdentity();
    if (!identity) return false;
    const self = { ...identity, own: this.deps.ownAddress?.() ?? identity.address };
    const invalid = new Map<string, string>();
    const peers = this.peers(identity, invalid);
    if (peers?.length) this.pathManager ??= await this.startPathManager();
    const outcome = await this.reconciler.run({ self, peers, paths: this.pathManager, isUrgent });
    if (!isUrgent) this.verifiedMs = this.deps.clock.monotonicMs();
    const wasReady = this.ready;
    this.mtu = outcome.podMtu;
    this.hasIpv6 = outcome.hasIpv6;
    const cidr = parseCidr(identity.podCIDR);
    const had6 = this.reportedAddress6;
    this.reportedAddress6 = this.address6;
    if (cidr && (!wasReady || this.reportedAddress6 !== had6)) this.deps.onReady?.(formatIp(gatewayOf(cidr)));
    this.reportUnrouted(new Map([...invalid, ...outcome.unrouted]));
    return outcome.changed;
  }

  /** Loaded on demand: a single machine needs none of it. */
  private async startPathManager(): Promise<PathManager | undefined> {
    const { paths, clock, log, command, faults } = this.deps;
    if (!paths) return undefined;
    const { nodeName, stateDir, wireguardPort: port = WIREGUARD_PORT } = this.options;
    const onStatusChange = () => this.pathListeners.forEach((listener) => listener());
    const manager = await import('./paths/manager.js');
    return manager.PathManager.start(
      { ...paths, clock, log, command, ...(faults && { faults }), wake: () => this.wake('path'), onStatusChange },
      { nodeName, stateDir, port, settings: this.settings },
    );
  }

  /** Routes are taken away only once the whole list of nodes is known. */
  private peers({ podCIDR, ipv6 }: Identity, unrouted: Map<string, string>): Peer[] | undefined {
    if (!this.deps.nodes.hasSynced) return undefined;
    const ranges = { cluster: this.settings.clusterCidr, own: podCIDR };
    const ranges6 = ipv6 && { cluster: ipv6.prefix, own: ipv6.podCIDR };
    return this.deps.nodes.list().flatMap((node) => {
      const name = node.metadata.name;
      const peer = name === this.options.nodeName ? undefined : peerOf(node, ranges, ranges6);
      if (typeof peer === 'string') unrouted.set(name, peer);
      return typeof peer === 'object' ? [{ ...peer, isForeign: isForeign(node) }] : [];
    });
  }

  private reportUnrouted(unrouted: ReadonlyMap<string, string>): void {
    this.problems.report(
      [...unrouted].flatMap(([name, why]) => {
        const object = this.deps.nodes.get('', name);
        const message = `${this.options.nodeName} has no route to the pods of this node: ${why}`;
        return object ? [{ object, reason: 'FailedToCreateRoute', message }] : [];
      }),
    );
  }

  private async refreshIdentity(): Promise<Identity | undefined> {
    const node = this.deps.nodes.get('', this.options.nodeName);
    const podCIDR = node?.spec?.podCIDR;
    const address = node && internalIp(node);
    if (!podCIDR || !address) return this.identity;
    const prefix = this.deps.ipv6?.current?.prefix ?? this.identity?.ipv6?.prefix;
    const podCIDR6 = ipv6CidrOf(node);
    const ipv6 = prefix !== undefined && podCIDR6 !== undefined ? { prefix, podCIDR: podCIDR6 } : undefined;
    const identity: Identity = { podCIDR, address, ...(ipv6 ? { ipv6 } : {}) };
    if (isDeepStrictEqual(identity, this.identity)) return identity;
    await saveIdentity(this.options.stateDir, identity);
    this.identity = identity;
    return identity;
  }
}

/** For a machine that leaves its cluster: removes the pod network and its saved state. */
export async function removeNetwork(...[deps, options]: ConstructorParameters<typeof NodeNetwork>): Promise<void> {
  await new NodeNetwork(deps, options).cleanup();
  await rm(options.stateDir, { recursive: true, force: true });
}
