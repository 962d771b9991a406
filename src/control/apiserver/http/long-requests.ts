/**
 * Ends watches, logs, shells and other long requests whose user has lost the right to them. Kubernetes checks only at
 * their start. Such a request goes on for at most {@link RECHECK_MS} after this peer has learned of the change.
 */
import { ApiError } from '../../../api/errors.js';
import type { Cancel, Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';

export const RECHECK_MS = 2_000;

interface Open {
  /** Rejects with a 401 or 403 if the request would be refused now. */
  readonly check: () => Promise<void>;
  readonly end: () => void;
}

export class LongRequests {
  private readonly open = new Set<Open>();
  private readonly checking = new WeakSet<Open>();
  private stopTimer: Cancel | undefined;

  constructor(private readonly deps: { readonly clock: Clock; readonly log: Logger }) {}

  /** The caller must cancel it when the request is over. */
  follow(request: Open): Cancel {
    this.open.add(request);
    this.stopTimer ??= this.deps.clock.interval(RECHECK_MS, () => this.checkAll());
    return () => void this.open.delete(request);
  }

  private checkAll(): void {
    for (const request of this.open) if (!this.checking.has(request)) void this.check(request);
    if (this.open.size > 0) return;
    this.stopTimer?.();
    this.stopTimer = undefined;
  }

  private async check(request: Open): Promise<void> {
    this.checking.add(request);
    try {
      await request.check();
    } catch (error) {
      const isRefused = error instanceof ApiError && (error.code === 401 || error.code === 403);
      if (!isRefused) this.deps.log.debug('a long request was not checked again', { error: errorText(error) });
      else if (this.open.delete(request)) request.end();
    } finally {
      this.checking.delete(request);
    }
  }
}
