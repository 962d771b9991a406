/**
 * The daemons and the receiver of one simulated machine. They outlive its agent. A log has an entry for each write and
 * each cut. Its entries cross the link one tick after they were made, and are flushed at a later one, so a power cut
 * at the copy drops some.
 */
import { markOf } from '../../src/api/storage/journal.js';
import type { Clock } from '../../src/base/clock.js';
import type { Random } from '../../src/base/random.js';
import type { NodeHandlers } from '../../src/client/node-calls/calls.js';
import type { DaemonMethods, Pairing } from '../../src/volumes/journal/contracts.js';
import { STALL_MS } from '../../src/volumes/journal/daemon/link.js';
import type { DaemonSet } from '../../src/volumes/journal/keeper.js';
import { cutOf, DamagedLog, spanAfter, type Outline } from '../../src/volumes/journal/log/log-reader.js';
import type { Member } from '../../src/volumes/replicated/groups.js';
import type { ReceivedLogs } from '../../src/volumes/replicated/lease-taker.js';
import { compareNumbers, newestOf, numberText } from '../../src/volumes/replicated/snapshot-number.js';
import { Refused } from '../../src/volumes/replicated/transfer.js';
import type { WriteLeases } from '../../src/volumes/replicated/write-leases.js';
import type { Content, DiskImage, LogEntry, SimLog, SimSnapshot } from './sim-snapshot-disk.js';

export const JOURNAL_TICK_MS = 200;

interface Session extends Pairing {
  readonly entries: LogEntry[];
  /** How many entries the copy is known to have flushed. */
  durable: number;
  arrived?: string;
  isHalted: boolean;
  progressMs: number;
}

export interface SimJournalDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly imageOf: (volume: string) => DiskImage;
  /** The journals of the machines of that name that this one reaches. */
  readonly reach: (node: string) => SimJournal[];
  readonly fail: (problem: string) => void;
}

const uuidOf = ({ number, content }: Pick<SimSnapshot, 'number' | 'content'>) =>
  Buffer.from(`${numberText(number)} ${content.label} ${content.depth}`);

const outlineOf = ({ entries }: SimLog): Outline => ({
  cuts: entries.flatMap(({ cut: number, content }, position) =>
    number ? { position, number, uuid: uuidOf({ number, content }) } : [],
  ),
  spans: [{ from: 0, to: entries.length }],
  flushed: 0,
});

export class SimJournal {
  /** By volume. */
  private readonly daemons = new Map<string, { session?: Session }>();
  /** The logs that can still grow, by their volume. */
  private readonly open = new Map<SimLog, string>();
  /** By volume, the log that the snapshot under way is to be cut into. */
  private readonly cutting = new Map<string, string | undefined>();
  private listener: (() => void) | undefined;

  constructor(private readonly deps: SimJournalDeps) {}

  has(volume: string): boolean {
    return this.daemons.has(volume);
  }

  start(volume: string): void {
    if (!this.has(volume)) this.daemons.set(volume, {});
  }

  stop(volume: string): void {
    this.daemons.delete(volume);
  }

  killReceiver(): void {
    this.open.clear();
  }

  switchOff(isClean: boolean): void {
    for (const log of isClean ? [] : this.open.keys()) log.entries.length = log.flushed;
    this.daemons.clear();
    this.killReceiver();
  }

  /** The pod has written, and calls fsync. */
  write(volume: string, content: Content): void {
    const session = this.daemons.get(volume)?.session;
    if (session?.entries.length && !session.isHalted) session.entries.push({ content });
  }

  /** Whether that fsync has returned. */
  isSynced(volume: string): boolean {
    const session = this.daemons.get(volume)?.session;
    return !session?.entries.length || (!session.isHalted && session.durable === session.entries.length);
  }

  /** Throws as `Daemons.cut` does. */
  beforeSnapshots(volumes: readonly string[]): void {
    const sessions = volumes.map((volume) => this.daemons.get(volume)?.session);
    const log = sessions.find(Boolean)?.log;
    if (log && !sessions.every((one) => one?.log === log && one.members.join() === volumes.join()))
      throw new Error('its journal is about to begin again');
    for (const volume of volumes) this.cutting.set(volume, log);
  }

  onSnapshot(volume: string, { number, content }: SimSnapshot): void {
    const session = this.daemons.get(volume)?.session;
    if (!session || session.isHalted) return;
    if (session.log === this.cutting.get(volume)) session.entries.push({ content, cut: number });
    else if (session.entries.length > 0) this.deps.fail(`a snapshot of ${volume} has no cut in its log`);
  }

  /** What a volume that is made from the snapshot has. */
  replayed(volume: string, snapshot: SimSnapshot, marked?: string): Content {
    const { logs } = this.deps.imageOf(volume);
    this.seal(volume);
    if (marked !== undefined && !logs.has(marked)) throw new DamagedLog('it has gone');
    const base = { number: snapshot.number, uuid: uuidOf(snapshot) };
    for (const [name, log] of logs) {
      const outline = outlineOf(log);
      const span = (name === marked || cutOf(outline, base)) && spanAfter(outline, base);
      if (span) return log.entries[span.to - 1]?.content ?? snapshot.content;
    }
    return snapshot.content;
  }

