/**
 * Puts the idle pods of this node to sleep, and wakes them. Every decision is local.
 *
 * | phase    | new connections        | next                                                              |
 * |----------|------------------------|-------------------------------------------------------------------|
 * | `awake`  | pass, and are counted  | `drowsy` when the count has stood still and no client is connected |
 * | `drowsy` | are held               | `asleep` if that is still so with the rule in place; else `awake` |
 * | `asleep` | are held               | `wanted` at the first one                                         |
 * | `wanted` | are held               | `waking` when the node has the memory; `asleep` if nobody waits by then |
 * | `waking` | wait for their port    | `awake` when the pod listens again, or is overdue                 |
 *
 * Containers stop only after the check in `drowsy`, so no connection reaches a server that is about to stop. The one
 * exception is a pod whose start runs the node short of memory: it goes back to `wanted`, so that no other is evicted.
 */
import { AWAITS_MEMORY, maySleep, sleepAfterMs, wakeTimeoutMs } from '../../api/skein/sleep.js';
import { waitAtMost } from '../../base/at-most.js';
import { bytesText } from '../../base/bytes-text.js';
import type { Cancel } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { NodeMemory } from '../../node/kubelet/eviction/node-memory.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import { newestSandbox } from '../../node/kubelet/pod-model.js';
import type { PodSleep, SleepSupervisor, SyncedPod } from '../../node/kubelet/pod-sleep.js';
import { isDormant, stillStopping } from '../../node/kubelet/sleep-record.js';
import { hasClients, isAskedFor, newEntry, type Entry } from './entry.js';
import { obstacleNow } from './obstacles.js';
import type { HolderListener, Packet } from './holder.js';
import type { Kernel } from './kernel.js';
import { addressesOf, canFallAsleep, causeToWake, isEnding, isServing, obstacleOf, queueOf } from './plan.js';
import { POLL, releaseWhenListening } from './release.js';
import { SleepReport } from './report.js';
import { Room } from './room.js';
import type { WantedRules } from './rules.js';
import type { Sockets } from './sockets.js';

const COUNT_INTERVAL_MS = 10_000;
/** While all pods sleep, the rules are only checked for being there. */
const REPAIR_INTERVAL_MS = 60_000;
const RETRY_MS = 1_000;
/** One failure wakes nothing: all pods together may need more memory than the node has. */
const FAILURES_BEFORE_WAKING = 3;
/** A pod that has been idle for this long may be put to sleep early, to make room for another. */
const YIELD_AFTER_MS = 10_000;

export interface SleeperDeps extends NodeDeps {
  /** Absent where pods have no network of their own. */
  readonly kernel: Kernel | undefined;
  readonly memory: NodeMemory;
  readonly pods: Pick<PodSleep, 'fallAsleep' | 'wake' | 'delay'>;
}

