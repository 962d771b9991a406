/**
 * Keeps one side of a resynchronization in step with the other: sent messages are numbered, and received ones are
 * accepted only in sequence. A duplicate or early message would be mistaken for the response to another, and records
 * would be skipped.
 */
import type { SyncMessage } from './messages.js';

export class SyncSequence {
  private said = 0;
  private heard = 0;

  say(message: SyncMessage): SyncMessage {
    this.said += 1;
    return { ...message, n: this.said };
  }

  /** Whether this is the next message in sequence. */
  hears({ n }: SyncMessage): boolean {
    if (n !== this.heard + 1) return false;
    this.heard = n;
    return true;
  }
}
