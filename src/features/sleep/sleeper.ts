/**
 * Puts the idle pods of this node to sleep, and wakes them. Every decision is local.
 *
 * | phase    | new connections        | next                                                              |
 * |----------|------------------------|-------------------------------------------------------------------|
 * | `awake`  | pass, and are counted  | `drowsy` when the count has stood still and no client is connected |
 * | `drowsy` | are held               | `asleep` if that is still so with the rule in place; else `awake` |
 * | `asleep` | are held               | `waking` at the first one                                         |
 * | `waking` | wait for their port    | `awake` when the pod listens again, or is overdue                 |
 *
 * Containers stop only after the check in `drowsy`, so no connection reaches a server that is about to stop.
 */
import { maySleep, sleepAfterMs, WAKE_TIMEOUT_MS } from '../../api/skein/sleep.js';
import type { Cancel } from '../../base/clock.js';
import type { IpAddress } from '../../base/ip-address.js';
import { errorText } from '../../base/log.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import { newestSandbox } from '../../node/kubelet/pod-model.js';
import type { PodSleep, SleepSupervisor, SyncedPod } from '../../node/kubelet/pod-sleep.js';
import { isDormant } from '../../node/kubelet/sleep-record.js';
import type { HolderListener, Packet } from './holder.js';
import type { Kernel } from './kernel.js';
import {
  addressesOf,
  canFallAsleep,
  causeToWake,
  isEnding,
  isFixedPort,
  isServing,
  obstacleOf,
  queueOf,
} from './plan.js';
import { SleepReport } from './report.js';
import type { WantedRules } from './rules.js';
import type { Sockets } from './sockets.js';

const COUNT_INTERVAL_MS = 10_000;
/** While all pods sleep, the rules are only checked for being there. */
const REPAIR_INTERVAL_MS = 60_000;
const RETRY_MS = 1_000;
/** One failure wakes nothing: all pods together may need more memory than the node has. */
const FAILURES_BEFORE_WAKING = 3;
/** Packets are released only at these intervals. Queues are limited, so that also limits what a flood costs. */
const POLL = { minMs: 10, maxMs: 100 };
/** How long the other ports of a pod are waited for once one is open, unless a client waits for one. */
const OTHER_PORTS_MS = 10_000;
/** A release that does not know the rules may follow this agent, and would start the pods behind them. */
const HANDOVER_MS = 120_000;

interface Entry {
  /** The kubelet keeps this up to date. */
  readonly synced: SyncedPod;
  phase: 'awake' | 'drowsy' | 'asleep' | 'waking';
  addresses: readonly IpAddress[];
  count: number | undefined;
  activeAtMs: number;
  /** Open streams of exec, attach and port-forward. */
  sessions: number;
  held: Packet[];
  woken?: Promise<void>;
}

export interface SleeperDeps extends NodeDeps {
  /** Absent where pods have no network of their own. */
  readonly kernel: Kernel | undefined;
  readonly pods: Pick<PodSleep, 'fallAsleep' | 'wake'>;
}

export class Sleeper implements SleepSupervisor, HolderListener {
  private readonly entries = new Map<string, Entry>();
  /** Pods of an earlier agent that the kubelet has not synced yet. */
  private readonly expected = new Set<string>();
  /** The pods that are not awake, by their queues. */
  private readonly byQueue = new Map<number, Entry>();
  private readonly report: SleepReport;
  /** Packets that were queued although their pod is awake. */
  private readonly passing: Packet[] = [];
  private running: Promise<void> | undefined;
  private cancelTimer: Cancel | undefined;
  private isStale = false;
  private isStopped = false;
  private failures = 0;

  constructor(
    private readonly deps: SleeperDeps,
    nodeName: string,
  ) {
    this.report = new SleepReport(deps, nodeName);
  }

  expect(uids: readonly string[]): void {
    for (const uid of uids) this.expected.add(uid);
    this.refresh();
  }

  synced(synced: SyncedPod): void {
    const { uid, pod, sleep } = synced;
    if (this.expected.delete(uid)) this.refresh();
    const isWaking = this.entries.get(uid)?.phase === 'waking';
    if (isEnding(synced) || !(maySleep(pod) || isDormant(sleep) || isWaking)) return this.forget(uid);
    const obstacle = this.deps.kernel ? obstacleOf(pod) : "this node's runtime gives pods no network of their own";
    if (obstacle !== undefined) {
      this.deps.pods.wake(uid);
      return this.report.staysAwake(synced, obstacle);
    }
    const entry = this.entries.get(uid) ?? this.add(synced);
    const addresses = addressesOf(synced);
    if (addresses.join() !== entry.addresses.join()) {
      entry.addresses = addresses;
      this.refresh();
    }
    const cause = entry.phase === 'asleep' ? causeToWake(synced) : undefined;
    if (cause !== undefined) this.wake(entry, cause);
  }

