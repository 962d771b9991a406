/**
 * Finds the endpoint at which two nodes' WireGuards reach each other, through NATs if they allow it.
 *
 * An attempt is a turn for each side, agreed over the mesh. The leader asks; the follower aims a handshake at its next
 * candidate, which opens its own NAT, and reports; unless that already worked, the leader then does the same. Taking
 * turns matters: two handshakes that cross cancel each other. And since an attempt drops the session, none is made
 * unless both agents see the tunnel fail.
 */
import { backoffMs } from '../../../base/backoff.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import type { PathMesh } from '../paths/mesh.js';
import { parseJson } from '../paths/probe.js';
import type { Remote } from '../paths/remote.js';

export interface PuncherDeps {
  readonly clock: Clock;
  readonly mesh: Pick<PathMesh, 'send' | 'onMessage'>;
  readonly remoteOf: (id: string) => Remote | undefined;
  /** Undefined while the node is not a peer of the device. */
  readonly hasSession: (remote: Remote) => boolean | undefined;
  /** Asks for {@link Puncher.takeAttempts} to be called. */
  readonly wake: () => void;
}

interface Progress {
  /** Attempts that were made since the tunnel last worked. */
  count: number;
  askedMs: number;
  nextMs: number;
  cancel?: Cancel;
}

const CHANNEL = 'wireguard';
const QUICK_ATTEMPTS = 10;
const PAUSES = { baseMs: 1_000, maxMs: 30_000 };
/** Unanswered probes after which a session is given up. */
const SESSION_LOST_AFTER = 3;

const pauseAfter = (count: number) => backoffMs(count - QUICK_ATTEMPTS + 1, PAUSES);

export class Puncher {
  private readonly progress = new WeakMap<Remote, Progress>();
  private due = new Map<Remote, number>();

  constructor(private readonly deps: PuncherDeps) {}

  listen(): Cancel {
    return this.deps.mesh.onMessage(CHANNEL, (from, bytes) => {
      const [remote, message] = [this.deps.remoteOf(from), parseJson(bytes)];
      if (!remote || !isRecord(message) || !this.isNeeded(remote)) return;
      const { type, attempt } = message;
      if (typeof attempt !== 'number' || !Number.isSafeInteger(attempt) || attempt < 0) return;
      if (!remote.pair.leads && type === 'try') this.schedule(remote, attempt);
      if (remote.pair.leads && type === 'tried') this.takeTurn(remote, attempt);
      if (remote.pair.leads && type === 'ready') {
        // The follower has started over, because it has learnt something new.
        if (this.progressOf(remote).count >= QUICK_ATTEMPTS) this.startOver(remote);
        this.ask(remote);
      }
    });
  }

  /** Called at every tick, and when the device has changed. */
  advance(remote: Remote): void {
    if (!this.isNeeded(remote)) this.startOver(remote);
    else if (remote.pair.leads) this.ask(remote);
    else if (!this.progress.has(remote)) {
      this.progressOf(remote);
      this.send(remote, 'ready', 0);
    }
  }

  /** Ends the back-off, for when there is a new candidate. */
  startOver(remote: Remote): void {
    this.progress.get(remote)?.cancel?.();
    this.progress.delete(remote);
  }

  /** The attempts to make now, by number. {@link made} is to be called once the device has been configured for them. */
  takeAttempts(): ReadonlyMap<Remote, number> {
    const attempts = new Map([...this.due].filter(([remote]) => this.isNeeded(remote)));
    this.due = new Map();
    return attempts;
  }

  made(attempts: ReadonlyMap<Remote, number>): void {
    for (const [remote, attempt] of attempts) if (!remote.pair.leads) this.send(remote, 'tried', attempt);
  }

  private isNeeded(remote: Remote): boolean {
    const hasSession = this.deps.hasSession(remote);
    if (hasSession === undefined || !remote.pair.probed.includes('wireguard')) return false;
    return hasSession ? remote.pair.missed('wireguard') >= SESSION_LOST_AFTER : !remote.pair.works('wireguard');
  }

  private ask(remote: Remote): void {
    const progress = this.progressOf(remote);
    const nowMs = this.deps.clock.monotonicMs();
    if (nowMs < progress.nextMs) return;
    // Asked again at each tick until the follower is ready too. Its report may be for the first of these.
    if (progress.askedMs < progress.nextMs) progress.askedMs = nowMs;
    this.send(remote, 'try', progress.count);
  }

  private takeTurn(remote: Remote, attempt: number): void {
    const { clock } = this.deps;
    const progress = this.progressOf(remote);
    if (attempt !== progress.count) return;
    // Time for the follower's handshake to complete.
    const waitMs = Math.min(1_000, Math.max(100, 2 * (clock.monotonicMs() - progress.askedMs)));
    progress.nextMs = clock.monotonicMs() + waitMs + pauseAfter(++progress.count);
    progress.cancel = clock.timer(Math.ceil(waitMs), () => this.schedule(remote, attempt));
  }

  private schedule(remote: Remote, attempt: number): void {
    this.due.set(remote, attempt);
    this.deps.wake();
  }

  private progressOf(remote: Remote): Progress {
    const progress = this.progress.get(remote) ?? { count: 0, askedMs: -1, nextMs: 0 };
    this.progress.set(remote, progress);
    return progress;
  }

  private send({ id }: Remote, type: 'ready' | 'try' | 'tried', attempt: number): void {
    if (id !== undefined) this.deps.mesh.send(id, CHANNEL, Buffer.from(JSON.stringify({ type, attempt })));
  }
}
