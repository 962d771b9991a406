/**
 * This node's two WireGuard devices, each created when it is first needed: one that sends UDP, and one whose datagrams
 * travel in the agents' streams. A peer has only one endpoint, so with a single device UDP could not be tried while a
 * stream is in use.
 */
import type { Cancel } from '../../../base/clock.js';
import type { IpNetwork } from '../../../base/ip-address.js';
import { errorText } from '../../../base/log.js';
import type { Command } from '../../../platform/host/command.js';
import { isTunnelDevice, type ObservedInterface, type Peer, type TunnelDevices } from '../model.js';
import type { PathMesh } from '../paths/mesh.js';
import { announcementOf, type Remote } from '../paths/remote.js';
import { WireguardDevice } from './device.js';
import { candidateEndpoints, hostOf, type Endpoint, type Surroundings } from './endpoints.js';
import type { PublicKey } from './keys.js';
import { allowedIpsOf, deviceName, networksOf, type ObservedPeer, type WantedPeer } from './plan.js';
import { Puncher } from './puncher.js';
import { Streams, type StreamsDeps } from './streams.js';

export interface TunnelsDeps extends StreamsDeps {
  readonly command: Command;
  readonly mesh: PathMesh;
}

export interface TunnelInput {
  readonly remotes: readonly Remote[];
  /** The same nodes, with their routes. */
  readonly peers: readonly Peer[];
  readonly links: readonly ObservedInterface[];
  readonly podCIDR: IpNetwork;
  readonly mtu: number;
  readonly around: Surroundings;
}

/** Keeps NAT mappings open while the agent, whose probes do so otherwise, is down. */
const KEEPALIVE_SECONDS = 20;
/** A session this young has had no time to show in probes. */
const FRESH_HANDSHAKE_SECONDS = 2;
/** How often a relay reads its peers' endpoints. */
const REFRESH_MS = 2_000;

const keyOf = (remote: Remote) => announcementOf(remote)?.publicKey;
const mayUseTunnel = ({ pair }: Remote) =>
  pair.allows('wireguard') || pair.probed.some((path) => path !== 'direct' && path !== 'vxlan');

/** Silence on a shared link starts no device while the other agent is down. */
export const needsTunnel = ({ pair, isRunning }: Remote): boolean =>
  pair.probed.includes('wireguard') && (isRunning || pair.current !== 'direct');

/**
 * The node's packets come from an address of its own on this link, and its InternalIP is on this link too. An endpoint
 * on this link does not show that by itself: it may be a NAT router with the node behind it.
 */
export function isNeighbour(remote: Remote, around: Pick<Surroundings, 'isOnLink'>): boolean {
  const host = remote.endpoint && hostOf(remote.endpoint);
  if (host === undefined || remote.link === 'none' || !around.isOnLink(host)) return false;
  return [remote.peer.address, ...(announcementOf(remote)?.addresses ?? [])].includes(host);
}

export class Tunnels {
  /** Why a device could not be set up at the last attempt. */
  problem: string | undefined;
  private readonly udp: WireguardDevice;
  private readonly streamed: WireguardDevice;
  private readonly puncher: Puncher;
  private readonly streams: Streams;
  private refreshedMs = -Infinity;

  constructor(
    private readonly deps: TunnelsDeps,
    private readonly options: { readonly publicKey: PublicKey; readonly keyFile: string; readonly port: number },
  ) {
    this.udp = new WireguardDevice(deps.command, 'wireguard', deviceName('wireguard', options.publicKey));
    this.streamed = new WireguardDevice(deps.command, 'stream', deviceName('stream', options.publicKey));
    this.streams = new Streams(deps);
    this.puncher = new Puncher({
      ...deps,
      hasSession: (remote) => {
        const peer = this.stateOf(remote);
        return peer && peer.handshakeAt > 0;
      },
    });
  }

  listen(): Cancel {
    const cancels = [this.puncher.listen(), this.streams.listen()];
    return () => cancels.forEach((cancel) => cancel());
  }

  get devices(): TunnelDevices {
    return { wireguard: this.udp.state && this.udp.name, stream: this.streamed.state && this.streamed.name };
  }

  advance(remote: Remote): void {
    this.puncher.advance(remote);
    this.streams.advance(remote);
  }

  /** There is reason to think that an attempt would succeed now. */
  retry(remote: Remote): void {
    this.puncher.startOver(remote);
  }

  forget(remote: Remote): void {
    this.puncher.startOver(remote);
    this.streams.bridgeTo(remote)?.close();
  }

  /** A probe would start a handshake, and only one side may. */
  mayProbeStream(remote: Remote): boolean {
    const bridge = this.streams.bridgeTo(remote);
    return bridge !== undefined && bridge.isConnected && (remote.pair.leads || bridge.hasHeard);
  }

