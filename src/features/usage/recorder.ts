/** Measures every minute, and writes once an hour and when the agent stops. */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import { BUCKET_MS, KEPT_MS, type NodeSeries, type SeriesKey } from '../../api/skein/usage.js';
import { load, save } from './files.js';
import { History } from './history.js';
import type { Meter } from './meter.js';

const MEASURE_MS = 60_000;
const SAVE_MS = 3_600_000;
/** The CPU of this moment is measured for so long, and the result is given out for so long. */
const MOMENT_MS = 500;
const FRESH_MS = 2_000;

type Moment = ReadonlyMap<SeriesKey, NodeSeries['now']>;

export class Recorder implements Service {
  readonly name = 'usage';
  private readonly history = new History();
  private work: Promise<unknown> = Promise.resolve();
  private cancel: Cancel | undefined;
  private savedMs = 0;
  private moment: { readonly atMs: number; readonly figures: Promise<Moment | undefined> } | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger; readonly meter: Pick<Meter, 'read'> },
    private readonly directory: string,
  ) {}

  start(): Promise<void> {
    const { clock } = this.deps;
    this.savedMs = clock.nowMs();
    void this.inTurn(() => load(this.directory, this.history));
    let isBusy = false;
    this.cancel = clock.interval(MEASURE_MS, () => {
      if (isBusy) return;
      isBusy = true;
      void this.inTurn(async () => {
        await this.measure();
        if (Math.abs(clock.nowMs() - this.savedMs) >= SAVE_MS) await this.save();
      }).then(() => (isBusy = false));
    });
    return Promise.resolve();
  }

  /** It does not wait for a measurement, which a runtime may hold up. */
  async stop(): Promise<void> {
    if (!this.cancel) return;
    this.cancel();
    this.cancel = undefined;
    await this.save().catch((error: unknown) => this.warn(error));
  }

  /** An empty namespace is all. */
  async read(namespace: string, sinceMs: number): Promise<NodeSeries[]> {
    const { clock } = this.deps;
    if (!this.moment || clock.monotonicMs() - this.moment.atMs > FRESH_MS)
      this.moment = { atMs: clock.monotonicMs(), figures: this.inTurn(() => this.measureMoment()) };
    const now = await this.moment.figures;
    const from = Math.floor(Math.max(sinceMs, clock.nowMs() - KEPT_MS) / BUCKET_MS);
    return Array.from(this.history.rows(namespace, from), ([key, rows]) => ({ key, rows, now: now?.get(key) }));
  }

  private async measureMoment(): Promise<Moment> {
    const { clock } = this.deps;
    const beganMs = clock.monotonicMs();
    await this.measure();
    await clock.sleep(MOMENT_MS);
    const seconds = (clock.monotonicMs() - beganMs) / 1000;
    const found = [...(await this.measure())].filter(([, { memory, disk }]) => (memory ?? disk) !== undefined);
    return new Map(
      found.map(([key, { cpu = 0, memory = 0, disk = 0 }]) => [key, { cpu: cpu / seconds, memory, disk }]),
    );
  }

  private async measure() {
    const found = await this.deps.meter.read();
    const bucket = Math.floor(this.deps.clock.nowMs() / BUCKET_MS);
    for (const [key, figures] of found) this.history.add(key, bucket, figures);
    return found;
  }

  private async save(): Promise<void> {
    const [sinceMs, nowMs] = [this.savedMs, this.deps.clock.nowMs()];
    this.savedMs = nowMs;
    this.history.forgetBefore(Math.floor((nowMs - KEPT_MS) / BUCKET_MS));
    await save(this.directory, this.history, Math.min(sinceMs, nowMs), nowMs);
  }

  private inTurn<T>(work: () => Promise<T>): Promise<T | undefined> {
    const done = this.work.then(work).catch((error: unknown) => this.warn(error));
    this.work = done;
    return done;
  }

  private warn(error: unknown): undefined {
    this.deps.log.warn('usage could not be recorded', { error: errorText(error) });
    return undefined;
  }
}
