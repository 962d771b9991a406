/**
 * Tells a machine that is gone from one whose agent alone does not answer. The kernel of a machine answers whoever
 * knocks at a TCP port, however busy its programs are, stopped or ended: it accepts for them, or says that nobody
 * listens. No answer at all means that the machine, or the way there, is gone.
 *
 * Who is silent is knocked at by every peer, at several ports, again and again; each tells the others whom it got an
 * answer from, so that one broken way does not make a machine count as gone. A router's word that it cannot reach a
 * machine is no answer. What cannot be told apart: something that answers in the machine's place (a proxy, another
 * machine that was given its address). Whoever acts on an answer therefore must not do so for ever.
 */
import type { Cancel, Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import type { Logger } from '../base/log.js';

/** A peer that is not heard, by the name of its machine. */
export interface Silenced {
  readonly name: string;
  /** `host:port` pairs at which it used to listen. */
  readonly addresses: readonly string[];
  /** How much longer than on a LAN an answer may take, in milliseconds. */
  readonly slackMs?: number;
  /**
   * The way to the machine may depend on an agent that has just ended, or on a relay that is still being found. The
   * machine counts as answering until it really has, for {@link PRESUMED_MS} at most.
   */
  readonly presumedUp?: boolean;
}

/** What a silent peer's machine shows. */
export interface Trace {
  /** True too while that is being found out. */
  readonly answers: boolean;
  /** How long the peer has been silent when its machine answers, how long the machine has not answered otherwise. */
  readonly forMs: number;
}

/** Resolves with true when the machine at the address answered in time, with any response. */
export type TcpProbe = (address: string, timeoutMs: number) => Promise<boolean>;

export interface MachineWatchDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly tcpProbe: TcpProbe;
  /** Everybody who is not heard now. */
  readonly silenced: () => readonly Silenced[];
  /** Machines that answered others. */
  readonly heardOf: () => ReadonlySet<string>;
  /** Spreads which silent peers' machines answer this one. */
  readonly tell: (names: readonly string[]) => void;
}

export interface MachineWatchOptions {
  /** How long an answer may take, in milliseconds; 400 by default. */
  readonly timeoutMs?: number;
  /**
   * The initial and maximum probe intervals for a machine that does not answer, in milliseconds; 200 and 10,000 by
   * default.
   */
  readonly retryMs?: number;
  readonly maxRetryMs?: number;
  /** The probe interval for a machine that answers, in milliseconds; 1,000 by default. */
  readonly againMs?: number;
  /** The interval between checks for silent machines, in milliseconds; 1,000 by default. */
  readonly lookMs?: number;
}

interface Machine {
  silenced: Silenced;
  hasAnswered: boolean;
  /** Unanswered probes in a row. */
  missed: number;
  readonly sinceMs: number;
  /** The last try; undefined before the first is over. */
  answered: boolean | undefined;
  /** The time since which no peer has had a response. */
  darkSinceMs: number | undefined;
  cancel: Cancel;
}

/** Time for an agent to restart, in milliseconds. */
export const PRESUMED_MS = 15_000;
/** Probes do not back off for this long, so that the end of a short cut is known before any pod is evicted. */
const HICCUP_MS = 5_000;
/** Ports of a machine that are tried at once. */
const MAX_ADDRESSES = 4;
/**
 * Machines that one peer names to the others, and characters of their names; beyond, they have to see for themselves.
 */
const MAX_ANNOUNCED = 16;
const MAX_ANNOUNCED_CHARS = 2_000;

/** With more silent machines, as when the workers cannot renew their Leases, at most 100 are probed in a second. */
const FEW_MACHINES = 25;
const MS_PER_MACHINE = 10;
const GATHER_MS = 100;
const UNPACED_PROBES = 3;

export class MachineWatch implements Service {
  readonly name = 'machine-watch';
  private readonly machines = new Map<string, Machine>();
  private readonly listeners = new Set<(name: string) => void>();
  private readonly shown = new Map<string, boolean>();
  private announced = '';
  private cancelConclusion: Cancel | undefined;
  private cancel: Cancel | undefined;

  constructor(
    private readonly deps: MachineWatchDeps,
    private readonly options: MachineWatchOptions = {},
  ) {}

  start(): Promise<void> {
    this.cancel = this.deps.clock.interval(this.options.lookMs ?? 1_000, () => this.look());
    this.look();
    return Promise.resolve();
  }

  stop(): Promise<void> {
    this.cancel?.();
    this.cancelConclusion?.();
    for (const machine of this.machines.values()) machine.cancel();
    this.machines.clear();
    return Promise.resolve();
  }

