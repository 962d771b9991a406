/**
 * Finds damaged data in this machine's pool. It scrubs on a schedule and watches the error counters, which also rise
 * when a pod or a transfer reads a bad block. Neither says whose block it is, so every volume is then read.
 *
 * It repairs nothing, and cannot see damage in files without checksums (`chattr +C`) or in plain directories.
 */
import { remainingMs, type Cancel, type Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { KeyedMutex } from '../../base/keyed-mutex.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { Gauge, Metrics } from '../../base/metrics.js';
import type { EventRecorder } from '../../client/event-recorder.js';
import type { Integrity, PoolIntegrity } from './integrity.js';
import type { ScrubDisk } from './scrub-disk.js';

export interface ScrubberDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly events: Pick<EventRecorder, 'event'>;
  readonly disk: ScrubDisk;
}

const CHECK_MS = 30_000;
/** A scrub waits this long after the agent's start, when pods need the disk, and after one that failed. */
export const SCRUB_DELAY_MS = 600_000;
/** While errors continue, reading the volumes is followed by a rest that is this many times as long. */
const REST_FACTOR = 10;
/** No counter has this value, so the volumes are read. */
const UNEXPLAINED = -1;

export class Scrubber implements Service, PoolIntegrity {
  readonly name = 'volumes/scrubber';
  private readonly known = new Map<string, Integrity>();
  private scrubbedAtMs: number | undefined;
  /** The error counters after all volumes were last read. */
  private explainedErrors = 0;
  private scrubFromMs = 0;
  private readFromMs = 0;
  private readonly listeners = new Set<() => void>();
  private readonly turns = new KeyedMutex();
  private readonly stopped = new AbortController();
  private readonly gauges: Readonly<Record<'errors' | 'scrubbed', Gauge>>;
  private cancel: Cancel | undefined;
  private running: Promise<void> | undefined;

  /** @param periodMs between scrubs; 0 for none. */
  constructor(
    private readonly deps: ScrubberDeps,
    private readonly node: string,
    private readonly periodMs: number,
  ) {
    const { metrics } = deps;
    this.gauges = {
      errors: metrics.gauge('skein_volume_pool_errors', 'I/O and checksum errors that the volume pool has counted'),
      scrubbed: metrics.gauge('skein_volume_pool_scrub_timestamp_seconds', 'When the last complete scrub began'),
    };
  }

  async start(): Promise<void> {
    const { clock, log } = this.deps;
    await this.load().catch((error: unknown) => {
      this.explainedErrors = UNEXPLAINED;
      log.warn('failed to read the result of the last scrub', { error: errorText(error) });
    });
    this.scrubFromMs = clock.monotonicMs() + SCRUB_DELAY_MS;
    this.cancel = clock.interval(CHECK_MS, () => void this.check());
  }

  async stop(): Promise<void> {
    this.cancel?.();
    this.stopped.abort();
    await this.running;
  }

  of(volume: string): Integrity {
    return this.known.get(volume) ?? { verifiedAtMs: undefined, damaged: [] };
  }

  verify(volume: string): Promise<Integrity> {
    const { clock, disk, log } = this.deps;
    return this.turns.take('read', async () => {
      const found = { verifiedAtMs: clock.nowMs(), damaged: await disk.damageOf(volume, this.stopped.signal) };
      if (found.damaged.length > this.of(volume).damaged.length)
        log.warn('found damaged data', { volume, parts: found.damaged });
      this.known.set(volume, found);
      await this.publish();
      return found;
    });
  }