  async readdressed(synced: SyncedPod): Promise<void> {
    this.synced(synced);
    await this.running;
  }

  keepAwake(uid: string, cause: string): Promise<Cancel> | undefined {
    const entry = this.entries.get(uid);
    if (!entry) return undefined;
    entry.sessions++;
    this.wake(entry, cause);
    return Promise.resolve(entry.woken).then(() => () => {
      entry.sessions--;
      entry.activeAtMs = this.deps.clock.monotonicMs();
    });
  }

  probeSource(uid: string): string | undefined {
    return this.entries.has(uid) ? this.deps.kernel?.probeSource : undefined;
  }

  onPacket(packet: Packet): void {
    const entry = this.byQueue.get(packet.queue);
    if (entry?.phase === 'drowsy' || entry?.phase === 'asleep')
      this.wake(entry, `a connection from ${packet.source}${packet.port ? ` to port ${packet.port}` : ''}`);
    if (entry?.phase === 'waking') entry.held.push(packet);
    else if (this.passing.push(packet) === 1)
      this.deps.clock.timer(POLL.minMs, () => this.deps.kernel?.release(this.passing.splice(0)));
  }

  onEnd(why: string): void {
    // The next holder gives the same ids to other packets.
    this.passing.length = 0;
    for (const entry of this.entries.values()) {
      entry.held = [];
      this.wake(entry, `the end of its node's packet holder (${why})`);
    }
  }

  /** Reconciles now, or after the round that is under way. */
  refresh(): void {
    const { kernel } = this.deps;
    this.isStale = true;
    if (kernel && !this.isStopped) this.running ??= this.run(kernel);
  }

  async stop(): Promise<void> {
    const { kernel, clock, log } = this.deps;
    this.isStopped = true;
    await this.running;
    this.cancelTimer?.();
    for (const { woken } of this.entries.values()) await woken;
    const warn = (error: unknown) =>
      log.warn('cannot hand over the rules of sleeping pods', { error: errorText(error) });
    await kernel?.apply({ ...this.wanted(), expiresAtMs: clock.nowMs() + HANDOVER_MS }).catch(warn);
    await kernel?.close().catch(warn);
  }

  private add(synced: SyncedPod): Entry {
    const phase = isDormant(synced.sleep) ? 'asleep' : 'awake';
    const activeAtMs = this.deps.clock.monotonicMs();
    const entry: Entry = { synced, phase, addresses: [], count: undefined, activeAtMs, sessions: 0, held: [] };
    this.entries.set(synced.uid, entry);
    return entry;
  }

  private forget(uid: string): void {
    const entry = this.entries.get(uid);
    if (!entry) return;
    this.entries.delete(uid);
    this.setAwake(entry);
  }

  private inPhase(...phases: Entry['phase'][]): Entry[] {
    return [...this.entries.values()].filter(({ phase }) => phases.includes(phase));
  }

  private wanted(): WantedRules {
    const pods = Array.from(this.entries.values(), ({ synced: { uid }, addresses, phase }) => ({
      uid,
      addresses,
      queue: phase === 'awake' ? undefined : queueOf(addresses),
    }));
    return { pods, untouched: new Set(this.expected) };
  }

  private async run(kernel: Kernel): Promise<void> {
    const { clock, log } = this.deps;
    this.cancelTimer?.();
    // The caller finishes its change first.
    await Promise.resolve();
    while (this.isStale && !this.isStopped) {
      this.isStale = false;
      try {
        await this.reconcile(kernel);
        this.failures = 0;
      } catch (error) {
        if (++this.failures === 1) log.warn('cannot set the rules of sleeping pods', { error: errorText(error) });
        const isLasting = this.failures >= FAILURES_BEFORE_WAKING;
        for (const entry of isLasting ? this.entries.values() : this.inPhase('drowsy')) this.cannotHold(entry, error);
      }
    }
    this.running = undefined;
    const sleeping = this.inPhase('asleep').length;
    this.report.count(sleeping);
    if (this.entries.size === 0 && this.failures === 0) return;
    const intervalMs = sleeping < this.entries.size ? COUNT_INTERVAL_MS : REPAIR_INTERVAL_MS;
    this.cancelTimer = clock.timer(Math.min(intervalMs, this.failures * RETRY_MS || Infinity), () => this.refresh());
  }

  private async reconcile(kernel: Kernel): Promise<void> {
    await this.apply(kernel);
    for (const entry of this.inPhase('awake')) if (await this.portsIfIdle(entry)) entry.phase = 'drowsy';
    if (this.inPhase('drowsy').length === 0) return;
    // The first call adds the rules, and the second reads the counters as they are with the rules in place.
    await this.apply(kernel);
    await this.apply(kernel);
    for (const entry of this.inPhase('drowsy')) {
      const ports = await this.portsIfIdle(entry);
      if (ports && entry.phase === 'drowsy') {
        entry.phase = 'asleep';
        this.deps.pods.fallAsleep(entry.synced.uid, ports);
        this.report.fellAsleep(entry.synced);
      } else this.setAwake(entry);
    }
  }

