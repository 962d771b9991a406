/**
 * The controller runner: one owner of queue, back-off, cache-sync wait, metrics and logging for every level-triggered
 * loop. A controller only says what wakes it and what one reconcile does.
 *
 * Guarantees: `reconcile` never runs twice at once for one key; a key added during its own reconcile runs again; an
 * error is retried with exponential back-off, unless it says that the namespace is going; nothing is reconciled before
 * all informers have synced; a quarantined key is skipped.
 */
import type { BackoffOptions } from '../base/backoff.js';
import type { Clock } from '../base/clock.js';
import type { Service } from '../base/lifecycle.js';
import { errorText, type Logger } from '../base/log.js';
import type { Metrics } from '../base/metrics.js';
import { WorkQueue } from './work-queue.js';
import { ApiError, isConflict, isNamespaceTerminating } from '../api/errors.js';
import type { FaultReporter, NodeFault } from '../api/problems/node-faults.js';
import { NoMajorityError } from './no-majority.js';
import { queueMetrics, type QueueMetrics } from './queue-metrics.js';
import { runQueueWorker } from './queue-worker.js';
import { unsupervised, type Subject, type Supervisor } from './supervisor.js';

export interface ReconcileResult {
  /** Run this key again after this many milliseconds even if nothing changes. */
  readonly requeueAfterMs?: number;
}

export interface ControllerDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly supervisor?: Supervisor;
  readonly faults?: FaultReporter;
}

export interface ControllerOptions {
  readonly name: string;
  /** How many different keys may be reconciled at once; 1 by default. */
  readonly workers?: number;
  /** Nothing runs until these resolve. */
  readonly waitFor: readonly { readonly synced: Promise<void>; subject?(key: string): Subject | undefined }[];
  /**
   * The object to quarantine if the reconcile of this key spins or allocates without bound. By default, the object that
   * the first informer of `waitFor` holds under the key.
   */
  readonly subject?: (key: string) => Subject | undefined;
  /**
   * For a node's controller with one key: what the node reports while the reconcile keeps failing. Such a controller
   * goes on while another node is slow in the same work.
   */
  readonly fault?: NodeFault;
  /** The delays before a failed key is tried again; those of {@link WorkQueue} by default. */
  readonly backoff?: BackoffOptions;
  /** Reads everything again, acts, and returns. Must be idempotent. */
  reconcile(key: string, signal: AbortSignal): Promise<ReconcileResult | void>;
}

/** After this many failures in a row, a controller reports its fault. */
const FAULT_FAILURES = 5;

export class Controller implements Service {
  readonly name: string;
  /** Event handlers only ever add keys here. */
  readonly queue: WorkQueue;
  private readonly measures: QueueMetrics;
  private readonly abort = new AbortController();
  private running: Promise<void> | undefined;
  private failures = 0;

  constructor(
    private readonly deps: ControllerDeps,
    private readonly options: ControllerOptions,
  ) {
    this.name = options.name;
    this.measures = queueMetrics(deps.metrics, options.name);
    this.queue = new WorkQueue(deps.clock, options.backoff, this.measures);
  }

  /** Begins in the background once the informers have synced. */
  async start(): Promise<void> {
    this.running ??= this.run();
    return Promise.resolve();
  }

  async stop(): Promise<void> {
    this.abort.abort(new Error(`controller ${this.name} stopped`));
    this.queue.close();
    await this.running;
  }

  private async run(): Promise<void> {
    const { signal } = this.abort;
    const stopped = new Promise<void>((resolve) => {
      if (signal.aborted) resolve();
      else signal.addEventListener('abort', () => resolve(), { once: true });
    });
    await Promise.race([Promise.all(this.options.waitFor.map((informer) => informer.synced)), stopped]);
    await Promise.all(Array.from({ length: this.options.workers ?? 1 }, () => this.work()));
  }

  private work(): Promise<void> {
    const { metrics, clock, log, supervisor = unsupervised } = this.deps;
    const total = metrics.counter('skein_controller_reconcile_total', 'Reconciles by controller and result', [
      'controller',
      'result',
    ]);
    const seconds = metrics.histogram('skein_controller_reconcile_seconds', 'Duration of one reconcile', {
      labelNames: ['controller'],
    });
    const ignoresSuspicion = this.options.fault !== undefined;
    return runQueueWorker(this.queue, supervisor, {
      describe: (key) => ({ component: this.name, key, subject: this.subjectOf(key), ignoresSuspicion }),
      process: async (key) => {
        const began = clock.monotonicMs();
        try {
          const result = await this.options.reconcile(key, this.abort.signal);
          if (result?.requeueAfterMs !== undefined) this.queue.addAfter(key, result.requeueAfterMs);
          total.inc({ controller: this.name, result: 'success' });
          this.report(undefined);
        } finally {
          const took = (clock.monotonicMs() - began) / 1000;
          seconds.observe(took, { controller: this.name });
          this.measures.worked(took);
        }
      },
      failed: (key, error) => {
        // Nothing can be created in a terminating namespace: retries would go on until it is gone.
        if (this.abort.signal.aborted || (isNamespaceTerminating(error) && key.includes('/'))) return 'drop';
        if (error instanceof NoMajorityError) {
          log.debug('reconcile deferred', { controller: this.name, key, reason: error.message });
          return 'retry';
        }
        total.inc({ controller: this.name, result: 'error' });
        // A request that the API refuses is no fault of this machine.
        if (!(error instanceof ApiError)) this.report(errorText(error));
        // A conflict only means that our cache was stale. That is normal, and a retry resolves it.
        const level = isConflict(error) ? 'debug' : 'warn';
        log[level]('reconcile failed, will retry', { controller: this.name, key, error: errorText(error) });
        return 'retry';
      },
    });
  }

  private report(failure: string | undefined): void {
    const { fault } = this.options;
    if (!fault) return;
    this.failures = failure === undefined ? 0 : this.failures + 1;
    this.deps.faults?.set(fault, this.failures >= FAULT_FAILURES ? failure : undefined);
  }

  private subjectOf(key: string): Subject | undefined {
    const { subject, waitFor } = this.options;
    return subject ? subject(key) : waitFor[0]?.subject?.(key);
  }
}
