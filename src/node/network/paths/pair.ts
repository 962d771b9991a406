/**
 * The choice of a path to one other node. No I/O and no clock: it is told of ticks and answers.
 *
 * WireGuard accepts a pod's packets only from the peer that it would send the replies to, so both nodes must use the
 * same path. The one with the lower name leads: it chooses, and its probes tell the other. It switches only at the
 * moment when a probe on the new path is answered, which shows that the other agent runs and will follow. While either
 * agent is down, nothing changes.
 */
import type { Carrier } from '../model.js';
import type { PathKind } from './status.js';
import type { PathPolicy } from './policy.js';

export type Path = Carrier | `relay:${string}`;

export const isRelay = (path: Path): path is `relay:${string}` => path.startsWith('relay:');
export const kindOf = (path: Path): PathKind => (isRelay(path) ? 'relay' : path);
export const relayOf = (path: Path | undefined): string | undefined =>
  path !== undefined && isRelay(path) ? path.slice('relay:'.length) : undefined;

export function parsePath(value: unknown): Path | undefined {
  if (typeof value !== 'string' || value.length > 300) return undefined;
  return /^(direct|vxlan|wireguard|stream|relay:[a-z0-9.-]+)$/.test(value) ? (value as Path) : undefined;
}

export const TICK_MS = 500;
/** Unanswered probes after which a path has failed. */
const FAILED_AFTER = 4;
/** Ticks in a row with answers before a working path is left for a better one. */
const STABLE_AFTER = 2;
/** Unanswered probes on all better paths after which a kind is tried too. Those that start a device wait longer. */
const TRIED_AFTER: Readonly<Record<PathKind, number>> = { direct: 0, vxlan: 2, wireguard: 2, relay: 1, stream: 2 };
/** Relays that are tried at once besides those that answer. */
const NEW_RELAYS = 2;
const KEPT_RELAYS = 2;

interface Health {
  /** Probes sent since the last answer; 0 if the last probe was answered. */
  missed: number;
  /** Ticks in a row without an overdue probe; 0 for a path that is new or failing. */
  stableTicks: number;
  /** The smoothed round-trip time; undefined until the first answer. */
  rttMs: number | undefined;
}

/** Answers that are still under way on a slow path do not count. */
const overdue = ({ missed, rttMs = 0 }: Health) => missed - Math.floor(rttMs / TICK_MS);

export interface TickContext {
  /** Nodes that could relay, best first. */
  readonly relays: () => readonly string[];
}

export class Pair {
  /** The path in use. It is undefined until the policy names a first one or a probe is answered. */
  private path: Path | undefined;
  /** The paths that both nodes allow. It allows none until the first {@link setPolicy}. */
  private agreedPolicy: PathPolicy = { allowed: [], tolerated: [], probed: false, strict: false };
  /** Has an entry for each path that is being probed. */
  private readonly health = new Map<Path, Health>();
  /** Ticks since probing began; 0 before the first. */
  private ticks = 0;
  /** Ticks spent on going through the untried relays; 0 begins with the best ones. */
  private relayTicks = 0;
  /**
   * How often the leader has switched paths. The other node ignores a probe with a lower count, so a late one cannot
   * undo a switch. 0 means that no switch is known since the leader's agent started.
   */
  switchCount = 0;

  constructor(
    readonly leads: boolean,
    inUse: Path | undefined,
  ) {
    this.path = inUse;
  }

  get current(): Path | undefined {
    return this.path;
  }

  get policy(): PathPolicy {
    return this.agreedPolicy;
  }

  /** The paths that are being probed. */
  get probed(): readonly Path[] {
    return [...this.health.keys()];
  }

  allows(path: Path): boolean {
    return this.agreedPolicy.allowed.includes(kindOf(path));
  }

  setPolicy(policy: PathPolicy): void {
    this.agreedPolicy = policy;
    const usable = (path: Path) => this.allows(path) || policy.tolerated.includes(kindOf(path));
    if (this.path === undefined || !usable(this.path)) this.path = policy.initial as Carrier | undefined;
    for (const path of this.health.keys()) if (!policy.probed || !usable(path)) this.health.delete(path);
    if (!policy.probed) return;
    for (const path of [this.path, policy.allowed[0] as Carrier]) if (path !== undefined) this.healthOf(path);
  }

