/**
 * Limits concurrent image pulls. A user chooses the registry, and a slow one can keep a pull going for ever. So a pull
 * that has waited {@link MAX_WAIT_MS} starts beyond the limit if its namespace has none running.
 */
import type { Clock } from '../../base/clock.js';

export const MAX_WAIT_MS = 30_000;

interface Pull {
  /** The namespaces of the pods that wait for it. More may be added while it waits. */
  readonly namespaces: ReadonlySet<string>;
  readonly start: () => void;
  isOverdue: boolean;
}

export class PullSlots {
  private readonly waiting = new Set<Pull>();
  private readonly running = new Set<Pull>();

  constructor(
    private readonly clock: Clock,
    private readonly limit: number,
  ) {}

  async run<T>(namespaces: ReadonlySet<string>, work: () => Promise<T>): Promise<T> {
    const started = Promise.withResolvers<void>();
    const pull: Pull = { namespaces, start: () => started.resolve(), isOverdue: false };
    this.waiting.add(pull);
    this.startWaiting();
    if (this.waiting.has(pull)) {
      const cancel = this.clock.interval(MAX_WAIT_MS, () => {
        pull.isOverdue = true;
        this.startWaiting();
      });
      await started.promise;
      cancel();
    }
    try {
      return await work();
    } finally {
      this.running.delete(pull);
      this.startWaiting();
    }
  }

  private startWaiting(): void {
    const isIdle = (namespace: string) => ![...this.running].some(({ namespaces }) => namespaces.has(namespace));
    for (const pull of this.waiting) {
      if (this.running.size >= this.limit && !(pull.isOverdue && [...pull.namespaces].some(isIdle))) continue;
      this.waiting.delete(pull);
      this.running.add(pull);
      pull.start();
    }
  }
}
