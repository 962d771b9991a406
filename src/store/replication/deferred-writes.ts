/**
 * Records that changed and are not on the disk yet. They are written together some time later: the log has them until
 * then.
 */
import type { Clock } from '../../base/clock.js';
import type { ObjectRecord } from '../record.js';

/** Changed records by key; undefined marks a removal. */
export type ChangedRecords = Map<string, ObjectRecord | undefined>;

export class DeferredWrites {
  private changed: ChangedRecords = new Map();
  private writing: Promise<void> | undefined;
  private cancelTimer: (() => void) | undefined;
  private isUrgent = false;

  constructor(
    private readonly clock: Clock,
    private readonly delayMs: number,
    private readonly write: (changed: ChangedRecords) => Promise<void>,
    private readonly onFailure: (error: unknown) => void,
  ) {}

  add(key: string, record: ObjectRecord | undefined): void {
    this.changed.set(key, record);
  }

  /** `isUrgent`: so much has changed that a larger batch would take too much memory. */
  schedule(isUrgent = false): void {
    if (this.cancelTimer && (this.isUrgent || !isUrgent)) return;
    this.cancelTimer?.();
    this.isUrgent = isUrgent;
    this.cancelTimer = this.clock.timer(isUrgent ? 0 : this.delayMs, () => {
      this.cancelTimer = undefined;
      this.flush().catch((error: unknown) => this.onFailure(error));
    });
  }

  /** One flush runs at a time; a second call waits for the first and then writes what arrived since. */
  async flush(): Promise<void> {
    while (this.writing) await this.writing;
    if (this.changed.size === 0) return;
    const { changed } = this;
    this.changed = new Map();
    this.writing = this.write(changed);
    try {
      await this.writing;
    } finally {
      this.writing = undefined;
    }
  }

  async close(): Promise<void> {
    this.cancelTimer?.();
    this.cancelTimer = undefined;
    await this.flush();
  }
}