export class Sleeper implements SleepSupervisor, HolderListener {
  private readonly entries = new Map<string, Entry>();
  /** Pods of an earlier agent that the kubelet has not synced yet. */
  private readonly expected = new Set<string>();
  /** The pods that are not awake, by their queues. */
  private readonly byQueue = new Map<number, Entry>();
  private readonly report: SleepReport;
  private readonly room: Room;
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
    this.room = new Room(deps, this.entries);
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
    const entry = this.entries.get(uid) ?? newEntry(synced, this.deps.clock.monotonicMs());
    this.entries.set(uid, entry);
    const addresses = addressesOf(synced);
    if (addresses.join() !== entry.addresses.join()) {
      entry.addresses = addresses;
      this.refresh();
    }
    const cause = entry.phase === 'asleep' || entry.phase === 'wanted' ? causeToWake(synced) : undefined;
    if (cause !== undefined) this.wake(entry, cause, 'node');
    else this.admit();
  }

  async readdressed(synced: SyncedPod): Promise<void> {
    this.synced(synced);
    await this.running;
  }

  keepAwake(uid: string, cause: string): Promise<Cancel> | undefined {
    const entry = this.entries.get(uid);
    if (!entry) return undefined;
    entry.sessions++;
    this.wake(entry, cause, 'client');
    const woken = Promise.resolve(entry.woken?.promise);
    const waited =
      entry.phase === 'wanted' ? waitAtMost(this.deps.clock, 2 * wakeTimeoutMs(entry.synced.pod), woken) : woken;
    return waited.then(() => () => {
      entry.sessions--;
      entry.activeAtMs = this.deps.clock.monotonicMs();
    });
  }

  probeSource(uid: string): string | undefined {
    return this.entries.has(uid) ? this.deps.kernel?.probeSource : undefined;
  }

  onPacket(packet: Packet): void {
    const entry = this.byQueue.get(packet.queue);
    if (entry)
      this.wake(entry, `a connection from ${packet.source}${packet.port ? ` to port ${packet.port}` : ''}`, 'client');
    if (entry?.phase === 'wanted' || entry?.phase === 'waking') entry.held.push(packet);
    else if (this.passing.push(packet) === 1)
      this.deps.clock.timer(POLL.minMs, () => this.deps.kernel?.release(this.passing.splice(0)));
  }

  onEnd(why: string): void {
    // The next holder gives the same ids to other packets.
    this.passing.length = 0;
    for (const entry of this.entries.values()) {
      entry.held = [];
      this.wake(entry, `the end of its node's packet holder (${why})`, 'node');
    }
  }

  /** In a shortage, stops the pod that woke last if it is still starting. True if memory will be freed. */
  relieve(): boolean {
    if (this.room.isBeingFreed()) return true;
    const last = this.room.chooseToGoBack();
    if (!last) return false;
    last.phase = 'asleep';
    this.deps.pods.fallAsleep(last.synced.uid, last.synced.sleep?.ports ?? [], last.neededBytes);
    this.report.sentBack(last.synced);
    this.wake(last, 'its clients', 'client');
    this.refresh();
    return true;
  }

  /** Reconciles now, or after the round that is under way. */
  refresh(): void {
    const { kernel } = this.deps;
    this.isStale = true;
    if (kernel && !this.isStopped) this.running ??= this.run(kernel);
  }

  async stop(): Promise<void> {
    const { kernel, log } = this.deps;
    this.isStopped = true;
    await this.running;
    this.cancelTimer?.();
    for (const { releasing } of this.entries.values()) await releasing;
    for (const { woken } of this.entries.values()) woken?.resolve();
    const warn = (error: unknown) =>
      log.warn('cannot hand over the rules of sleeping pods', { error: errorText(error) });
    await kernel?.apply(this.wanted()).catch(warn);
    await kernel?.close().catch(warn);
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
    this.admit();
    this.report.count(this.inPhase('asleep', 'wanted').length);
    if (this.entries.size === 0 && this.failures === 0) return;
    const intervalMs = this.inPhase('asleep').length < this.entries.size ? COUNT_INTERVAL_MS : REPAIR_INTERVAL_MS;
    const retries = this.inPhase('wanted').some(hasClients) ? 1 : this.failures;
    this.cancelTimer = clock.timer(Math.min(intervalMs, retries * RETRY_MS || Infinity), () => this.refresh());
  }

  private async reconcile(kernel: Kernel): Promise<void> {
    await this.apply(kernel);
    for (const entry of this.inPhase('awake')) {
      this.room.notePeak(entry);
      if (await this.portsIfIdle(entry)) entry.phase = 'drowsy';
      else this.sayWhoKeepsAwake(entry, kernel);
    }
    const yielding = await this.chooseToYield();
    if (this.inPhase('drowsy').length === 0) return;
    // The first call adds the rules, and the second reads the counters as they are with the rules in place.
    await this.apply(kernel);
    await this.apply(kernel);
    for (const entry of this.inPhase('drowsy')) {
      const ports = await this.portsIfIdle(entry, yielding.has(entry) ? YIELD_AFTER_MS : undefined);
      if (entry.phase !== 'drowsy') continue;
      if (!ports) {
        this.setAwake(entry);
        continue;
      }
      entry.phase = 'asleep';
      entry.neededBytes = Math.max(entry.peakBytes, this.room.heldBy(entry));
      this.deps.pods.fallAsleep(entry.synced.uid, ports, entry.neededBytes);
      if (yielding.has(entry)) this.report.madeRoom(entry.synced);
      else this.report.fellAsleep(entry.synced);
    }
  }

  /** Makes the longest idle pods drowsy, until their memory is enough for one that is waited for. */
  private async chooseToYield(): Promise<Set<Entry>> {
    const chosen = new Set<Entry>();
    const lack = this.waiters()
      .filter(isAskedFor)
      .map((entry) => this.room.lackFor(entry))
      .find(({ canBeFreed }) => canBeFreed);
    let lackingBytes = lack?.laterBytes ?? 0;
    for (const entry of this.inPhase('drowsy')) lackingBytes -= this.room.heldBy(entry);
    for (const entry of this.inPhase('awake').toSorted((a, b) => a.activeAtMs - b.activeAtMs)) {
      if (lackingBytes <= 0) break;
      if (!(await this.portsIfIdle(entry, YIELD_AFTER_MS)) || entry.phase !== 'awake') continue;
      entry.phase = 'drowsy';
      chosen.add(entry);
      lackingBytes -= this.room.heldBy(entry);
    }
    return chosen;
  }

  /** Wakes the wanted pods that fit, the earliest first, and reports the others. */
  private admit(): void {
    const { clock, kernel, memory, pods } = this.deps;
    let first: Entry | undefined;
    for (const entry of this.waiters()) {
      const { uid, pod, sleep, observed } = entry.synced;
      const isStopping = stillStopping(sleep, observed).length > 0;
      // Released now, a connection is refused.
      if (!isStopping && clock.monotonicMs() - (entry.wish?.askedAtMs ?? 0) >= wakeTimeoutMs(pod))
        kernel?.release(entry.held.splice(0));
      const lack = this.room.lackFor(entry);
      if (lack.nowBytes <= 0 && isAskedFor(entry)) this.beginWake(entry);
      else if (lack.nowBytes <= 0) this.setPhase(entry, 'asleep');
      else if (lack.laterBytes > 0 && !isStopping) {
        const isHopeless = !lack.canBeFreed || clock.monotonicMs() - (entry.wish?.sinceMs ?? 0) >= 2 * YIELD_AFTER_MS;
        if (!isHopeless) continue;
        pods.delay(uid, `${AWAITS_MEMORY}: it needs ${bytesText(entry.neededBytes)}`);
        first ??= entry;
      }
    }
    this.report.waitsForMemory(first && { pod: first.synced.pod, neededBytes: first.neededBytes }, () =>
      memory.largest(),
    );
  }

  private waiters(): Entry[] {
    return this.inPhase('wanted').toSorted((a, b) => (a.wish?.sinceMs ?? 0) - (b.wish?.sinceMs ?? 0));
  }

  private sayWhoKeepsAwake(entry: Entry, kernel: Kernel): void {
    const { synced, awakeAtMs, activeAtMs, sessions, addresses } = entry;
    const nowMs = this.deps.clock.monotonicMs();
    const afterMs = sleepAfterMs(synced.pod) ?? Infinity;
    // The client that woke it, or its start, is no news. Connections are tracked for only a short while.
    const isKept = activeAtMs - awakeAtMs >= afterMs && nowMs - activeAtMs < COUNT_INTERVAL_MS;
    if (isKept && sessions === 0 && canFallAsleep(synced))
      void this.report.keptAwake(synced, () => kernel.sourcesOf(addresses[0] ?? ''));
  }

  /** Brings queues and rules up to date, and notes which pods have been active. */
  private async apply(kernel: Kernel): Promise<void> {
    for (const entry of this.inPhase('drowsy', 'asleep', 'wanted', 'waking')) {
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
  private async portsIfIdle(entry: Entry, afterMs = sleepAfterMs(entry.synced.pod)): Promise<string[] | undefined> {
    const { synced } = entry;
    const isIdle = () =>
      !this.isStopped &&
      entry.sessions === 0 &&
      this.deps.clock.monotonicMs() - entry.activeAtMs >= (afterMs ?? Infinity) &&
      canFallAsleep(synced);
    const sockets = isIdle() ? await this.socketsOf(entry) : undefined;
    if (sockets?.hasClients) void this.report.keptAwake(synced, () => Promise.resolve(sockets.clients ?? []));
    if (!sockets || sockets.hasClients) return undefined;
    const obstacle = await obstacleNow(synced, sockets, this.deps.kernel);
    if (obstacle !== undefined) this.report.staysAwake(synced, obstacle);
    return obstacle === undefined && isIdle() ? [...sockets.listening] : undefined;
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
    this.wake(entry, 'its node, which cannot hold packets', 'node');
  }

  /** Ends a wish or a wake. */
  private setPhase(entry: Entry, phase: 'awake' | 'asleep'): void {
    entry.phase = phase;
    entry.wish = undefined;
    entry.woken?.resolve();
    entry.woken = undefined;
    this.deps.pods.delay(entry.synced.uid, undefined);
  }

  private setAwake(entry: Entry): void {
    entry.activeAtMs = this.deps.clock.monotonicMs();
    if (entry.phase === 'waking') entry.awakeAtMs = entry.activeAtMs;
    this.setPhase(entry, 'awake');
    for (const [queue, one] of this.byQueue) if (one === entry) this.byQueue.delete(queue);
    this.deps.kernel?.release(entry.held.splice(0));
    this.refresh();
  }

  private wake(entry: Entry, cause: string, by: 'client' | 'node'): void {
    if (entry.phase === 'drowsy') this.setAwake(entry);
    if (entry.phase !== 'asleep' && entry.phase !== 'wanted') return;
    const nowMs = this.deps.clock.monotonicMs();
    const isNew = entry.phase === 'asleep';
    entry.phase = 'wanted';
    entry.woken ??= Promise.withResolvers<void>();
    const wish = (entry.wish ??= { cause, sinceMs: nowMs, askedAtMs: nowMs, isRequired: false });
    wish.askedAtMs = nowMs;
    wish.isRequired ||= by === 'node';
    if (!isNew && by === 'client') return;
    if (this.room.lackFor(entry).nowBytes <= 0) this.beginWake(entry);
    else if (isNew) this.refresh();
  }

  private beginWake(entry: Entry): void {
    const done = this.report.waking(entry.synced, entry.wish?.cause ?? '');
    entry.phase = 'waking';
    entry.wish = undefined;
    entry.peakBytes = 0;
    const wake = ++entry.wakes;
    const isCurrent = () => entry.phase === 'waking' && entry.wakes === wake;
    this.deps.pods.wake(entry.synced.uid);
    const look = async () => {
      this.room.notePeak(entry);
      return isServing(entry.synced) ? this.socketsOf(entry) : undefined;
    };
    const watch = { ...this.deps, look, done, goesOn: () => isCurrent() && !this.isStopped };
    entry.releasing = releaseWhenListening(entry, watch).then(() => {
      // The kubelet has stopped too. The next agent goes on from the pod's record.
      if (isCurrent() && (!this.isStopped || !isDormant(entry.synced.sleep))) this.setAwake(entry);
    });
  }
}
