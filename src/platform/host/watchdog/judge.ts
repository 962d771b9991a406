/**
 * Decides from samples of the agent thread whether it must be stopped, and which run is to blame. Reads no clock and no
 * file.
 *
 * Blame rests on what a run consumed, never on elapsed time: CPU time of the thread while the event loop did not turn,
 * or memory as a share of the heap limit. Elapsed time only makes a run a suspect, which is harmless and is withdrawn.
 */
import type { BoardView, RunView } from './work-board.js';

export interface Sample extends BoardView {
  /** Monotonic. */
  readonly atMs: number;
  /** User CPU time of the agent thread. System time is left out: swapping is the machine's fault. */
  readonly cpuMs: number;
  /** The resident memory of the whole process. */
  readonly rssBytes: number;
}

export interface ThreadFacts {
  readonly heapLimitBytes: number;
  /** CPU time that loading the agent's code took: a measure of how slow this machine is. */
  readonly loadCpuMs: number;
}

export interface Blame {
  readonly run: RunView;
  readonly cause: 'cpu' | 'memory';
  /** Milliseconds of CPU time, or bytes. */
  readonly amount: number;
}

export type Verdict =
  /** `busy`: a run was seen twice since the event loop last turned, so sample again soon. */
  | { readonly type: 'healthy'; readonly busy: boolean }
  /** `guiltyIfFatal`: it has taken enough memory to be blamed if the process dies now. */
  | { readonly type: 'suspect'; readonly blame: Blame; readonly guiltyIfFatal: boolean }
  /** Without `blame` the thread is stuck, but in no work item. */
  | { readonly type: 'stop'; readonly blame: Blame | undefined };

/** CPU time that one run may use without letting the event loop turn. */
const CPU_LIMIT_MS = 4_000;
/** On a slow machine the limit is this multiple of the time that loading the code took. */
const LOAD_FACTOR = 2;
/** Added to the limit for each GiB of heap in use, because a full garbage collection counts as the run's CPU time. */
const GC_MS_PER_GIB = 10_000;
/** Work outside any run, such as a merge, may take this many times the limit. */
const UNATTRIBUTED_FACTOR = 15;
/**
 * Shares of the heap limit at which a run's memory makes it a suspect, makes it guilty of a crash, and has it stopped.
 */
const MEMORY = { suspect: 1 / 16, fatal: 1 / 4, stop: 1 / 2 } as const;
/** Above this share of the heap limit the garbage collector may use any amount of CPU time. */
const NEARLY_FULL = 3 / 4;
/** Well before the other peers miss this one's heartbeats and take over its roles. */
const SUSPECT_MS = 300;
/** The most that one sample counts for. A longer gap means that the process or its virtual machine was frozen. */
const MAX_STEP_MS = 200;

/** What a run has used since the event loop last turned. */
interface Account {
  samples: number;
  elapsedMs: number;
  cpuMs: number;
  rssBytes: number;
}

export class Judge {
  private readonly accounts = new Map<number, Account>();
  private stalledCpuMs = 0;
  private previous: Sample | undefined;

  /** `patience` multiplies the limit for work outside any run. */
  constructor(
    private readonly facts: ThreadFacts,
    private readonly patience = 1,
  ) {}

  observe(sample: Sample): Verdict {
    const run = this.charge(sample);
    const { heapLimitBytes } = this.facts;
    const { largest } = sample;
    if (largest && largest.retainedBytes >= heapLimitBytes * MEMORY.stop) {
      return { type: 'stop', blame: { run: largest, cause: 'memory', amount: largest.retainedBytes } };
    }
    const verdict = run && this.judgeRun(run, sample);
    if (verdict?.type === 'stop') return verdict;
    if (this.stalledCpuMs >= this.cpuLimitMs(sample) * UNATTRIBUTED_FACTOR * this.patience) {
      return { type: 'stop', blame: undefined };
    }
    if (verdict) return verdict;
    if (largest && largest.retainedBytes >= heapLimitBytes * MEMORY.fatal) {
      const blame: Blame = { run: largest, cause: 'memory', amount: largest.retainedBytes };
      return { type: 'suspect', blame, guiltyIfFatal: true };
    }
    return { type: 'healthy', busy: [...this.accounts.values()].some(({ samples }) => samples > 1) };
  }

  /** The thread has run out of memory and left the board like this. Whoever merely ran last is not blamed. */
  outOfMemory({ last, inside, heapUsedBytes, largest }: BoardView): Blame | undefined {
    const { heapLimitBytes } = this.facts;
    const suspects = [
      ...(last && inside ? [{ run: last, amount: last.retainedBytes + heapLimitBytes - heapUsedBytes }] : []),
      ...(largest ? [{ run: largest, amount: largest.retainedBytes }] : []),
    ];
    const [worst] = suspects.toSorted((a, b) => b.amount - a.amount);
    return worst && worst.amount >= heapLimitBytes * MEMORY.fatal ? { ...worst, cause: 'memory' } : undefined;
  }

  /** Charges what was used since the previous sample, and returns the run that was charged. */
  private charge(sample: Sample): RunView | undefined {
    const previous = this.previous ?? sample;
    this.previous = sample;
    const cpuMs = Math.max(0, Math.min(sample.cpuMs - previous.cpuMs, MAX_STEP_MS));
    if (sample.beats === previous.beats) this.stalledCpuMs += cpuMs;
    else {
      this.stalledCpuMs = 0;
      this.accounts.clear();
    }
    const { last } = sample;
    // A loop of `await`s is often caught between two of its steps.
    const looping = last?.id === previous.last?.id && sample.entries !== previous.entries;
    if (!last || !(sample.inside || looping)) return undefined;
    const account = this.accounts.get(last.id) ?? { samples: 0, elapsedMs: 0, cpuMs: 0, rssBytes: 0 };
    this.accounts.set(last.id, account);
    account.samples += 1;
    account.elapsedMs += Math.min(sample.atMs - previous.atMs, MAX_STEP_MS);
    account.cpuMs += cpuMs;
    account.rssBytes += sample.rssBytes - previous.rssBytes;
    return last;
  }

  private judgeRun(run: RunView, sample: Sample): Verdict | undefined {
    const account = this.accounts.get(run.id);
    // What a single sample shows may have been used by whatever ran before.
    if (!account || account.samples < 3) return undefined;
    const { heapLimitBytes } = this.facts;
    const share = account.rssBytes / heapLimitBytes;
    const memory: Blame = { run, cause: 'memory', amount: account.rssBytes };
    const cpu: Blame = { run, cause: 'cpu', amount: account.cpuMs };
    const nearlyFull = sample.heapUsedBytes >= heapLimitBytes * NEARLY_FULL;
    const blame = share >= MEMORY.suspect ? memory : cpu;
    if (share >= MEMORY.stop) return { type: 'stop', blame };
    if (account.cpuMs >= this.cpuLimitMs(sample) && !nearlyFull) return { type: 'stop', blame };
    if (share < MEMORY.suspect && account.elapsedMs < SUSPECT_MS) return undefined;
    return { type: 'suspect', blame, guiltyIfFatal: share >= MEMORY.fatal && !nearlyFull };
  }

  private cpuLimitMs({ heapUsedBytes }: Sample): number {
    return Math.max(CPU_LIMIT_MS, this.facts.loadCpuMs * LOAD_FACTOR) + (heapUsedBytes / 2 ** 30) * GC_MS_PER_GIB;
  }
}
