/**
 * Exports travel in one long stream for each link and peer: a message for each namespace, `{synced: true}` once all
 * have been sent, and then a message whenever a namespace's exports change.
 */
import type { Duplex } from 'node:stream';
import { ApiError } from '../../../api/errors.js';
import type { Clock } from '../../../base/clock.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Link } from '../links/link.js';
import { encodeMessage, readMessage } from '../links/messages.js';
import { MAX_EXPORTS, parseExported, type Exported } from './exports.js';

export const WATCH = 'services.v1.watch';
const RETRY_MS = 1_000;
/** The retry interval for a cluster whose release does not support Services across clusters. */
const UNSUPPORTED_RETRY_MS = 60_000;

/** The exporting side. A reader that is behind gets the newest state, so nothing queues up for it. */
export class FeedWriter {
  /** What was sent, by namespace, as JSON; absent if there is nothing. */
  private readonly sent = new Map<string, string>();
  private readonly dirty = new Set<string>();
  private isSynced = false;

  constructor(
    private readonly link: Link,
    private readonly stream: Duplex,
    private readonly exportsIn: (namespace: string) => readonly Exported[],
  ) {
    stream.on('drain', () => this.flush());
  }

  /** Sends what has changed in that namespace, or else in all. */
  refresh(namespace?: string): void {
    for (const one of namespace === undefined ? [...this.link.offered, ...this.sent.keys()] : [namespace]) {
      this.dirty.add(one);
    }
    this.flush();
  }

  private flush(): void {
    const { stream } = this;
    for (const namespace of this.dirty) {
      if (stream.writableNeedDrain || !stream.writable) return;
      this.dirty.delete(namespace);
      const exports = this.link.offered.includes(namespace) ? this.exportsIn(namespace) : [];
      const text = JSON.stringify(exports);
      if (text === (this.sent.get(namespace) ?? '[]')) continue;
      if (exports.length > 0) this.sent.set(namespace, text);
      else this.sent.delete(namespace);
      stream.write(encodeMessage({ namespace, exports }));
    }
    if (!this.isSynced && stream.writable) stream.write(encodeMessage({ synced: true }));
    this.isSynced = true;
  }
}

/** The importing side. It keeps only accepted namespaces, and keeps them while the other cluster is silent. */
export class FeedReader {
  /** Undefined until the other cluster has sent everything once. */
  exports: Map<string, readonly Exported[]> | undefined;
  private readonly stopped = new AbortController();
  private stream: Duplex | undefined;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly log: Logger },
    private readonly link: Link,
    /** When this changes, a new reader takes over. */
    readonly accepted: readonly string[],
    private readonly onChange: (namespace: string) => void,
  ) {}

  /** Never rejects. */
  async run(): Promise<void> {
    const { signal } = this.stopped;
    while (!signal.aborted) {
      let pauseMs = RETRY_MS;
      try {
        await this.follow((this.stream = await this.link.openStream(WATCH, {}, { signal })));
      } catch (error) {
        if (error instanceof ApiError && error.code === 501) {
          pauseMs = UNSUPPORTED_RETRY_MS;
          this.replace(new Map());
        }
        this.deps.log.debug('cannot follow exports', { link: this.link.name, error: errorText(error) });
      }
      this.stream?.destroy();
      await this.deps.clock.sleep(pauseMs, signal).catch(() => undefined);
    }
  }

  stop(): void {
    this.stopped.abort();
    this.stream?.destroy();
  }

  private async follow(stream: Duplex): Promise<void> {
    const fresh = new Map<string, readonly Exported[]>();
    while (!this.stopped.signal.aborted) {
      const { namespace, exports, synced } = await readMessage(stream);
      if (synced === true && this.exports !== fresh) this.replace(fresh);
      if (typeof namespace !== 'string' || !this.accepted.includes(namespace) || !Array.isArray(exports)) continue;
      const parsed = exports.slice(0, MAX_EXPORTS).flatMap((one) => parseExported(one) ?? []);
      fresh.set(namespace, [...new Map(parsed.map((one) => [one.name, one])).values()]);
      if (this.exports === fresh) this.onChange(namespace);
    }
  }

  private replace(exports: Map<string, readonly Exported[]>): void {
    this.exports = exports;
    for (const namespace of this.accepted) this.onChange(namespace);
  }
}