  onChange(listener: () => void): Cancel {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Does what is due. Never rejects. */
  check(): Promise<void> {
    this.running ??= this.readIfSuspect()
      .catch((error: unknown) => this.warn(error))
      .then(() => this.scrubIfDue())
      .catch((error: unknown) => this.warn(error))
      .finally(() => (this.running = undefined));
    return this.running;
  }

  private async scrubIfDue(): Promise<void> {
    const { clock, disk, log } = this.deps;
    const startMs = clock.nowMs();
    if (this.periodMs === 0 || clock.monotonicMs() < this.scrubFromMs || this.stopped.signal.aborted) return;
    if (remainingMs(this.scrubbedAtMs ?? -Infinity, this.periodMs, startMs) > 0) return;
    if ((await disk.errors()) === undefined) return;
    const volumes = await disk.volumes();
    const isSound = await disk
      .scrub(this.stopped.signal)
      .finally(() => (this.scrubFromMs = clock.monotonicMs() + SCRUB_DELAY_MS));
    log.info('scrubbed the volume pool', { isSound });
    this.scrubbedAtMs = startMs;
    if (!isSound) this.explainedErrors = UNEXPLAINED;
    for (const volume of isSound ? volumes : [])
      if (this.of(volume).damaged.length === 0) this.known.set(volume, { verifiedAtMs: startMs, damaged: [] });
    await this.publish();
    await this.readIfSuspect();
  }

  /** Damaged volumes are read again and again, because the bad block may have been overwritten or deleted. */
  private async readIfSuspect(): Promise<void> {
    const { clock, disk } = this.deps;
    const errors = await disk.errors();
    if (errors === undefined) return;
    this.gauges.errors.set(errors);
    this.gauges.scrubbed.set((this.scrubbedAtMs ?? 0) / 1000);
    const startMs = clock.monotonicMs();
    if (startMs < this.readFromMs) return;
    const volumes = new Set(await disk.volumes());
    for (const volume of this.known.keys()) if (!volumes.has(volume)) this.known.delete(volume);
    const isNews = errors !== this.explainedErrors;
    const suspects = [...volumes].filter((volume) => isNews || this.of(volume).damaged.length > 0);
    if (!isNews && suspects.length === 0) return;
    if (isNews && errors > 0) this.reportErrors();
    const failures: unknown[] = [];
    for (const volume of suspects) await this.verify(volume).catch((error: unknown) => failures.push(error));
    this.readFromMs = clock.monotonicMs() + REST_FACTOR * (clock.monotonicMs() - startMs);
    for (const error of failures) throw error;
    // Reading a damaged volume raises the counters too.
    const isAnyDamaged = suspects.some((volume) => this.of(volume).damaged.length > 0);
    this.explainedErrors = isAnyDamaged ? ((await disk.errors()) ?? errors) : errors;
    await this.publish();
  }

  private async load(): Promise<void> {
    const saved: unknown = JSON.parse((await this.deps.disk.load()) ?? '{"volumes":{}}');
    if (!isRecord(saved) || !isRecord(saved['volumes'])) throw new Error('it has an unknown format');
    const numberIn = (value: unknown) => (typeof value === 'number' ? value : undefined);
    this.scrubbedAtMs = numberIn(saved['scrubbedAtMs']);
    this.explainedErrors = numberIn(saved['explainedErrors']) ?? 0;
    for (const [volume, one] of Object.entries(saved['volumes'])) {
      const { verifiedAtMs, damaged } = isRecord(one) ? one : {};
      const parts = (['volume', 'snapshot'] as const).filter((part) => [damaged].flat().includes(part));
      this.known.set(volume, { verifiedAtMs: numberIn(verifiedAtMs), damaged: parts });
    }
  }

  /** A finding counts also when the disk has no room for it. */
  private async publish(): Promise<void> {
    const { scrubbedAtMs, explainedErrors } = this;
    const text = JSON.stringify({ scrubbedAtMs, explainedErrors, volumes: Object.fromEntries(this.known) });
    await this.turns.take('save', () => this.deps.disk.save(text)).catch((error: unknown) => this.warn(error));
    for (const listener of this.listeners) listener();
  }

  private warn(error: unknown): void {
    if (!this.stopped.signal.aborted)
      this.deps.log.warn('failed to check the volume pool', { error: errorText(error) });
  }

  private reportErrors(): void {
    const object = { apiVersion: 'v1', kind: 'Node', metadata: { name: this.node, uid: this.node } };
    const text = 'The volume pool has read, write or checksum errors. Check the disk and the kernel log.';
    this.deps.events.event(object, 'Warning', 'VolumePoolErrors', text);
  }
}
