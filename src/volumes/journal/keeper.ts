/**
 * Keeps the journals of the groups that this node holds, as `plan.ts` says, and the marks in their Leases. It keeps no
 * state that safety depends on: after a restart, the daemons say which logs they send.
 *
 * Invariant: while a Lease has a mark, or a write with one may still arrive, every daemon of its group waits for that
 * log, or serves nothing. `scripts/models/in-sync.pml` checks the rules.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { backoffMs } from '../../base/backoff.js';
import { withTimeout } from '../../base/timeout.js';
import { isReady } from '../../api/readiness.js';
import { nodesOfVolume } from '../../api/storage/claims.js';
import { journalOf, markOf, markText } from '../../api/storage/journal.js';
import { isManual, type ClaimSource } from '../../api/storage/max-loss.js';
import type { Node, PersistentVolume } from '../../api/types/core-v1.js';
import type { Lister } from '../../client/informer.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import type { ClaimConditions } from '../replicated/claim-conditions.js';
import type { Replicator } from '../replicated/replicator.js';
import { numberText } from '../replicated/snapshot-number.js';
import type { WriteLeases } from '../replicated/write-leases.js';
import type { DaemonMethods, DaemonStatus } from './contracts.js';
import { planJournal, variantOf, type Member, type Step } from './plan.js';
import { syncStatement } from './statement.js';

/** The daemons of this machine as the protocol sees them. The simulator has its own. */
export interface DaemonSet {
  /** Undefined while the volume has no daemon that answers. */
  statusOf(volume: string): DaemonStatus | undefined;
  ask<Name extends 'attach' | 'arrived' | 'halt' | 'detach'>(
    volume: string,
    method: Name,
    request: Parameters<DaemonMethods[Name]>[0],
  ): Promise<unknown>;
  onChange(listener: () => void): void;
  /** Why the volume's pods have it without a daemon, if that is known. */
  whyNone(volume: string): string | undefined;
  /** This machine's address for logs. */
  address(): string | undefined;
}

export interface JournalKeeperDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly random: Random;
  readonly calls: NodeCalls;
  readonly nodes: Lister<Node>;
  readonly volumes: Lister<PersistentVolume>;
  readonly claims: ClaimSource;
  readonly daemons: DaemonSet;
  readonly leases: Pick<WriteLeases, 'holding' | 'groupOf' | 'recordOf' | 'setMark' | 'clearMark' | 'tryAcquire'>;
  readonly replicator: Pick<Replicator, 'snapshotNow' | 'copiesOf' | 'newestAt'>;
  readonly conditions: Pick<ClaimConditions, 'tellSync'>;
}

/** What is remembered of a group, by its first volume. */
interface Memory {
  /** Logs that have ended early in a row, and when the next may begin. */
  failures: number;
  nextMs: number;
  why?: string | undefined;
  /** Since when it has not been in sync. */
  behindMs?: number | undefined;
  roundMs: number;
  /** When a replay is next compared with its snapshot. `Infinity` while that is under way. */
  auditMs: number;
  difference?: string | undefined;
}

const LOOK_MS = 1_000;
const OPEN_MS = 15_000;
const ROUND_AGAIN_MS = 5_000;
const RETRY = { baseMs: 2_000, maxMs: 120_000 };
/** A log that has lasted this long was no failure. */
const STEADY_MS = 300_000;
const AUDIT_MS = 86_400_000;
const AUDIT_RETRY_MS = 3_600_000;
const LOG_NAME_LENGTH = 16;

