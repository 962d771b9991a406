/**
 * Runs the agent in a worker thread and watches it from the main thread (ADR 40). When work on one item spins or
 * allocates without bound, the item is quarantined and the thread is terminated and started again. To the rest of the
 * agent and to the other peers this looks like a crash and a restart; the process, its id and its containers stay.
 */
import { Worker } from 'node:worker_threads';
import { waitAtMost } from '../../base/at-most.js';
import { systemClock, type Cancel, type Clock } from '../../base/clock.js';
import { errorText, type Logger } from '../../base/log.js';
import { systemRandom } from '../../base/random.js';
import { IncidentReporter } from './incident-reporter.js';
import { PeerNotifier } from './peer-notifier.js';
import { PendingRecords } from './pending-records.js';
import type { QuarantineRecord } from './record.js';
import { Judge, type Blame, type Verdict } from '../../platform/host/watchdog/judge.js';
import { ThreadCpu } from '../../platform/host/watchdog/thread-cpu.js';
import { WorkBoard } from '../../platform/host/watchdog/work-board.js';
import { isMachineShutdown, type RunOptions } from '../../platform/host/run-options.js';
import { SHUT_DOWN, STOP, type AgentThreadData, type FromAgentThread } from './thread-protocol.js';

/** Milliseconds between samples: normally, and while a run has the thread. */
const SAMPLE_MS = { idle: 100, busy: 20 } as const;
/**
 * How long the other peers get to learn the reason: terminating the thread closes its connections, and roles fail over
 * at once.
 */
const NOTICE_MS = 200;
/** The timeout after which the whole process is replaced, because a thread in native code cannot be terminated. */
const TERMINATE_MS = 10_000;
/** The process gives up after this many restarts within the window for which no item could be quarantined. */
const UNEXPLAINED = { restarts: 5, windowMs: 10 * 60_000 } as const;
/**
 * The same stack size as the main thread's, so that the depth at which recursion fails does not depend on the thread.
 */
const STACK_MB = 1.2;
/** With V8's default a busy agent takes up to 100 MiB more, and writes are no faster. */
const YOUNG_GENERATION_MB = 24;

interface Tools {
  readonly clock: Clock;
  readonly log: Logger;
  readonly peers: PeerNotifier;
  readonly incidents: IncidentReporter;
}

type Outcome =
  | { readonly type: 'ended'; readonly error: Error | undefined }
  | { readonly type: 'crashed'; readonly reason: string; readonly record?: QuarantineRecord };

/**
 * Runs the module `entry` in a thread, with `config`, until the signal aborts. Throws what the agent throws, or when it
 * keeps crashing for no known reason.
 */
export async function runWatched(
  entry: URL,
  config: { readonly dataDir: string; readonly name: string },
  log: Logger,
  options: RunOptions,
): Promise<void> {
  const clock = systemClock;
  const files = new PendingRecords(config.dataDir, log);
  const peers = new PeerNotifier(clock, log);
  const incidents = new IncidentReporter({ clock, random: systemRandom, log, files, peers }, config.name);
  const unexplainedMs: number[] = [];
  let latest: QuarantineRecord | undefined;
  for (let restarts = 0; !options.signal.aborted; restarts++) {
    const unpublished = [...files.load(), ...(latest ? [latest] : [])];
    // Each time twice as patient, in case the machine needs that long for honest work.
    const thread = new WatchedThread({ clock, log, peers, incidents }, 2 ** unexplainedMs.length, options);
    const outcome = await thread.run(entry, { config, unpublished, restarts });
    if (outcome.type === 'ended') {
      if (outcome.error) throw outcome.error;
      return;
    }
    latest = outcome.record;
    if (!latest) unexplainedMs.push(clock.monotonicMs());
    if (
      unexplainedMs.filter((atMs) => clock.monotonicMs() - atMs < UNEXPLAINED.windowMs).length >= UNEXPLAINED.restarts
    ) {
      const advice = 'start it with --safe-mode to get only the store and the API';
      throw new Error(`the agent crashed ${UNEXPLAINED.restarts} times; ${advice}: ${outcome.reason}`);
    }
    log.error('restarting the agent', { reason: outcome.reason });
  }
}

/** One run of the agent thread. */
class WatchedThread {
  private readonly board = new WorkBoard();
  private readonly outcome = Promise.withResolvers<Outcome>();
  private judge: Judge | undefined;
  private cpu: ThreadCpu | undefined;
  private cancelSample: Cancel | undefined;
  private isOver = false;
  /** Resolves when the other peers have been notified, which should happen before the thread is terminated. */
  private notified: Promise<void> = Promise.resolve();

  constructor(
    private readonly tools: Tools,
    private readonly patience: number,
    private readonly options: RunOptions,
  ) {}