  /** Where the node's packets come from, as of a moment ago. */
  endpointOf(remote: Remote): Endpoint | undefined {
    const nowMs = this.deps.clock.monotonicMs();
    if (this.udp.state && nowMs - this.refreshedMs > REFRESH_MS) {
      this.refreshedMs = nowMs;
      this.udp.read().catch(this.deps.wake);
    }
    return this.stateOf(remote)?.endpoint;
  }

  /** Never throws for a device: other paths must go on working. True if a device was created or deleted. */
  async apply(input: TunnelInput): Promise<boolean> {
    const { links, remotes, peers } = input;
    const exists = ({ name }: WireguardDevice) => links.some((link) => link.name === name);
    const own = [this.udp.name, this.streamed.name];
    // Left by a node with another key, and holding the port.
    const stale = links.filter(({ name }) => isTunnelDevice(name) && !own.includes(name));
    for (const { name } of stale) await this.deps.command.run('ip', ['link', 'del', name]);
    const keyed = remotes.filter(mayUseTunnel);
    const needsUdp =
      (exists(this.udp) ? keyed.length > 0 : remotes.some(needsTunnel)) ||
      peers.some(({ route }) => route?.carrier === 'wireguard');
    const streamed = keyed.filter((remote) => remote.pair.current === 'stream' || this.streams.bridgeTo(remote));
    const problems: string[] = [];
    const step = async (device: WireguardDevice, isNeeded: boolean, configure: () => Promise<void>) => {
      if (isNeeded) await configure().catch((error: unknown) => void problems.push(errorText(error)));
      else if (exists(device)) await device.remove();
      else device.state = undefined;
      return exists(device) !== (device.state !== undefined);
    };
    const changes = [
      await step(this.udp, needsUdp, () => this.configureUdp(input, keyed)),
      await step(this.streamed, streamed.length > 0, () => this.configureStreamed(input, streamed)),
    ];
    this.problem = problems.length > 0 ? `cannot set up WireGuard: ${problems[0]}` : undefined;
    return stale.length > 0 || changes.includes(true);
  }

  private async configureUdp({ links, podCIDR, mtu, peers, around }: TunnelInput, remotes: readonly Remote[]) {
    const observed = await this.udp.ensure(links, podCIDR, mtu);
    const attempts = this.puncher.takeAttempts();
    const allowed = allowedIpsOf(peers);
    const nowSeconds = this.deps.clock.nowMs() / 1000;
    const wanted = remotes.flatMap((remote): WantedPeer[] => {
      const [publicKey, attempt, present] = [keyOf(remote), attempts.get(remote), this.stateOf(remote)];
      if (remote.pair.works('wireguard')) remote.endpoint = present?.endpoint ?? remote.endpoint;
      remote.isEndpointOnLink = isNeighbour(remote, around);
      const reset =
        attempt !== undefined && Math.abs(nowSeconds - (present?.handshakeAt ?? 0)) > FRESH_HANDSHAKE_SECONDS;
      const candidates = reset ? this.candidatesOf(remote, around) : [];
      const endpoint = reset ? candidates[attempt % candidates.length] : remote.endpoint;
      return publicKey ? [{ publicKey, allowedIps: allowed.get(remote.peer.name) ?? [], endpoint, reset }] : [];
    });
    await this.udp.configure({ ...this.options, keepaliveSeconds: KEEPALIVE_SECONDS, peers: wanted }, observed);
    this.puncher.made(attempts);
  }

  private async configureStreamed({ links, podCIDR, mtu }: TunnelInput, remotes: readonly Remote[]) {
    const observed = await this.streamed.ensure(links, podCIDR, mtu);
    const bridges = new Map(remotes.map((remote) => [remote, this.streams.bridgeTo(remote)]));
    const wanted = [...bridges].flatMap(([remote, bridge]): WantedPeer[] => {
      const publicKey = keyOf(remote);
      // The other side's device may be new, so a new bridge starts without a session.
      const reset = bridge !== undefined && !bridge.isConnected;
      return publicKey ? [{ publicKey, allowedIps: networksOf(remote.peer), endpoint: bridge?.endpoint, reset }] : [];
    });
    await this.streamed.configure({ ...this.options, port: 0, keepaliveSeconds: 0, peers: wanted }, observed);
    const port = this.streamed.state?.port ?? 0;
    if (port === 0) throw new Error(`${this.streamed.name} does not listen yet`);
    for (const bridge of bridges.values()) bridge?.connect(port);
  }

  private candidatesOf(remote: Remote, around: Surroundings): Endpoint[] {
    const { addresses = [], port = this.options.port } = announcementOf(remote) ?? {};
    const hosts = [remote.peer.address, ...remote.observedHosts, ...addresses];
    return candidateEndpoints({ seen: [remote.relayed?.endpoint, remote.endpoint], hosts, port }, around);
  }

  private stateOf(remote: Remote): ObservedPeer | undefined {
    return this.udp.state?.peers.get(keyOf(remote) ?? '');
  }
}