export class JournalKeeper implements Service {
  readonly name = 'volumes/journal';
  private readonly turns = new KeyedMutex();
  private readonly busy = new Set<string>();
  private readonly memories = new Map<string, Memory>();
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: JournalKeeperDeps,
    private readonly node: string,
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(LOOK_MS, () => {
      this.look();
      this.takeForOtherCopies();
    });
    this.deps.daemons.onChange(() => this.cancel && this.look());
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    this.cancel = undefined;
    return Promise.resolve();
  }

  /** The node whose log of the volume is whole and advances, and whether that log is due for a round. */
  followerOf(volume: string): { readonly node: string; readonly isLong: boolean } | undefined {
    const session = this.deps.daemons.statusOf(volume)?.session;
    return session?.arrived !== undefined && session.trouble === undefined ? session : undefined;
  }

  /** Must succeed before a new daemon serves the volume, and before anything else may write to it. */
  goAlone(volume: string): Promise<void> {
    const { volumes } = this.deps.leases.groupOf(volume);
    return this.turns.takeAll(volumes, () => this.end(volumes));
  }

  private membersOf(group: readonly string[]): Member[] {
    const { claims, daemons, volumes } = this.deps;
    return group.map((volume) => {
      const object = volumes.get('', volume);
      return { volume, variant: object && journalOf(object, claims), daemon: daemons.statusOf(volume) };
    });
  }

  /** Such a group fails over only at a command, which replays its logs too. */
  private isManual(group: readonly string[]): boolean {
    return group.flatMap((one) => this.deps.volumes.get('', one) ?? []).some(isManual);
  }

  private look(): void {
    const { leases } = this.deps;
    const holding = leases.holding();
    for (const name of this.memories.keys()) if (!holding.has(name)) this.memories.delete(name);
    for (const volume of holding.keys()) {
      const { name, volumes } = leases.groupOf(volume);
      if (name !== volume) continue;
      const members = this.membersOf(volumes);
      const isKnown = this.memories.has(name) || members.some(({ variant, daemon }) => variant ?? daemon);
      if (isKnown) this.inBackground(`keep ${name}`, () => this.turns.takeAll(volumes, () => this.reconcile(volumes)));
      this.inBackground(`tell ${name}`, () => this.tell(members));
    }
  }

  private async reconcile(group: readonly string[]): Promise<void> {
    const { clock, leases, log, replicator } = this.deps;
    const [name = ''] = group;
    if (leases.groupOf(name).volumes.join() !== group.join() || !leases.holding().has(name)) return;
    const nowMs = clock.monotonicMs();
    const memory = this.memories.get(name) ?? { failures: 0, nextMs: nowMs, roundMs: nowMs, auditMs: nowMs };
    this.memories.set(name, memory);
    if (nowMs >= memory.auditMs) memory.difference = undefined;
    const members = this.membersOf(group);
    const planned = planJournal(members, replicator.copiesOf(group));
    const isDistrusted = memory.difference !== undefined && planned.type !== 'alone';
    const step: Step = isDistrusted ? { type: planned.type === 'begin' ? 'alone' : 'end', why: '' } : planned;
    // Nothing is awaited between the reading of the daemons and this.
    leases.setMark(group, step.type === 'log' && step.mark && !this.isManual(group) ? markText(step.mark) : undefined);
    if (step.type === 'log') return this.follow(members, step, memory);
    if (step.type === 'alone') memory.why = step.why;
    else if (step.type === 'end') {
      await this.end(group);
      log.info('a volume goes on without its log', { volume: group.join(), reason: step.why });
      this.postpone(memory, step.why);
    } else if (nowMs >= memory.nextMs)
      await this.begin(members, step.node).catch((error: unknown) =>
        this.postpone(memory, `its log to node ${step.node} cannot begin: ${errorText(error)}`),
      );
  }

  private postpone(memory: Memory, why: string): void {
    const nowMs = this.deps.clock.monotonicMs();
    memory.failures = nowMs - memory.nextMs > STEADY_MS ? 0 : memory.failures + 1;
    Object.assign(memory, { why, nextMs: nowMs + backoffMs(memory.failures, RETRY) });
  }

  private async begin(members: readonly Member[], node: string): Promise<void> {
    const { calls, clock, daemons, random } = this.deps;
    const [variant, source] = [variantOf(members), daemons.address()];
    if (!variant || source === undefined) throw new Error('this node has no address in the pod network');
    const [log, group] = [safeSuffix(random, LOG_NAME_LENGTH), members.map(({ volume }) => volume)];
    for (const volume of group) {
      const open = (signal: AbortSignal) => calls.call(node, 'journals.open', { volume, log, source }, { signal });
      const endpoint = await withTimeout(clock, OPEN_MS, open);
      await daemons.ask(volume, 'attach', { ...endpoint, log, node, members: group, source, variant });
    }
  }

  /** All logs halt before any goes on alone, or one volume's log could have what depends on another's lost write. */
  private async end(group: readonly string[]): Promise<void> {
    const { daemons, leases } = this.deps;
    const logs = group.flatMap((volume) => {
      const log = daemons.statusOf(volume)?.session?.log;
      return log === undefined ? [] : { volume, log };
    });
    for (const { volume, log } of logs) await daemons.ask(volume, 'halt', { log });
    await leases.clearMark(group);
    for (const { volume, log } of logs) await daemons.ask(volume, 'detach', { log });
  }

  /** Has the first round made, and tells the daemons which snapshots have arrived. */
  private follow(members: readonly Member[], step: Step & { type: 'log' }, memory: Memory): void {
    const { clock, daemons, replicator } = this.deps;
    const { node, log, mark } = step;
    const nowMs = clock.monotonicMs();
    if (!mark && nowMs >= memory.roundMs) {
      memory.roundMs = nowMs + ROUND_AGAIN_MS;
      for (const { volume } of members) replicator.snapshotNow(volume);
    }
    const news = members.flatMap(({ volume, daemon }) => {
      const newest = replicator.newestAt(volume, node);
      const [from, to] = [daemon?.session?.arrived, newest && numberText(newest)];
      return to === undefined || to === from ? [] : { volume, from, to };
    });
    if (news.length === 0 || memory.auditMs === Infinity) return;
    const pairs = news.flatMap(({ from, ...rest }) => (from === undefined ? [] : { ...rest, from, log }));
    if (mark && nowMs >= memory.auditMs) return void this.audit(node, pairs, memory);
    // It waits for a disk, and must not keep the log from ending.
    for (const { volume, to } of news)
      this.inBackground(`trim ${volume}`, () => daemons.ask(volume, 'arrived', { log, number: to }));
  }

  /** Never rejects. The copy keeps the log between the two snapshots meanwhile. */
  private async audit(
    node: string,
    pairs: readonly Record<'volume' | 'log' | 'from' | 'to', string>[],
    memory: Memory,
  ): Promise<void> {
    const { calls, clock, log } = this.deps;
    memory.auditMs = Infinity;
    try {
      for (const pair of pairs) memory.difference ??= (await calls.call(node, 'journals.audit', pair)).difference;
      memory.auditMs = clock.monotonicMs() + AUDIT_MS;
      if (memory.difference) log.error('a replay differs from its snapshot', { ...pairs[0], at: memory.difference });
    } catch (error) {
      memory.auditMs = clock.monotonicMs() + AUDIT_RETRY_MS;
      log.warn('failed to audit the log of a volume', { volume: pairs[0]?.volume, error: errorText(error) });
    }
  }

  private async tell(members: readonly Member[]): Promise<void> {
    const { clock, conditions, daemons, leases, volumes } = this.deps;
    const [{ volume: name } = { volume: '' }] = members;
    const [memory, record] = [this.memories.get(name), leases.groupOf(name).lease];
    const follower = members.map(({ volume }) => this.followerOf(volume)).find(Boolean)?.node;
    const nowMs = clock.monotonicMs();
    if (memory) memory.behindMs = markOf(record) ? undefined : (memory.behindMs ?? nowMs);
    const lacking = members.find(({ daemon }) => !daemon);
    const statement =
      variantOf(members) &&
      syncStatement({
        node: this.node,
        record,
        follower,
        difference: memory?.difference,
        why: memory?.why,
        isManual: this.isManual(members.map(({ volume }) => volume)),
        behindMs: nowMs - (memory?.behindMs ?? nowMs),
        lack: lacking && { why: daemons.whyNone(lacking.volume) },
      });
    if (statement === 'unchanged') return;
    for (const volume of members.flatMap((one) => volumes.get('', one.volume) ?? []))
      await conditions.tellSync(volume, statement);
  }

  /** The pod may be waiting at another copy, which gets everything when this node has released the volume. */
  private takeForOtherCopies(): void {
    const { leases, nodes, volumes } = this.deps;
    for (const volume of volumes.list()) {
      if (nodesOfVolume(volume).length < 3) continue;
      const { name = '' } = volume.metadata;
      const record = leases.recordOf(name);
      const holder = record?.spec?.holderIdentity;
      if (markOf(record)?.node === this.node && !(holder && isReady(nodes.get('', holder))))
        this.inBackground(`take ${name}`, () => leases.tryAcquire(name));
    }
  }

  /** Does nothing while the last such work is under way. */
  private inBackground(key: string, work: () => Promise<unknown>): void {
    if (this.busy.has(key)) return;
    this.busy.add(key);
    work()
      .catch((error: unknown) => this.deps.log.debug('failed to keep a journal', { key, error: errorText(error) }))
      .finally(() => this.busy.delete(key));
  }
}