  /** Resolves when the thread is gone and has released its ports and the store. */
  async run(entry: URL, data: Omit<AgentThreadData, 'board'>): Promise<Outcome> {
    const { signal } = this.options;
    const { clock, incidents } = this.tools;
    const workerData: AgentThreadData = { ...data, board: this.board.memory };
    const worker = new Worker(entry, {
      name: 'agent',
      workerData,
      // Node.js does not notice when a socket closes a descriptor from `fs.open`. At the thread's end it would close
      // that number again, which may belong to another thread by then.
      trackUnmanagedFds: false,
      resourceLimits: { stackSizeMb: STACK_MB, maxYoungGenerationSizeMb: YOUNG_GENERATION_MB },
    });
    const stop = () => worker.postMessage(isMachineShutdown(signal) ? SHUT_DOWN : STOP);
    const exited = Promise.withResolvers<void>();
    signal.addEventListener('abort', stop);
    worker.on('message', (message: FromAgentThread) => this.receive(message));
    worker.on('error', (error: Error) => this.failed(error));
    worker.on('exit', (code) => {
      this.finish({ type: 'crashed', reason: `its thread exited with code ${code}` });
      exited.resolve();
    });
    const outcome = await this.outcome.promise;
    signal.removeEventListener('abort', stop);
    incidents.withdraw();
    if (outcome.type === 'ended') {
      await waitAtMost(clock, TERMINATE_MS, exited.promise);
      return outcome;
    }
    await waitAtMost(clock, NOTICE_MS, this.notified);
    const cancel = clock.timer(TERMINATE_MS, () => replaceProcess(this.tools.log, signal.aborted));
    void worker.terminate();
    await exited.promise;
    cancel();
    return outcome;
  }

  private receive(message: FromAgentThread): void {
    switch (message.type) {
      case 'loaded':
        this.cpu = new ThreadCpu(message.threadPath);
        this.judge = new Judge(message.facts, this.patience);
        this.options.onProgress?.();
        return this.sample(this.judge);
      case 'contacts':
        this.tools.peers.contacts = message.contacts;
        return;
      case 'progress':
        return this.options.onProgress?.();
      case 'ready':
        return this.options.onReady?.();
      case 'ended':
      case 'crashed':
        return this.finish(message);
    }
  }

  private failed(error: NodeJS.ErrnoException): void {
    if (this.isOver) return;
    if (!this.judge) this.finish({ type: 'ended', error });
    else if (error.code !== 'ERR_WORKER_OUT_OF_MEMORY') this.finish({ type: 'crashed', reason: errorText(error) });
    else if (!this.convict(this.judge.outOfMemory(this.board.read()))) {
      this.finish({ type: 'crashed', reason: 'it ran out of memory, and no single item is to blame' });
    }
  }

  private sample(judge: Judge): void {
    if (this.isOver) return;
    const { clock } = this.tools;
    const usage = { cpuMs: this.cpu?.userMs() ?? 0, rssBytes: process.memoryUsage.rss() };
    const verdict = judge.observe({ ...this.board.read(), ...usage, atMs: clock.monotonicMs() });
    this.act(verdict);
    const delayMs = verdict.type === 'healthy' && !verdict.busy ? SAMPLE_MS.idle : SAMPLE_MS.busy;
    this.cancelSample = clock.timer(delayMs, () => this.sample(judge));
  }

  private act(verdict: Verdict): void {
    const { incidents } = this.tools;
    switch (verdict.type) {
      case 'healthy':
        if (!verdict.busy) incidents.withdraw();
        return;
      case 'suspect': {
        const label = this.board.labelOf(verdict.blame.run);
        if (label !== undefined) incidents.suspect(label, verdict.blame, verdict.guiltyIfFatal);
        return;
      }
      case 'stop':
        if (verdict.blame) this.convict(verdict.blame);
        else this.finish({ type: 'crashed', reason: 'its event loop is stuck, and no single item is to blame' });
    }
  }

  /** Returns false if there is nothing to blame, or the run has already ended. */
  private convict(blame: Blame | undefined): boolean {
    const label = blame && this.board.labelOf(blame.run);
    if (!blame || label === undefined) return false;
    const { record, known } = this.tools.incidents.convict(label, blame);
    this.notified = known;
    this.finish({ type: 'crashed', reason: `${record.component} ${record.detail}`, record });
    return true;
  }

  private finish(outcome: Outcome): void {
    this.isOver = true;
    this.cancelSample?.();
    this.cpu?.close();
    this.outcome.resolve(outcome);
  }
}

function replaceProcess(log: Logger, isStopping: boolean): void {
  log.error('the agent thread cannot be terminated; ending the process');
  const args = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  if (!isStopping) process.execve?.(process.execPath, args, process.env);
  // `process.exit` would wait for the thread.
  process.kill(process.pid, 'SIGKILL');
}