  /** Brings queues and rules up to date, and notes which pods have been active. */
  private async apply(kernel: Kernel): Promise<void> {
    for (const entry of this.inPhase('drowsy', 'asleep', 'waking')) {
      if (entry.addresses.length === 0) continue;
      this.byQueue.set(queueOf(entry.addresses), entry);
      await kernel.bind(queueOf(entry.addresses), this).catch((error: unknown) => this.cannotHold(entry, error));
    }
    const counts = await kernel.apply(this.wanted());
    for (const [uid, entry] of this.entries) {
      const count = counts.get(uid);
      // A rule that was missing has counted nothing, and begins at 0 now.
      if (count !== entry.count || !canFallAsleep(entry.synced)) entry.activeAtMs = this.deps.clock.monotonicMs();
      entry.count = count ?? 0;
    }
  }

  /** The ports that the pod listens on, if it may fall asleep now. */
  private async portsIfIdle(entry: Entry): Promise<string[] | undefined> {
    const { synced } = entry;
    const isIdle = () =>
      !this.isStopped &&
      entry.sessions === 0 &&
      this.deps.clock.monotonicMs() - entry.activeAtMs >= (sleepAfterMs(synced.pod) ?? Infinity) &&
      canFallAsleep(synced);
    const sockets = isIdle() ? await this.socketsOf(entry) : undefined;
    if (!sockets || sockets.hasClients || !isIdle()) return undefined;
    if (sockets.listening.size > 0) return [...sockets.listening];
    this.report.staysAwake(synced, 'it listens on no TCP or UDP port, so nothing would wake it');
    return undefined;
  }

  private async socketsOf({ synced: { uid, pod, observed } }: Entry): Promise<Sockets | undefined> {
    try {
      return await this.deps.kernel?.socketsOf(newestSandbox(observed)?.pid ?? 0, pod.metadata.namespace);
    } catch (error) {
      this.deps.log.debug('cannot read the sockets of a pod', { uid, error: errorText(error) });
      return undefined;
    }
  }

  private cannotHold(entry: Entry, error: unknown): void {
    this.report.staysAwake(entry.synced, `its node cannot hold packets: ${errorText(error)}`);
    this.wake(entry, 'its node, which cannot hold packets');
  }

  private setAwake(entry: Entry): void {
    entry.phase = 'awake';
    entry.activeAtMs = this.deps.clock.monotonicMs();
    for (const [queue, one] of this.byQueue) if (one === entry) this.byQueue.delete(queue);
    this.deps.kernel?.release(entry.held.splice(0));
    this.refresh();
  }

  private wake(entry: Entry, cause: string): void {
    if (entry.phase === 'drowsy') this.setAwake(entry);
    if (entry.phase !== 'asleep') return;
    entry.phase = 'waking';
    this.deps.pods.wake(entry.synced.uid);
    entry.woken = this.releaseWhenListening(entry, this.report.waking(entry.synced, cause)).then(() => {
      // The kubelet has stopped too. The next agent goes on from the pod's record.
      if (!this.isStopped || !isDormant(entry.synced.sleep)) this.setAwake(entry);
    });
  }

  /** A packet waits until the pod is ready and, if its port was open before the sleep, until that is open again. */
  private async releaseWhenListening(entry: Entry, done: (hasWoken: boolean) => void): Promise<void> {
    const { clock, kernel } = this.deps;
    const ports = entry.synced.sleep?.ports ?? [];
    const beganMs = clock.monotonicMs();
    let upAfterMs: number | undefined;
    for (let waitedMs = 0; waitedMs < WAKE_TIMEOUT_MS; waitedMs = clock.monotonicMs() - beganMs) {
      await clock.sleep(Math.min(Math.max(POLL.minMs, waitedMs / 30), POLL.maxMs));
      if (this.isStopped || entry.phase !== 'waking') return;
      const sockets = isServing(entry.synced) ? await this.socketsOf(entry) : undefined;
      if (!sockets?.listening.size) continue;
      const closed = new Set(ports.filter((port) => !sockets.listening.has(port)));
      kernel?.release(entry.held.filter(({ port = '' }) => !closed.has(port)));
      entry.held = entry.held.filter(({ port = '' }) => closed.has(port));
      if (entry.held.length > 0) continue;
      if (upAfterMs === undefined) done(true);
      upAfterMs ??= waitedMs;
      if (![...closed].some(isFixedPort) || waitedMs - upAfterMs >= OTHER_PORTS_MS) return;
    }
    if (upAfterMs === undefined) done(false);
  }
}
