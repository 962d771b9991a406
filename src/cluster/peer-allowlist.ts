/**
 * Whom this peer talks to, of those that the cluster's CA has signed for: nobody who was removed (`skein peer remove`),
 * nobody whose build cannot read what is written here, nobody whose cluster writes what this build cannot read, and
 * nobody whose release is too old to run beside this one.
 * Both sides judge formats alike, so both say so. Before the store is read nobody is known to be removed; then it is
 * made up for.
 */
import { releaseRefusal } from '../api/previous-release.js';
import type { Clock } from '../base/clock.js';
import type { VersionRange } from '../base/version-range.js';
import type { Service } from '../base/lifecycle.js';
import type { Logger } from '../base/log.js';
import type { Refusal } from '../p2p/libp2p/refusals.js';
import type { MembershipView } from '../p2p/membership-view.js';
import type { PeerId, PeerInfo } from '../p2p/transport.js';
import { ResourceObserver } from '../store/resource-observer.js';
import { FIRST_FORMAT, FORMATS, formatRefusal, type Formats } from '../api/formats.js';
import type { Replica } from '../store/replication/replica.js';
import { REGISTRY_OBJECT, type PeerRegistry } from '../store/replication/peer-registry.js';
import { REVOKED_PEERS } from '../store/replication/revoked-peer.js';

/**
 * How long a peer keeps running after it finds itself removed, in milliseconds: the caller that requested the removal
 * is waiting for the response.
 */
const FAREWELL_MS = 1_000;

/** A peer announces its release only once it is connected, so a refused one is let in this often to say it again. */
const RECONSIDER_MS = 30_000;

/** Peers of all releases recognize this refusal by its text. */
export const REMOVED = 'removed from the cluster; it may join again with an empty data directory';

/**
 * Returns the names of the registered peers. A removed peer may never get the new registry, so other peers' refusals
 * count too.
 */
export function registeredNames(
  registry: PeerRegistry | undefined,
  transport: { readonly self: PeerInfo; refusals(): readonly Refusal[] },
): string[] | undefined {
  const isRemoved = transport.refusals().some(({ by, reason }) => by === 'peer' && reason === REMOVED);
  return registry?.peers.filter(({ id }) => !isRemoved || id !== transport.self.id).map(({ name }) => name);
}

export class PeerAllowlist {
  private readonly revoked = new Set<string>();
  private readonly listeners: (() => void)[] = [];
  /** @internal By peer, why its release is refused. */
  readonly outdated = new Map<string, string>();
  private level = FIRST_FORMAT;
  private only: ReadonlySet<string> | undefined;

  /** @param formats what the build knows. */
  constructor(private readonly formats: VersionRange = FORMATS) {}

  get own(): Formats {
    return { formats: this.formats, level: this.level };
  }

  /**
   * Returns why that peer is denied, judged by its id and, after its hello, its formats; undefined when it is allowed.
   */
  denied({ id, formats }: Pick<PeerInfo, 'id' | 'formats'>): string | undefined {
    if (this.revoked.has(id)) return REMOVED;
    if (this.only?.has(id) === false)
      return 'a key rotation began without this peer; when it has finished, join again with a new token';
    if (!formats) return undefined;
    const outdated = formats.newest < this.formats.newest ? this.outdated.get(id) : undefined;
    return outdated ?? formatRefusal(this.own, { formats, level: FIRST_FORMAT });
  }

  /** Returns why a hello's formats are refused; undefined when they are accepted. */
  refusal(hello: Formats): string | undefined {
    return formatRefusal(this.own, hello);
  }

  /** Denies all other peers, during a key rotation; undefined ends that. */
  admitOnly(ids: readonly string[] | undefined): void {
    this.only = ids && new Set(ids);
  }

  isRevoked(id: string): boolean {
    return this.revoked.has(id);
  }

  /** Calls back after peers were removed. */
  onRevoked(listener: () => void): void {
    this.listeners.push(listener);
  }

