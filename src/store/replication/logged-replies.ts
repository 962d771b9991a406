/**
 * Answers already given, by request: a retry after a takeover is answered again instead of executed again. The oldest
 * go first.
 */
import { forgetOldest } from '../../base/oldest-first.js';
import type { LoggedReply } from '../log-entry.js';

export class LoggedReplies {
  private readonly byId = new Map<string, LoggedReply>();

  constructor(private readonly limit: number) {}

  to(id: string): LoggedReply | undefined {
    return this.byId.get(id);
  }

  /** Oldest first. */
  newest(limit: number): LoggedReply[] {
    return [...this.byId.values()].slice(-limit);
  }

  remember(replies: readonly LoggedReply[]): void {
    for (const reply of replies) this.byId.set(reply.id, reply);
    forgetOldest(this.byId, this.limit);
  }

  forget(replies: readonly LoggedReply[]): void {
    for (const { id } of replies) this.byId.delete(id);
  }

  /** Discards the replies to majority-only writes, because another history may have undone those writes. */
  forgetMajority(): void {
    for (const [id, { majority }] of this.byId) if (majority) this.byId.delete(id);
  }
}
