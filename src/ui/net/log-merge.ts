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

/** All pods with these labels, also those that are gone. */
export interface LogSelection {
  readonly namespace: string;
  readonly labelSelector: string;
}

/** How far back to read. */
export interface LogReach {
  /** The log of the previous run. */
  readonly previous?: boolean;
  readonly tailLines?: number;
  /** Reads from then on, and stops when no more lines can be kept. */
  readonly sinceTime?: string | undefined;
  /** Reads all lines once, and keeps only those with this text, in lower case. */
  readonly containing?: string;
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
export const KEPT = 20_000;
const DROPPED = 1_000;
const TOGETHER_MS = 120;
const FIRST_LINES_MS = 1_000;
const AGAIN_MS = 2_000;

export const sourceKey = ({ namespace, pod, container }: LogSource): string => `${namespace}/${pod}/${container}`;

const keyOf = (source: LogSource | LogSelection) => ('pod' in source ? sourceKey(source) : source.namespace);

export class LogMerge {
  readonly lines = signal<readonly LogLine[]>([]);
  /** Why some logs cannot be read, by source. */
  readonly failures = signal<ReadonlyMap<string, string>>(new Map());
  /** There may be earlier lines, or with `sinceTime` later ones. */
  readonly isCut = signal(false);
  /** The sources that have not answered yet, or that are still being searched. */
  readonly pending = signal<number | undefined>(undefined);
  private readonly open = new Map<string, AbortController>();
  private fresh: LogLine[] = [];
  private count = 0;
  private telling: (() => void) | undefined;

  constructor(
    private readonly deps: { readonly api: Api; readonly clock: PageClock },
    private readonly reach: LogReach = {},
  ) {}

  /** Reads these, and no others. What was read of those that are gone stays. */
  follow(sources: readonly (LogSource | LogSelection)[]): void {
    const wanted = new Map(sources.map((source) => [keyOf(source), source]));
    for (const [key, reading] of this.open) {
      if (wanted.has(key)) continue;
      reading.abort();
      this.open.delete(key);
    }
    for (const [key, source] of wanted) {
      if (this.open.has(key)) continue;
      const reading = new AbortController();
      this.open.set(key, reading);
      let isPending = true;
      const settle = () => {
        if (isPending) this.pending.value = (this.pending.peek() ?? 1) - 1;
        isPending = false;
      };
      this.pending.value = (this.pending.peek() ?? 0) + 1;
      void this.read(source, reading.signal, settle).finally(settle);
    }
  }

  close(): void {
    this.follow([]);
    this.telling?.();
  }

  private async read(from: LogSource | LogSelection, ended: AbortSignal, onOpen: () => void): Promise<void> {
    const { previous = false, sinceTime, containing } = this.reach;
    const isSearch = containing !== undefined;
    const tailLines = this.reach.tailLines ?? (isSearch ? KEPT : TAIL);
    const key = keyOf(from);
    let [last, count] = ['', 0];
    while (!ended.aborted) {
      const query = new URLSearchParams(
        'pod' in from ? { container: from.container, timestamps: 'true' } : { ...from },
      );
      if (previous || !isSearch) query.set(previous ? 'previous' : 'follow', 'true');
      // The log resumes where it broke off; the API accepts only whole seconds.
      if (last || sinceTime) query.set('sinceTime', last || (sinceTime ?? ''));
      else if (!isSearch) query.set('tailLines', String(tailLines));
      const shown = last;
      try {
        const path = 'pod' in from ? pathOf(PODS, from.namespace, from.pod, 'log') : '/skein/v1/logs';
        const response = await this.deps.api.request(`${path}?${query}`, { signal: ended, accept: '*/*' });
        this.tellFailure(key, undefined);
        // The first lines follow the headers at once.
        if (!isSearch) this.deps.clock.timer(FIRST_LINES_MS, onOpen);
        await eachLine(response, (line) => {
          const [, stamp = '', rest = ''] = /^(\S+) (.*)$/s.exec(line) ?? [];
          const time = wholeTime(stamp);
          if (time <= shown || ended.aborted) return;
          const { source, text } = 'pod' in from ? { source: from, text: rest } : selected(rest);
          if (source.pod === '')
            return this.tellFailure(key, `the lines of node ${source.namespace.slice(1)} are missing: ${text}`);
          if (time > last) last = time;
          if (isSearch && !text.toLowerCase().includes(containing)) return;
          this.fresh.push({ id: this.count++, time, source, text });
          this.telling ??= this.deps.clock.timer(TOGETHER_MS, () => this.tell());
          if (++count < (sinceTime ? KEPT : tailLines)) return;
          this.isCut.value = true;
          if (sinceTime) this.follow([]);
        });
        if (previous || isSearch) return this.tell();
      } catch (error) {
        if (ended.aborted) return;
        if (error instanceof ApiFailure) this.tellFailure(key, error.message);
        if (error instanceof ApiFailure && (previous || error.code === 403 || error.code === 404)) return;
      }
      await this.deps.clock.sleep(AGAIN_MS, ended);
    }
  }

  private tell(): void {
    this.telling?.();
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

/** The rest of a line is `NAMESPACE/POD/CONTAINER TEXT`, or `!NODE WHY`. */
function selected(rest: string): Pick<LogLine, 'source' | 'text'> {
  const [name = ''] = rest.split(' ', 1);
  const [namespace = '', pod = '', container = ''] = name.split('/');
  return { source: { namespace, pod, container }, text: rest.slice(name.length + 1) };
}

/** Go leaves zeros at the end out. */
const wholeTime = (text: string): string =>
  text.replace(/(?:\.(\d+))?Z$/, (_, fraction: string | undefined) => `.${(fraction ?? '').padEnd(9, '0')}Z`);

const byTime = (a: LogLine, b: LogLine) => (a.time < b.time ? -1 : a.time > b.time ? 1 : a.id - b.id);
