/**
 * Remembers that the other cluster has removed the link. The peer that is told writes it into the record, for all peers
 * and across restarts.
 *
 * The mark goes when a connection lasts again, as after a restore of the other cluster. A short one proves nothing: it
 * may lead to a peer that has not seen the removal yet.
 */
import { errorText, type Logger } from '../../../base/log.js';
import type { LinkRecord } from './records.js';

const HEARTBEATS_TO_FORGET = 15;

export interface UnlinkNoticeDeps {
  readonly log: Logger;
  readonly record: () => LinkRecord;
  readonly store: (unlinked: true | undefined) => Promise<void>;
}

export class UnlinkNotice {
  /** Heard, and not seen in the record yet. */
  private isPending = false;
  private isStoring = false;
  private connectedHeartbeats = 0;

  constructor(private readonly deps: UnlinkNoticeDeps) {}

  get isSet(): boolean {
    return this.isPending || this.deps.record().unlinked === true;
  }

  heard(): void {
    this.isPending = true;
    this.connectedHeartbeats = 0;
    this.heartbeat(false);
  }

  heartbeat(hasConnection: boolean): void {
    if (this.deps.record().unlinked) this.isPending = false;
    this.connectedHeartbeats = hasConnection && this.isSet ? this.connectedHeartbeats + 1 : 0;
    if (this.isPending) void this.store(true);
    else if (this.connectedHeartbeats >= HEARTBEATS_TO_FORGET) void this.store(undefined);
  }

  private async store(unlinked: true | undefined): Promise<void> {
    if (this.isStoring) return;
    this.isStoring = true;
    try {
      await this.deps.store(unlinked);
    } catch (error) {
      this.deps.log.debug('cannot update a link', { link: this.deps.record().name, error: errorText(error) });
    } finally {
      this.isStoring = false;
    }
  }
}
