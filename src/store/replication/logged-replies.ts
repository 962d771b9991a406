/**
 * Answers already given, by request: a retry after a takeover is answered again instead of executed again. The oldest
 * go first. Long bodies go sooner, and a retry is then told that the outcome is unknown.
 */
import { ApiError } from '../../api/errors.js';
import { lowMark } from '../../base/oldest-first.js';
import type { LoggedReply } from '../log-entry.js';

export const TOO_LATE = 'this request was answered long ago, and its answer is no longer known';
const TOO_LATE_BODY = JSON.stringify(new ApiError(504, 'Timeout', TOO_LATE, { retryAfterSeconds: 1 }).toStatus());
/** Shorter bodies are bounded by their number. */
const LONG_BODY = 512;
/** Far longer than any peer retries a request. */
const BODY_LIFETIME_MS = 3 * 60_000;

export class LoggedReplies {
  private readonly byId = new Map<string, LoggedReply>();
  /** The length of each long body, oldest first. */
  private readonly long = new Map<string, number>();
  private longBytes = 0;
  /** The size of the long bodies that came since that time. */
  private recent = { sinceMs: 0, bytes: 0 };

  constructor(
    private readonly limit: number,
    private readonly limitBytes = Infinity,
  ) {}

  /** The size of the long bodies. */
  get bytes(): number {
    return this.longBytes;
  }

  to(id: string): LoggedReply | undefined {
    return this.byId.get(id);
  }

  /** Oldest first. */
  newest(limit: number): LoggedReply[] {
    return [...this.byId.values()].slice(-limit);
  }

  remember(replies: readonly LoggedReply[]): void {
    if (this.longBytes > this.limitBytes) this.dropBodies(lowMark(this.limitBytes));
    for (const reply of replies) {
      this.byId.set(reply.id, reply);
      const length = reply.body?.length ?? 0;
      if (length < LONG_BODY) continue;
      this.longBytes += length - (this.long.get(reply.id) ?? 0);
      this.recent.bytes += length;
      this.long.set(reply.id, length);
    }
    if (this.byId.size > this.limit) this.keepNewest(lowMark(this.limit));
  }

  expire(nowMs: number): void {
    if (nowMs - this.recent.sinceMs < BODY_LIFETIME_MS) return;
    this.dropBodies(this.recent.bytes);
    this.recent = { sinceMs: nowMs, bytes: 0 };
  }

  keepNewest(count: number): void {
    for (const id of this.byId.keys()) {
      if (this.byId.size <= count) return;
      this.delete(id);
    }
  }

  forget(replies: readonly LoggedReply[]): void {
    for (const { id } of replies) this.delete(id);
  }

  /** Discards the replies to majority-only writes, because another history may have undone those writes. */
  forgetMajority(): void {
    for (const [id, { majority }] of this.byId) if (majority) this.delete(id);
  }

  private dropBodies(keptBytes: number): void {
    for (const id of this.long.keys()) {
      if (this.longBytes <= keptBytes) return;
      this.byId.set(id, { ...(this.byId.get(id) as LoggedReply), code: 504, body: TOO_LATE_BODY });
      this.uncount(id);
    }
  }

  private delete(id: string): void {
    this.byId.delete(id);
    this.uncount(id);
  }

  private uncount(id: string): void {
    this.longBytes -= this.long.get(id) ?? 0;
    this.long.delete(id);
  }
}
