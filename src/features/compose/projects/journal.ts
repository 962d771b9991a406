/**
 * Writes an operation's progress and output to its record. Each write names the version before it, so it fails once
 * another controller has taken the operation up. The first failure ends this run.
 */
import type { Cancel, Clock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { SECRETS } from '../../../api/resource.js';
import type { OutputLine } from '../../../api/skein/projects.js';
import type { Client } from '../../../client/client.js';
import type { Report } from '../../../compose/deploy/environment.js';
import type { Left, Progress } from '../../../compose/deploy/session.js';
import { recordSecret, type OperationRecord, type StoredRecord } from './operation-record.js';

/** Lines are gathered for this long. */
const GATHER_MS = 50;
/** A controller that was paused for longer confirms that it has the operation before its next write. */
const CONFIRM_MS = 2_000;
const MAX_LOG_CHARS = 64 * 1024;
const MAX_LINE_CHARS = 8 * 1024;

export class Journal {
  private record: OperationRecord;
  private resourceVersion: string;
  private writing: Promise<void> = Promise.resolve();
  private savedMs = -Infinity;
  private gathering: Cancel | undefined;

  constructor(
    private readonly deps: { readonly client: Client; readonly clock: Clock },
    { record, secret }: StoredRecord,
    /** Is aborted when a write fails, and stops all further ones. */
    private readonly run: AbortController,
  ) {
    this.record = record;
    this.resourceVersion = secret.metadata.resourceVersion;
  }

  get current(): OperationRecord {
    return this.record;
  }

  get progress(): Progress {
    return this.record.progress;
  }

  readonly report: Report = {
    progress: (text) => this.add({ type: 'progress', text }),
    warning: (text) => this.add({ type: 'warning', text }),
    failure: (error) => this.add({ type: 'failure', text: errorText(error) }),
  };

  advance(changes: Progress): Promise<void> {
    return this.save({ progress: { ...this.progress, ...changes } });
  }

  noteVersion(version: number): void {
    this.record = { ...this.record, version };
  }

  noteLeft(now: Partial<Left> | undefined): void {
    const { left, user } = this.record;
    const pairs = Object.entries(now ?? {}).map(
      ([name, digest]) => [name, digest ?? left?.services[name] ?? ''] as const,
    );
    this.record = { ...this.record, left: now && { services: Object.fromEntries(pairs), user } };
  }

  async confirm(): Promise<void> {
    this.run.signal.throwIfAborted();
    if (this.deps.clock.monotonicMs() - this.savedMs > CONFIRM_MS) await this.save();
  }

  save(changes: Partial<OperationRecord> = {}): Promise<void> {
    this.record = { ...this.record, ...changes };
    this.gathering?.();
    this.gathering = undefined;
    return (this.writing = this.writing.then(() => this.write()));
  }

  private async write(): Promise<void> {
    const { client, clock } = this.deps;
    const { resourceVersion } = this;
    this.run.signal.throwIfAborted();
    const [secret, beganMs] = [recordSecret(this.record), clock.monotonicMs()];
    try {
      const saved = await client.update(SECRETS, { ...secret, metadata: { ...secret.metadata, resourceVersion } });
      [this.resourceVersion, this.savedMs] = [saved.metadata.resourceVersion, beganMs];
    } catch (error) {
      this.run.abort(error);
      throw error;
    }
  }

  private add({ type, text }: OutputLine): void {
    const log = [
      ...this.record.log,
      { type, text: text.length > MAX_LINE_CHARS ? `${text.slice(0, MAX_LINE_CHARS)}\n` : text },
    ];
    let { dropped } = this.record;
    for (let chars = log.reduce((sum, one) => sum + one.text.length, 0); chars > MAX_LOG_CHARS; dropped++)
      chars -= log.shift()?.text.length ?? 0;
    this.record = { ...this.record, log, dropped };
    // error-exempt: the failure has ended the run.
    this.gathering ??= this.deps.clock.timer(GATHER_MS, () => void this.save().catch(() => undefined));
  }
}
