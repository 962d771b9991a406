/**
 * Turns the standing problems of objects into Warning Events and log lines: one per object, when it appears and then
 * every half hour.
 */
import type { Clock } from '../base/clock.js';
import type { Logger } from '../base/log.js';
import { keyOf, type KubeObject } from '../api/object.js';
import type { EventRecorder } from './event-recorder.js';

export interface Problem {
  readonly object: KubeObject;
  readonly reason: string;
  readonly message: string;
}

export interface ProblemReporterDeps {
  readonly clock: Clock;
  readonly log: Logger;
  /** Without a recorder, problems are only logged. */
  readonly recorder?: Pick<EventRecorder, 'event'> | undefined;
}

/** Events expire after an hour. */
const REPEAT_MS = 1_800_000;

export class ProblemReporter {
  private reported = new Map<string, { readonly message: string; readonly atMs: number }>();

  constructor(private readonly deps: ProblemReporterDeps) {}

  /** `problems` are all that exist now. Of an object's problems the first is reported. */
  report(problems: Iterable<Problem>): void {
    const nowMs = this.deps.clock.monotonicMs();
    const before = this.reported;
    this.reported = new Map();
    for (const { object, reason, message } of problems) {
      const key = `${object.kind} ${keyOf(object)} ${object.metadata.uid}`;
      if (this.reported.has(key)) continue;
      const last = before.get(key);
      const known = last?.message === message && nowMs - last.atMs < REPEAT_MS;
      this.reported.set(key, known ? last : { message, atMs: nowMs });
      if (known) continue;
      this.deps.log.warn(message, { reason, kind: object.kind, object: keyOf(object) });
      this.deps.recorder?.event(object, 'Warning', reason, message);
    }
  }
}
