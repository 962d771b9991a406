/**
 * The {@link PeerMesh} on a transport and a membership. Direct neighbours report to each other the address at which
 * they see each other.
 */
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Service } from '../base/lifecycle.js';
import type { Member, MembershipView } from './membership-view.js';
import type { MeshPeer, PeerMesh } from './peer-mesh.js';
import type { PeerId, Transport } from './transport.js';

const CHANNEL = 'observed-address';
const ATTRIBUTE = 'observed';
const MAX_OBSERVED = 4;

/**
 * An IPv6 zone is not allowed, because it may be of any length: a neighbour could fill this peer's attributes with it.
 */
const isHost = (host: unknown): host is string => typeof host === 'string' && !host.includes('%') && isIP(host) > 0;

export interface StreamTransport extends Transport {
  openStream(to: PeerId, protocol: string): Promise<Duplex>;
  onStream(protocol: string, handler: (from: PeerId, stream: Duplex) => void): () => void;
}

export interface MeshDirectoryDeps {
  readonly transport: StreamTransport;
  readonly membership: MembershipView & { rttMs(id: PeerId): number | undefined };
  readonly isRemoved: (id: string) => boolean;
  /** Whether this machine has that IP address. */
  readonly isOwn: (host: string) => boolean;
}

export class MeshDirectory implements PeerMesh, Service {
  readonly name = 'mesh-directory';
  /** This peer's address as each neighbour saw it last, the latest report last. */
  private readonly reports = new Map<PeerId, string>();
  private readonly listeners = new Set<() => void>();
  private stops: (() => void)[] = [];
  /** The addresses at which others see this machine, and which it does not have itself. */
  publicHosts: readonly string[] = [];

  constructor(private readonly deps: MeshDirectoryDeps) {}

  get selfId(): string {
    return this.deps.transport.self.id;
  }

  start(): Promise<void> {
    const { transport, membership } = this.deps;
    this.stops = [
      membership.onChange(() => this.changed()),
      transport.onMessage(CHANNEL, (from, message) => this.observed(from, Buffer.from(message).toString())),
      transport.subscribe({
        onConnected: ({ id }) => {
          const host = transport.pathOf(id)?.remoteHost;
          if (host !== undefined) transport.send(id, CHANNEL, Buffer.from(host));
        },
        // The attribute stays until the next report: an address is most needed while connections are being replaced.
        onDisconnected: ({ id }) => this.reports.delete(id),
      }),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const stop of this.stops.splice(0)) stop();
    return Promise.resolve();
  }

  peers(): readonly MeshPeer[] {
    const members = this.deps.membership.members().filter(({ id }) => !this.isRemoved(id));
    return members.map((member) => this.describe(member));
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Notifies listeners, which then read the current state. */
  changed(): void {
    for (const listener of this.listeners) listener();
  }

  setAttribute(key: string, value: unknown): void {
    const { membership } = this.deps;
    const own = membership.members().find(({ id }) => id === this.selfId)?.attributes;
    const next = Object.entries({ ...own, [key]: value }).filter(([, one]) => one !== undefined);
    membership.setAttributes(Object.fromEntries(next));
  }

  isRemoved(id: string): boolean {
    return this.deps.isRemoved(id);
  }

  send(to: string, channel: string, message: Uint8Array): boolean {
    return this.deps.transport.send(to as PeerId, channel, message);
  }

  onMessage(channel: string, handler: (from: string, message: Uint8Array) => void): () => void {
    return this.deps.transport.onMessage(channel, handler);
  }

  openStream(to: string, protocol: string): Promise<Duplex> {
    return this.deps.transport.openStream(to as PeerId, protocol);
  }

  onStream(protocol: string, handler: (from: string, stream: Duplex) => void): () => void {
    return this.deps.transport.onStream(protocol, handler);
  }

  private observed(by: PeerId, host: string): void {
    if (!isHost(host)) return;
    this.reports.delete(by);
    this.reports.set(by, host);
    const latestFirst = new Set([...this.reports.values()].toReversed());
    const hosts = [...latestFirst].slice(0, MAX_OBSERVED).toSorted();
    this.publicHosts = hosts.filter((one) => !this.deps.isOwn(one));
    this.setAttribute(ATTRIBUTE, hosts);
    this.setAttribute('behindNat', this.publicHosts.length > 0 || undefined);
  }

  private describe({ id, name, witness, liveness, attributes }: Member): MeshPeer {
    const path = this.deps.transport.pathOf(id);
    const rttMs = this.deps.membership.rttMs(id);
    const observed: unknown = attributes[ATTRIBUTE];
    const hosts: unknown[] = Array.isArray(observed) ? observed.slice(0, MAX_OBSERVED) : [];
    return {
      id,
      name,
      witness: witness === true,
      liveness,
      attributes,
      observedHosts: hosts.filter(isHost),
      connection: path && { ...path, ...(rttMs === undefined ? {} : { rttMs }) },
    };
  }
}
