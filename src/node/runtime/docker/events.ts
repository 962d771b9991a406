/** Turns the engine's event stream into notifications to re-read a pod. It reconnects for as long as it runs. */
import type { Readable } from 'node:stream';
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import { jsonLines, type DockerEngine } from './engine.js';
import { isGeneratedName, LABEL } from './labels.js';

/** The events that change the result of `list`. This excludes the noise of every exec that a probe makes. */
const EVENTS = ['create', 'start', 'die', 'oom', 'destroy'] as const;
const RECONNECT = { baseMs: 100, maxMs: 5_000 };
/**
 * The engine starts the subscription a moment after it responds, so events from this much earlier are requested too.
 */
const OVERLAP_MS = 1_000;

export interface ContainerChange {
  readonly action: (typeof EVENTS)[number];
  readonly id: string;
  readonly podUid: string;
}

export interface EngineListener {
  changed(change: ContainerChange): void;
  /** A connection was made: what happened before it went unseen. */
  connected(): void;
  disconnected(): void;
}

export class EngineEvents {
  private readonly abort = new AbortController();
  private running: Promise<void> | undefined;

  constructor(
    private readonly engine: DockerEngine,
    private readonly clock: Clock,
    private readonly log: Logger,
    private readonly scope: string,
    private readonly listener: EngineListener,
  ) {}

  start(): void {
    this.running ??= this.run();
  }

  async stop(): Promise<void> {
    this.abort.abort();
    await this.running;
  }

  private async run(): Promise<void> {
    const { signal } = this.abort;
    for (let failures = 0; !signal.aborted;) {
      try {
        await this.follow(signal, () => (failures = 0));
      } catch (error) {
        if (!signal.aborted) this.log.warn("the engine's event stream failed", { error: errorText(error) });
      }
      failures++;
      await this.clock.sleep(backoffMs(failures, RECONNECT), signal).catch(() => undefined);
    }
  }

  private async follow(signal: AbortSignal, onConnected: () => void): Promise<void> {
    const filters = JSON.stringify({ type: ['container'], label: [`${LABEL.scope}=${this.scope}`], event: EVENTS });
    const since = Math.round(this.clock.nowMs() - OVERLAP_MS) / 1000;
    const stream = (await this.engine.call(
      (docker, cancellable) => docker.getEvents({ filters, since, ...cancellable }),
      { signal },
    )) as Readable;
    onConnected();
    this.listener.connected();
    try {
      for await (const event of jsonLines(stream)) {
        const change = changeOf(event);
        if (change) this.listener.changed(change);
      }
    } finally {
      this.listener.disconnected();
      stream.destroy();
    }
  }
}

function changeOf(event: unknown): ContainerChange | undefined {
  if (typeof event !== 'object' || event === null || !('Actor' in event && 'Action' in event)) return undefined;
  const actor = event.Actor as { ID?: string; Attributes?: Record<string, string | undefined> } | undefined;
  if (isGeneratedName(actor?.Attributes?.['name'])) return undefined;
  const podUid = actor?.Attributes?.[LABEL.podUid];
  const action = EVENTS.find((name) => name === event.Action);
  return actor?.ID === undefined || podUid === undefined || !action ? undefined : { action, id: actor.ID, podUid };
}
