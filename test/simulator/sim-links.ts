/**
 * Links between simulated sites. A request goes to one process of the other site, and stays with it until it fails.
 * Requests and responses are delayed, lost with a cut, sometimes delivered twice, and sometimes long after their caller
 * has given up.
 */
import type { Random } from '../../src/base/random.js';
import { ApiError, internalError, timeout } from '../../src/api/errors.js';
import type { CallOptions, Link, Links, RequestHandler } from '../../src/features/federation/links/link.js';
import type { PeerClock, SimClock } from './sim-clock.js';

const HEARTBEAT_MS = 2_000;
const LATE_MS = 40_000;

const copied = (value: unknown): unknown => JSON.parse(JSON.stringify(value ?? null));

export class SimInternet {
  /** Which namespaces every link shares; `site>other` overrides it for one side of one link. */
  readonly grants = new Map<string, readonly string[]>();
  readonly processes = new Map<string, SimLinks>();
  private readonly cuts = new Set<string>();

  constructor(
    readonly clock: SimClock,
    readonly random: Random,
    readonly sites: Readonly<Record<string, Link['kind']>>,
    readonly shared: readonly string[],
  ) {}

  /** Each end is a site, or `site/machine`. */
  cut(from: string, to: string, oneWay = false): void {
    this.cuts.add(`${from}>${to}`);
    if (!oneWay) this.cuts.add(`${to}>${from}`);
  }

  isolate(end: string): void {
    for (const site of Object.keys(this.sites)) this.cut(end, site);
  }

  heal(): void {
    this.cuts.clear();
  }

  reaches(from: SimLinks, to: SimLinks): boolean {
    return !from.ends.some((one) => to.ends.some((other) => this.cuts.has(`${one}>${other}`)));
  }

  delayMs(): number {
    return this.random.int(500) === 0 ? this.random.int(LATE_MS) : 10 + this.random.int(60);
  }
}

/** The links of one process. */
export class SimLinks implements Links {
  readonly ends: readonly string[];
  readonly handlers = new Map<string, RequestHandler>();
  private readonly links: readonly SimLink[];
  private aliveAtMs: number;
  private readonly listeners = new Set<() => void>();
  private grants = '';

  constructor(
    readonly internet: SimInternet,
    readonly clusterId: string,
    readonly machine: string,
    readonly clock: PeerClock,
  ) {
    this.ends = [clusterId, `${clusterId}/${machine}`];
    this.links = Object.entries(internet.sites).flatMap(([name, kind]) =>
      name === clusterId ? [] : [new SimLink(this, name, kind)],
    );
    this.aliveAtMs = internet.clock.monotonicMs();
    internet.processes.set(`${clusterId}/${machine}`, this);
    clock.interval(HEARTBEAT_MS, () => {
      this.aliveAtMs = internet.clock.monotonicMs();
      for (const link of this.links) link.listen();
      const before = this.grants;
      this.grants = this.links.map(({ accepted }) => accepted.join()).join('|');
      if (before !== '' && before !== this.grants) for (const listener of this.listeners) listener();
    });
  }

  /** False soon after the process was killed or frozen. */
  get isAlive(): boolean {
    return this.internet.clock.monotonicMs() - this.aliveAtMs < HEARTBEAT_MS * 1.1;
  }

  list(): readonly Link[] {
    return this.links;
  }

  get(name: string): Link | undefined {
    return this.links.find((link) => link.name === name);
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  onRequest(method: string, handler: RequestHandler): () => void {
    this.handlers.set(method, handler);
    return () => this.handlers.delete(method);
  }

  onStream(): () => void {
    throw new Error('there are no streams in a simulation');
  }
}

class SimLink implements Link {
  readonly clusterId: string;
  readonly peers = [];
  readonly isUnlinked = false;
  private heardMs: number;
  private wasHeard = false;
  private turn = 0;

  constructor(
    private readonly own: SimLinks,
    readonly name: string,
    readonly kind: Link['kind'],
  ) {
    this.clusterId = name;
    this.heardMs = own.clock.monotonicMs();
  }

  get offered(): readonly string[] {
    const { internet, clusterId } = this.own;
    return internet.grants.get(`${clusterId}>${this.name}`) ?? internet.shared;
  }

  get accepted(): readonly string[] {
    return this.offered;
  }

  get remote() {
    return { offered: this.offered, accepted: this.offered };
  }

  silentMs(): number {
    return this.own.clock.monotonicMs() - this.heardMs;
  }

  isConnected(): boolean {
    return this.wasHeard && this.silentMs() < 10_000;
  }

  listen(): void {
    if (this.answering().length === 0) return;
    this.heardMs = this.own.clock.monotonicMs();
    this.wasHeard = true;
  }

  openStream(): never {
    throw new Error('there are no streams in a simulation');
  }

  request(method: string, body: unknown, { timeoutMs = 10_000 }: CallOptions = {}): Promise<unknown> {
    const { own } = this;
    const { internet } = own;
    const reached = this.others().filter((other) => other.isAlive && internet.reaches(own, other));
    const target = reached[this.turn % reached.length];
    return new Promise((resolve, reject) => {
      const cancel = own.clock.timer(timeoutMs, () => {
        this.turn++;
        reject(timeout(`${this.name} did not answer`));
      });
      const respond = (from: SimLinks, settle: () => void) => {
        if (!internet.reaches(from, own)) return;
        own.clock.timer(internet.delayMs(), () => {
          cancel();
          settle();
        });
      };
      const deliver = (to: SimLinks) =>
        to.clock.timer(internet.delayMs(), () => {
          this.handle(to, method, body).then(
            (result) => respond(to, () => resolve(result)),
            (error: unknown) => respond(to, () => reject(error instanceof ApiError ? error : internalError(error))),
          );
        });
      if (target) deliver(target);
      if (target && internet.random.int(50) === 0) deliver(reached[internet.random.int(reached.length)] ?? target);
    });
  }

  private async handle(to: SimLinks, method: string, body: unknown): Promise<unknown> {
    const handler = to.handlers.get(method);
    const link = to.get(this.own.clusterId);
    if (!handler || !link) throw new ApiError(501, '', `no method ${method}`);
    return copied(await handler({ link, peer: this.own.machine, signal: new AbortController().signal }, copied(body)));
  }

  private others(): SimLinks[] {
    return [...this.own.internet.processes.values()].filter(({ clusterId }) => clusterId === this.name);
  }

  private answering(): SimLinks[] {
    const { own } = this;
    return this.others().filter(
      (other) => other.isAlive && own.internet.reaches(own, other) && own.internet.reaches(other, own),
    );
  }
}
