/** The logs of several containers as one, by the time of each line. */
import { signal } from '@preact/signals';
import type { PageClock } from '../page-clock.js';
import { pathOf } from '../model/kinds.js';
import { PODS } from '../kinds.js';
import { ApiFailure, type Api } from './api.js';
import { eachLine } from './json-lines.js';

export interface LogSource {
  readonly namespace: string;
  readonly pod: string;
  readonly container: string;
}

export interface LogLine {
  readonly id: number;
  /** RFC 3339 with nanoseconds, in the same form everywhere: texts compare as times do. */
  readonly time: string;
  readonly source: LogSource;
  readonly text: string;
}

/** Lines of one container before now, lines that are kept, and lines that go together when there are more. */
const TAIL = 500;
const KEPT = 20_000;
const DROPPED = 1_000;
const TOGETHER_MS = 120;
const AGAIN_MS = 2_000;

export const sourceKey = ({ namespace, pod, container }: LogSource): string => `${namespace}/${pod}/${container}`;

export class LogMerge {
  readonly lines = signal<readonly LogLine[]>([]);
  /** Why some logs cannot be read, by source. */
  readonly failures = signal<ReadonlyMap<string, string>>(new Map());
  private readonly open = new Map<string, AbortController>();
  private fresh: LogLine[] = [];
  private count = 0;
  private telling: (() => void) | undefined;

  constructor(
    private readonly deps: { readonly api: Api; readonly clock: PageClock },
    /** Whether to read the log of the previous run. */
    private readonly previous = false,
  ) {}

  /** Reads these, and no others. What was read of those that are gone stays. */
  follow(sources: readonly LogSource[]): void {
    const wanted = new Map(sources.map((source) => [sourceKey(source), source]));
    for (const [key, reading] of this.open) {
      if (wanted.has(key)) continue;
      reading.abort();
      this.open.delete(key);
    }
    for (const [key, source] of wanted) {
      if (this.open.has(key)) continue;
      const reading = new AbortController();
      this.open.set(key, reading);
      void this.read(source, reading.signal);
    }
  }

  close(): void {
    this.follow([]);
    this.telling?.();
  }

  private async read(source: LogSource, ended: AbortSignal): Promise<void> {
    const key = sourceKey(source);
    let last = '';
    while (!ended.aborted) {
      const query = new URLSearchParams({ container: source.container, timestamps: 'true' });
      if (this.previous) query.set('previous', 'true');
      else query.set('follow', 'true');
      // The log resumes where it broke off; the API accepts only whole seconds.
      if (last === '') query.set('tailLines', String(TAIL));
      else query.set('sinceTime', last);
      const from = last;
      try {
        const path = `${pathOf(PODS, source.namespace, source.pod, 'log')}?${query}`;
        const response = await this.deps.api.request(path, { signal: ended, accept: '*/*' });
        this.tellFailure(key, undefined);
        await eachLine(response, (line) => {
          const space = line.indexOf(' ');
          const time = wholeTime(line.slice(0, space));
          if (space < 0 || time <= from) return;
          last = time;
          this.fresh.push({ id: this.count++, time, source, text: line.slice(space + 1) });
          this.telling ??= this.deps.clock.timer(TOGETHER_MS, () => this.tell());
        });
        if (this.previous) return;
      } catch (error) {
        if (ended.aborted) return;
        if (error instanceof ApiFailure) this.tellFailure(key, error.message);
        if (error instanceof ApiFailure && (this.previous || error.code === 403 || error.code === 404)) return;
      }
      await this.deps.clock.sleep(AGAIN_MS, ended);
    }
  }

  private tell(): void {
    this.telling = undefined;
    const known = this.lines.value;
    const fresh = this.fresh.sort(byTime);
    this.fresh = [];
    const late = (fresh[0]?.time ?? '') < (known.at(-1)?.time ?? '');
    const all = [...known, ...fresh];
    if (late) all.sort(byTime);
    this.lines.value = all.length > KEPT ? all.slice(Math.ceil((all.length - KEPT) / DROPPED) * DROPPED) : all;
  }

  private tellFailure(key: string, text: string | undefined): void {
    if (this.failures.value.get(key) === text) return;
    const next = new Map(this.failures.value);
    if (text === undefined) next.delete(key);
    else next.set(key, text);
    this.failures.value = next;
  }
}

/** Go leaves zeros at the end out. */
const wholeTime = (text: string): string =>
  text.replace(/(?:\.(\d+))?Z$/, (_, fraction: string | undefined) => `.${(fraction ?? '').padEnd(9, '0')}Z`);

const byTime = (a: LogLine, b: LogLine) => (a.time < b.time ? -1 : a.time > b.time ? 1 : a.id - b.id);