  /** The other agent has restarted: its silence until now says nothing about the paths. */
  otherRestarted(): void {
    for (const health of this.health.values()) health.missed = 0;
    if (!this.leads) this.switchCount = 0;
  }

  /** Returns the paths to send a probe on. */
  tick({ relays }: TickContext): readonly Path[] {
    if (!this.agreedPolicy.probed) return [];
    this.ticks++;
    const wanted = new Set<Path>(this.path === undefined ? [] : [this.path]);
    let leastMissed = Infinity;
    for (const kind of this.agreedPolicy.allowed) {
      if (leastMissed < TRIED_AFTER[kind]) break;
      const paths = kind === 'relay' ? this.relaysToTry(relays()) : [kind];
      for (const path of paths) wanted.add(path);
      // Relays take turns, so only those that have answered can make the next kind unnecessary.
      const conclusive = paths.filter((path) => !isRelay(path) || this.rttMs(path) !== undefined);
      // After a start the other agent needs a moment to learn this one's key, and a healthy link should start no
      // tunnel.
      const probesPerMiss = kind === 'direct' && this.rttMs(kind) === undefined ? 2 : 1;
      leastMissed = Math.min(leastMissed, ...conclusive.map((path) => this.missed(path) / probesPerMiss));
    }
    for (const path of this.health.keys()) if (!wanted.has(path)) this.health.delete(path);
    return [...wanted].filter((path) => {
      const health = this.healthOf(path);
      const isFine = health.rttMs !== undefined && overdue(health) <= 0;
      health.stableTicks = isFine ? health.stableTicks + 1 : 0;
      const every = path === 'direct' ? 2 : 1;
      if (isFine && path === this.path && this.ticks % every !== 0) return false;
      health.missed++;
      return true;
    });
  }

  /** A probe came back. */
  answered(path: Path, rttMs: number): void {
    const health = this.health.get(path);
    if (!health) return;
    health.missed = 0;
    health.rttMs = health.rttMs === undefined ? rttMs : health.rttMs + (rttMs - health.rttMs) / 4;
    if (!this.leads || path === this.path || !this.allows(path)) return;
    const rank = (one: Path) => this.agreedPolicy.allowed.indexOf(kindOf(one));
    const inUse = this.path;
    const mustLeave = inUse === undefined || !this.allows(inUse) || this.missed(inUse) >= FAILED_AFTER;
    if (!mustLeave && !(rank(path) < rank(inUse) && health.stableTicks >= STABLE_AFTER)) return;
    this.path = path;
    this.switchCount++;
  }

  /** The leader's probe names its path. */
  follow(path: Path, switchCount: number): void {
    if (this.leads || switchCount < this.switchCount || !this.allows(path)) return;
    this.switchCount = switchCount;
    this.path = path;
    this.healthOf(path);
  }

  /** Probes in a row that were not answered; 0 for a path that is not probed. */
  missed(path: Path): number {
    const health = this.health.get(path);
    return health ? overdue(health) : 0;
  }

  rttMs(path: Path): number | undefined {
    return this.health.get(path)?.rttMs;
  }

  works(path: Path | undefined): boolean {
    return path !== undefined && this.rttMs(path) !== undefined && this.missed(path) < FAILED_AFTER;
  }

  private relaysToTry(candidates: readonly string[]): Path[] {
    const paths = candidates.map((name): Path => `relay:${name}`);
    const working = paths.filter((path) => this.works(path));
    const kept = working.toSorted((a, b) => this.missed(a) - this.missed(b)).slice(0, KEPT_RELAYS);
    const others = paths.filter((path) => !working.includes(path));
    if (others.length <= NEW_RELAYS) return [...kept, ...others];
    // Each has two ticks to answer.
    const from = Math.floor(this.relayTicks++ / 2) * NEW_RELAYS;
    return [...kept, ...Array.from({ length: NEW_RELAYS }, (_, i) => others[(from + i) % others.length] as Path)];
  }

  private healthOf(path: Path): Health {
    const health = this.health.get(path) ?? { missed: 0, stableTicks: 0, rttMs: undefined };
    this.health.set(path, health);
    return health;
  }
}