  tick(): void {
    const { clock, random, reach } = this.deps;
    for (const log of this.open.keys()) if (random.int(3) > 0) log.flushed = log.entries.length;
    for (const [volume, { session }] of this.daemons) {
      if (!session || session.isHalted) continue;
      const before = JSON.stringify(this.statusOf(volume));
      const receivers = reach(session.node);
      const log = receivers.flatMap((one) => one.openLog(volume, session.log) ?? [])[0];
      if (!log && receivers.length > 0) session.isHalted = true;
      if (log && random.int(4) > 0) {
        if (log.flushed > session.durable) session.progressMs = clock.monotonicMs();
        session.durable = log.flushed;
        log.entries.push(...session.entries.slice(log.entries.length));
      }
      if (session.durable === session.entries.length) session.progressMs = clock.monotonicMs();
      if (before !== JSON.stringify(this.statusOf(volume))) this.listener?.();
    }
  }

  /** The ends of the daemons and the receiver in an agent, each of whose requests takes time on its clock. */
  connect(clock: Clock, pause: () => Promise<void>, leases: () => Pick<WriteLeases, 'isMine' | 'leaseOf'>) {
    const { imageOf } = this.deps;
    this.listener = undefined;
    const daemons: DaemonSet = {
      statusOf: (volume) => this.statusOf(volume),
      ask: async (volume, method, request) => {
        await pause();
        this.carryOut(volume, method, request as never);
        await pause();
      },
      onChange: (listener) => (this.listener = () => clock.timer(1, listener)),
      whyNone: () => undefined,
      address: () => '10.0.0.1',
    };
    const logs: ReceivedLogs = {
      list: (volume) => Promise.resolve([...imageOf(volume).logs.keys()]),
      replay: async ({ volume, number }: Member, marked) => {
        await pause();
        this.replayed(volume, imageOf(volume).snapshots.get(numberText(number)) as SimSnapshot, marked);
        await pause();
      },
      giveUp: (volume) => pause().then(() => (this.seal(volume), imageOf(volume).logs.clear())),
    };
    const handlers: NodeHandlers = {
      'journals.open': async ({ volume, log }) => {
        await pause();
        if (leases().isMine(volume) || imageOf(volume).snapshots.size === 0) throw new Refused('it has no copy');
        const fresh = { entries: [], flushed: 0, isRestored: false };
        this.seal(volume);
        imageOf(volume).logs.set(log, fresh);
        this.open.set(fresh, volume);
        return { host: '', port: 0, key: '' };
      },
      'journals.audit': () => pause().then(() => ({})),
    };
    const sweep = (volume: string) => {
      const image = imageOf(volume);
      const newest = newestOf([...image.snapshots.values()].map(({ number }) => number));
      for (const [name, log] of image.logs) {
        const last = outlineOf(log).cuts.at(-1)?.number;
        const isKept = this.open.has(log) || name === markOf(leases().leaseOf(volume))?.log;
        if (!isKept && (!last || !newest || compareNumbers(newest, last) > 0)) image.logs.delete(name);
      }
    };
    return { daemons, logs, handlers, sweep };
  }

  openLog(volume: string, name: string): SimLog | undefined {
    const log = this.deps.imageOf(volume).logs.get(name);
    return log && this.open.has(log) ? log : undefined;
  }

  private seal(volume: string): void {
    for (const [log, of] of this.open) {
      if (of !== volume) continue;
      log.entries.length = this.deps.random.int(2) === 0 ? log.flushed : log.entries.length;
      this.open.delete(log);
    }
  }

  private statusOf(volume: string): ReturnType<DaemonSet['statusOf']> {
    const daemon = this.daemons.get(volume);
    if (!daemon?.session) return daemon && { pid: 0, device: 0 };
    const { log, node, members, variant, entries, durable, arrived, isHalted, progressMs } = daemon.session;
    const first = durable > 0 ? entries[0]?.cut : undefined;
    const isStalled = this.deps.clock.monotonicMs() - progressMs >= STALL_MS;
    const trouble = isHalted ? 'it has ended' : isStalled ? 'it does not answer' : undefined;
    const isLong = entries.length - entries.findLastIndex(({ cut }) => cut) > 30;
    const state = { since: first && numberText(first), arrived, trouble, isHalted, isLong };
    return { pid: 0, device: 0, session: { log, node, members, variant, ...state } };
  }

  private carryOut(volume: string, method: keyof DaemonMethods, request: Pairing & { number?: string }): void {
    const daemon = this.daemons.get(volume);
    if (!daemon) throw new Error('it has no journal');
    const { session } = daemon;
    if (method === 'attach') {
      if (session) throw new Error('it has a log already');
      const progressMs = this.deps.clock.monotonicMs();
      daemon.session = { ...request, entries: [], durable: 0, isHalted: false, progressMs };
    } else if (session?.log !== request.log) return;
    else if (method === 'halt') session.isHalted = true;
    else if (method === 'detach') delete daemon.session;
    else {
      const at = session.entries.findLastIndex(({ cut }) => cut && numberText(cut) === request.number);
      if (at >= 0 && at < session.durable && !session.isHalted) session.arrived = request.number ?? '';
    }
    this.listener?.();
  }
}
