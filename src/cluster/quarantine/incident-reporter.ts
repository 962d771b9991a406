/** Turns the watchdog's verdicts into quarantine records, on this machine's disk and at other peers. */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/log.js';
import { uuid, type Random } from '../../base/random.js';
import type { Blame } from '../../platform/host/watchdog/judge.js';
import type { PeerNotifier } from './peer-notifier.js';
import type { PendingRecords } from './pending-records.js';
import { decodeItem, itemText, type QuarantineRecord } from './record.js';

export interface IncidentReporterDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly files: Pick<PendingRecords, 'save' | 'remove'>;
  readonly peers: Pick<PeerNotifier, 'create' | 'delete'>;
}

interface Suspicion {
  readonly runId: number;
  readonly id: string;
  readonly sent: Promise<void>;
  saved: boolean;
}

const recordName = (id: string) => `skein-quarantine-${id}`;
const suspicionName = (id: string) => `skein-suspect-${id}`;

export class IncidentReporter {
  private suspicion: Suspicion | undefined;

  constructor(
    private readonly deps: IncidentReporterDeps,
    private readonly node: string,
  ) {}

  /**
   * Tells the other peers to leave the item alone for now. `guiltyIfFatal` also prepares for the death of the process.
   */
  suspect(label: string, blame: Blame, guiltyIfFatal: boolean): void {
    if (this.suspicion?.runId !== blame.run.id) this.withdraw();
    this.suspicion ??= this.raise(label, blame);
    if (!guiltyIfFatal || this.suspicion.saved) return;
    this.suspicion.saved = true;
    this.deps.files.save(this.recordOf(this.suspicion.id, label, blame));
  }

  withdraw(): void {
    const { suspicion } = this;
    this.suspicion = undefined;
    if (suspicion?.saved) this.deps.files.remove(recordName(suspicion.id));
    if (suspicion) void suspicion.sent.then(() => this.deps.peers.delete(suspicionName(suspicion.id)));
  }

  /** `known` resolves when the other peers know of the item, or cannot be notified. */
  convict(label: string, blame: Blame): { readonly record: QuarantineRecord; readonly known: Promise<void> } {
    const { files, peers, log } = this.deps;
    if (this.suspicion?.runId !== blame.run.id) this.withdraw();
    const { suspicion } = this;
    this.suspicion = undefined;
    const record = this.recordOf(suspicion?.id ?? this.newId(), label, blame);
    files.save(record);
    const sent = peers.create(record);
    log.error('quarantining an item', { component: record.component, item: itemText(record), reason: record.detail });
    if (!suspicion) return { record, known: sent };
    void Promise.all([sent, suspicion.sent]).then(() => peers.delete(suspicionName(suspicion.id)));
    return { record, known: suspicion.sent };
  }

  private raise(label: string, blame: Blame): Suspicion {
    const id = this.newId();
    const record: QuarantineRecord = {
      ...this.recordOf(id, label, blame),
      name: suspicionName(id),
      state: 'suspected',
    };
    const sent = this.deps.peers.create(record);
    this.deps.log.debug('work on an item is holding up the agent', {
      component: record.component,
      item: itemText(record),
    });
    return { runId: blame.run.id, id, sent, saved: false };
  }

  private newId(): string {
    return uuid(this.deps.random).slice(-10);
  }

  private recordOf(id: string, label: string, { cause, amount }: Blame): QuarantineRecord {
    const detail =
      cause === 'cpu'
        ? `used ${(amount / 1_000).toFixed(1)} s of CPU time without yielding`
        : `allocated ${Math.round(amount / 2 ** 20)} MiB`;
    const sinceMs = this.deps.clock.nowMs();
    return {
      ...decodeItem(label),
      name: recordName(id),
      state: 'quarantined',
      cause,
      detail,
      node: this.node,
      sinceMs,
    };
  }
}