  /** Undefined of those that are not silent. */
  traceOf(name: string): Trace | undefined {
    const machine = this.machines.get(name);
    if (!machine) return undefined;
    const { sinceMs, darkSinceMs } = machine;
    return { answers: darkSinceMs === undefined, forMs: this.deps.clock.monotonicMs() - (darkSinceMs ?? sinceMs) };
  }

  /** Calls back with a machine's name when it begins or ceases to answer. */
  onChange(listener: (name: string) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Must be called whenever a machine falls silent, or other peers report a response. */
  look(): void {
    if (!this.cancel) return;
    const silenced = new Map(this.deps.silenced().map((one) => [one.name, one]));
    for (const [name, machine] of this.machines) {
      if (silenced.has(name)) continue;
      machine.cancel();
      this.machines.delete(name);
      this.shown.delete(name);
    }
    for (const one of silenced.values()) {
      const present = this.machines.get(one.name);
      if (present) present.silenced = one;
      else this.begin(one);
    }
    this.conclude();
  }

  private begin(silenced: Silenced): void {
    const { name } = silenced;
    const sinceMs = this.deps.clock.monotonicMs();
    const machine: Machine = {
      silenced,
      hasAnswered: false,
      missed: 0,
      sinceMs,
      answered: undefined,
      darkSinceMs: undefined,
      cancel: () => undefined,
    };
    this.machines.set(name, machine);
    this.shown.set(name, true);
    void this.tryAt(name, machine);
  }

  private async tryAt(name: string, machine: Machine): Promise<void> {
    const { clock, tcpProbe } = this.deps;
    const { timeoutMs = 400, retryMs = 200, maxRetryMs = 10_000, againMs = 1_000 } = this.options;
    const { addresses, slackMs = 0 } = machine.silenced;
    const tries = addresses.slice(0, MAX_ADDRESSES).map(async (address) => {
      if (!(await tcpProbe(address, timeoutMs + slackMs))) throw new Error('no answer');
    });
    const answered = await Promise.any(tries).then(
      () => true,
      () => false,
    );
    if (this.machines.get(name) !== machine) return;
    machine.hasAnswered ||= answered;
    machine.missed = answered ? 0 : machine.missed + 1;
    // `conclude` scans all machines, and a thousand may be silent at once.
    const isNews = machine.answered !== answered || (!answered && machine.darkSinceMs === undefined);
    machine.answered = answered;
    if (isNews) this.concludeSoon();
    const darkMs = clock.monotonicMs() - (machine.darkSinceMs ?? clock.monotonicMs());
    const waitMs = answered ? againMs : Math.min(Math.max(retryMs, (darkMs - HICCUP_MS) / 4), maxRetryMs);
    // One lost probe must not leave a machine without an answer for long enough to lose its pods.
    const isInDoubt = !answered && machine.missed < UNPACED_PROBES;
    machine.cancel = clock.timer(
      isInDoubt ? waitMs : Math.max(waitMs, this.crowdMs),
      () => void this.tryAt(name, machine),
    );
  }

  /** The least interval between the probes of one machine, which limits their total rate. */
  private get crowdMs(): number {
    return this.machines.size > FEW_MACHINES ? this.machines.size * MS_PER_MACHINE : 0;
  }

  private concludeSoon(): void {
    if (this.crowdMs === 0) return this.conclude();
    this.cancelConclusion ??= this.deps.clock.timer(GATHER_MS, () => {
      this.cancelConclusion = undefined;
      this.conclude();
    });
  }

  /** Puts together what this peer and the others found. */
  private conclude(): void {
    const heardOf = this.deps.heardOf();
    for (const [name, machine] of this.machines) {
      const isPresumed =
        machine.silenced.presumedUp === true &&
        !machine.hasAnswered &&
        this.deps.clock.monotonicMs() - machine.sinceMs < PRESUMED_MS;
      const dark = machine.answered === false && !heardOf.has(name) && !isPresumed;
      if (!dark) machine.darkSinceMs = undefined;
      else machine.darkSinceMs ??= this.deps.clock.monotonicMs();
    }
    this.tell();
    for (const [name, { darkSinceMs }] of this.machines) {
      const answers = darkSinceMs === undefined;
      if (this.shown.get(name) === answers) continue;
      this.shown.set(name, answers);
      this.deps.log.info(answers ? 'the machine of an unresponsive peer answers again' : 'a machine does not answer', {
        node: name,
      });
      for (const listener of this.listeners) listener(name);
    }
  }

  private tell(): void {
    const names = [...this.machines].filter(([, { answered }]) => answered).map(([name]) => name);
    const announced = names.toSorted().slice(0, MAX_ANNOUNCED);
    while (announced.join().length > MAX_ANNOUNCED_CHARS) announced.pop();
    if (announced.join() === this.announced) return;
    this.announced = announced.join();
    this.deps.tell(announced);
  }
}
