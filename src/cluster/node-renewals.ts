/**
 * Renewals of workers' Leases that are passed between peers instead of being written, which would cost every peer's
 * disk a write for each worker every 10 s. A renewal reaches the peers that a write would reach, or is not relayed at
 * all: see {@link NodeRenewals.canRelay}. Renewals are kept in memory only, and a peer that connects is told all.
 */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';

const CHANNEL = 'node-renewals';
/** A peer withdraws this attribute while a client watches the Leases. Workers' renewals are then written. */
const TAKES_RENEWALS = 'takesRenewals';
/** Workers renew at whole seconds, so this wait puts the renewals of many into one message. */
const GATHER_MS = 50;
/** Beyond this, the node that has been silent the longest is forgotten. */
const MAX_NODES = 10_000;
const MAX_NAME_LENGTH = 253;

/** A node, and the age of its renewal in milliseconds. The age is 0 only for a renewal that is news. */
type Renewal = readonly [node: string, ageMs: number];

function isRenewal(value: unknown): value is Renewal {
  const [node, ageMs] = Array.isArray(value) ? (value as unknown[]) : [];
  return (
    typeof node === 'string' && node.length <= MAX_NAME_LENGTH && Number.isSafeInteger(ageMs) && Number(ageMs) >= 0
  );
}

function decode(bytes: Uint8Array): Renewal[] {
  try {
    const value: unknown = JSON.parse(Buffer.from(bytes).toString());
    return Array.isArray(value) ? value.slice(0, MAX_NODES).filter(isRenewal) : [];
  } catch {
    return [];
  }
}

export type RenewalMesh = Pick<PeerMesh, 'selfId' | 'peers' | 'onChange' | 'setAttribute' | 'send' | 'onMessage'>;

export class NodeRenewals implements Service {
  readonly name = 'node-renewals';
  /** The time of each node's last renewal, on the monotonic clock and by the time of day. */
  private readonly renewals = new Map<string, { readonly monotonicMs: number; readonly atMs: number }>();
  private readonly unsent = new Set<string>();
  private readonly listeners = new Set<(node: string) => void>();
  private connected: ReadonlySet<string> = new Set();
  private watches = 0;
  private cancels: Cancel[] = [];
  private cancelSend: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly mesh: RenewalMesh,
  ) {}

  start(): Promise<void> {
    this.announce();
    this.cancels = [
      this.mesh.onMessage(CHANNEL, (from, bytes) => {
        if (this.others().includes(from)) for (const renewal of decode(bytes)) this.note(renewal);
      }),
      this.mesh.onChange(() => this.tellNewcomers()),
    ];
    return Promise.resolve();
  }

  stop(): Promise<void> {
    for (const cancel of this.cancels.splice(0)) cancel();
    this.cancelSend?.();
    return Promise.resolve();
  }

  /** Whether each of these peers, the members of the store's view, is connected and accepts relayed renewals. */
  canRelay(members: readonly string[]): boolean {
    const able = this.mesh
      .peers()
      .filter(({ id, witness, connection, attributes }) => {
        const isReached = id === this.mesh.selfId || connection !== undefined;
        return witness || (isReached && attributes[TAKES_RENEWALS] === true);
      })
      .map(({ id }) => id);
    return members.length > 0 && members.every((id) => able.includes(id));
  }

  /** Takes the renewal of a worker whose feed this peer serves. */
  relay(node: string): void {
    this.note([node, 0]);
    this.unsent.add(node);
    this.cancelSend ??= this.clock.timer(GATHER_MS, () => {
      this.cancelSend = undefined;
      this.send(
        this.others(),
        Array.from(this.unsent, (name) => [name, 0]),
      );
      this.unsent.clear();
    });
  }

  /** The time of day of the node's last relayed renewal. */
  renewedMs(node: string): number | undefined {
    return this.renewals.get(node)?.atMs;
  }

  onRenewal(listener: (node: string) => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Has all workers write their renewals until the result is called, because a watch reports only writes. */
  requireWrites(): Cancel {
    let isOpen = true;
    this.watches++;
    this.announce();
    return () => {
      if (isOpen) this.watches--;
      isOpen = false;
      this.announce();
    };
  }

  private announce(): void {
    this.mesh.setAttribute(TAKES_RENEWALS, this.watches === 0);
  }

  private others(): string[] {
    return this.mesh.peers().flatMap(({ id, witness, connection }) => (connection && !witness ? [id] : []));
  }

  private note([node, ageMs]: Renewal): void {
    const monotonicMs = this.clock.monotonicMs() - ageMs;
    if (monotonicMs < (this.renewals.get(node)?.monotonicMs ?? -Infinity)) return;
    this.renewals.delete(node);
    this.renewals.set(node, { monotonicMs, atMs: Math.max(0, Math.round(this.clock.nowMs() - ageMs)) });
    const [oldest] = this.renewals.keys();
    if (oldest !== undefined && this.renewals.size > MAX_NODES) this.renewals.delete(oldest);
    if (ageMs === 0) for (const listener of this.listeners) listener(node);
  }

  private tellNewcomers(): void {
    const [before, others] = [this.connected, this.others()];
    this.connected = new Set(others);
    const newcomers = others.filter((id) => !before.has(id));
    if (newcomers.length === 0 || this.renewals.size === 0) return;
    const nowMs = this.clock.monotonicMs();
    this.send(
      newcomers,
      Array.from(this.renewals, ([node, { monotonicMs }]) => [node, Math.max(1, Math.round(nowMs - monotonicMs))]),
    );
  }

  private send(peers: readonly string[], renewals: readonly Renewal[]): void {
    const bytes = Buffer.from(JSON.stringify(renewals));
    for (const peer of peers) this.mesh.send(peer, CHANNEL, bytes);
  }
}