  /** @internal */
  revoke(ids: readonly string[]): void {
    for (const id of ids) this.revoked.add(id);
    for (const listener of this.listeners) listener();
  }

  /** @internal True when it rose. */
  raise(level: number): boolean {
    if (level <= this.level) return false;
    this.level = level;
    return true;
  }
}

/** What the gatekeeper needs of the mesh. */
export interface AllowlistedMesh {
  readonly transport: { readonly self: PeerInfo; enforceDenials(): void; forget(peer: PeerId): void };
  readonly membership: MembershipView & { forget(peer: PeerId): void };
}

/** Keeps the gate up to date with the store, and closes the connections that it forbids. */
export class PeerAllowlistEnforcer implements Service {
  readonly name = 'gatekeeper';
  private readonly follower: ResourceObserver;
  private stops: (() => void)[] = [];
  /** By peer, the timer after which its release is asked for again. */
  private readonly reconsiderations = new Map<string, () => void>();

  /** @param onRemoved this peer itself was removed: it has to end. */
  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly gate: PeerAllowlist,
    private readonly mesh: AllowlistedMesh,
    replica: Replica,
    private readonly onRemoved: () => void,
  ) {
    const { group, resource } = REGISTRY_OBJECT;
    const level = () => this.onLevel(replica.level);
    this.follower = new ResourceObserver(
      this.name,
      replica,
      [
        {
          ...REVOKED_PEERS,
          reset: (objects) => this.revoke(objects.map(({ metadata }) => metadata.name ?? '')),
          changed: ({ type, key }) => {
            if (type !== 'DELETED') this.revoke([key.name]);
          },
        },
        { group, resource, reset: level, changed: level },
      ],
      deps.log,
    );
  }

  async start(): Promise<void> {
    const { membership } = this.mesh;
    this.stops = [membership.onChange(() => this.forgetDead()), membership.onChange(() => this.refuseOutdated())];
    this.refuseOutdated();
    await this.follower.start();
  }

  async stop(): Promise<void> {
    for (const stop of [...this.stops.splice(0), ...this.reconsiderations.values()]) stop();
    await this.follower.stop();
  }

  private revoke(ids: readonly string[]): void {
    const added = ids.filter((id) => !this.gate.isRevoked(id));
    if (added.length === 0) return;
    this.gate.revoke(added);
    const { self } = this.mesh.transport;
    if (added.includes(self.id)) this.stops.push(this.deps.clock.timer(FAREWELL_MS, this.onRemoved));
    this.mesh.transport.enforceDenials();
    for (const id of added) this.mesh.transport.forget(id as PeerId);
    this.forgetDead();
  }

  private refuseOutdated(): void {
    const { gate, mesh } = this;
    for (const { id, attributes } of mesh.membership.members()) {
      const reason = releaseRefusal(attributes['version']);
      if (reason === undefined || gate.outdated.has(id)) continue;
      gate.outdated.set(id, reason);
      const reconsider = () => {
        mesh.membership.forget(id);
        gate.outdated.delete(id);
      };
      this.reconsiderations.set(id, this.deps.clock.timer(RECONSIDER_MS, reconsider));
      mesh.transport.enforceDenials();
    }
  }

  private onLevel(level: number): void {
    if (!this.gate.raise(level)) return;
    this.deps.log.info('the cluster writes a newer format', { level });
    this.mesh.transport.enforceDenials();
  }

  /** A removed peer is no member that is missed. */
  private forgetDead(): void {
    for (const { id, liveness } of this.mesh.membership.members())
      if (liveness === 'dead' && this.gate.isRevoked(id)) this.mesh.membership.forget(id);
  }
}

export const removedText = (dataDir: string) =>
  `this machine was removed from the cluster; to bring it back, copy what you need from ${dataDir}/volumes, run "skein reset" and join with a new token`;
