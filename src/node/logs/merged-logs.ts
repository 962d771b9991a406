/** The retained logs of many pods, running or not, as one sequence ordered by time, and its live continuation. */
import { createReadStream } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { mergeByTime } from './merge-by-time.js';
import { parseLabelSelector } from '../../api/selectors/label.js';
import { filesOf } from './cri-file.js';
import { fromCri, lineJoiner, sortable, type LogLine } from '../runtime/cri-lines.js';
import { sourceOf, type LogFeed, type MergedLine } from './log-feed.js';
import { loggedPods } from './pod-logs.js';
import type { LoggedPod } from './logged-pod.js';

export interface LogSelection {
  /** Empty for all. */
  readonly namespace: string;
  readonly labelSelector: string;
  /** Empty for all. */
  readonly container: string;
  readonly sinceMs: number;
}

/** Lines, and characters of them, that wait for a follower; with more, the files are read again. */
const MAX_WAITING = 10_000;
const MAX_WAITING_CHARS = 8 * 1024 * 1024;
/** Lines of a source by which it is known again. */
const REMEMBERED = 1_000;

/** A file's time of change may be this much earlier than the time of its last line. */
const MTIME_SLACK_MS = 1_000;

/** The lines of one source that were given last. Their order is nearly, but not quite, that of time. */
class GivenLines {
  private readonly times = new Set<string>();

  add(time: string): void {
    this.times.add(time);
    if (this.times.size <= REMEMBERED) return;
    const [oldest] = this.times;
    this.times.delete(oldest ?? '');
  }

  /** Everything before this time has been given. */
  get completeUntilMs(): number {
    const [oldest = ''] = this.times;
    return (this.times.size >= REMEMBERED && Date.parse(oldest) - MTIME_SLACK_MS) || 0;
  }

  /** What is older than everything that is remembered was given before it. */
  has(time: string): boolean {
    const [oldest] = this.times;
    return this.times.has(time) || (this.times.size >= REMEMBERED && time < (oldest ?? ''));
  }
}

async function* linesOf(folder: string, source: string, sinceMs: number): AsyncGenerator<MergedLine> {
  const runs = (await readdir(folder)).filter((name) => /^\d+\.log$/.test(name));
  const since = sortable(new Date(sinceMs).toISOString());
  for (const run of runs.toSorted((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10))) {
    const joined = lineJoiner();
    let unfinished: LogLine | undefined;
    for (const path of await filesOf(join(folder, run))) {
      const found = await stat(path).catch(() => undefined);
      if (!found || found.mtimeMs < sinceMs) continue;
      for await (const line of textLines(path)) {
        const parsed = fromCri(line);
        const text = parsed && joined(parsed);
        if (parsed) unfinished = text === undefined ? parsed : undefined;
        if (text === undefined) continue;
        const time = sortable(parsed?.time ?? '');
        if (time >= since) yield { time, source, text };
      }
    }
    // A program may end without a line break.
    if (unfinished && sortable(unfinished.time) >= since)
      yield {
        time: sortable(unfinished.time),
        source,
        text: joined({ ...unfinished, text: '', partial: false }) ?? '',
      };
  }
}

async function* textLines(path: string): AsyncGenerator<string> {
  let rest = '';
  for await (const chunk of createReadStream(path, { encoding: 'utf8', highWaterMark: 256 * 1024 })) {
    const lines = (rest + String(chunk)).split('\n');
    rest = lines.pop() ?? '';
    yield* lines;
  }
}

/** Throws a 400 for a selector that is none. */
function chooserOf({ namespace, labelSelector, container }: LogSelection) {
  const selector = parseLabelSelector(labelSelector);
  return {
    pod: (pod: LoggedPod) => (namespace === '' || pod.namespace === namespace) && selector.matches(pod.labels),
    container: (name: string) => container === '' || name === container,
  };
}

/** Rejects with a 400 for a selector that is none. `knownUntilMs` spares reading a source's older files. */
export async function mergedLogs(
  folder: string,
  selection: LogSelection,
  knownUntilMs: (source: string) => number = () => 0,
): Promise<AsyncIterable<MergedLine>> {
  const chosen = chooserOf(selection);
  const sources: AsyncIterable<MergedLine>[] = [];
  for (const { folder: logs, pod } of await loggedPods(folder)) {
    if (!chosen.pod(pod)) continue;
    for (const entry of await readdir(logs, { withFileTypes: true })) {
      if (!entry.isDirectory() || !chosen.container(entry.name)) continue;
      const source = sourceOf(pod, entry.name);
      sources.push(linesOf(join(logs, entry.name), source, Math.max(selection.sinceMs, knownUntilMs(source))));
    }
  }
  return mergeByTime(sources);
}

/**
 * The lines logged from now on, in order of arrival; none is dropped, however slowly they are consumed. Start it before
 * the files are read, and pass it what was found there, which it then does not repeat.
 */
export class FollowedLogs {
  private waiting: MergedLine[] = [];
  private waitingChars = 0;
  private behind = false;
  private wake: () => void = () => undefined;
  private readonly given = new Map<string, GivenLines>();

  constructor(
    feed: LogFeed,
    private readonly folder: string,
    private readonly selection: LogSelection,
    private readonly signal: AbortSignal,
  ) {
    const chosen = chooserOf(selection);
    const unfollow = feed.follow({
      wants: (pod, container) => chosen.pod(pod) && chosen.container(container),
      take: (lines) => this.take(lines),
    });
    const stop = () => {
      unfollow();
      this.wake();
    };
    signal.addEventListener('abort', stop, { once: true });
  }

  seen({ source, time }: MergedLine): void {
    const given = this.given.get(source) ?? new GivenLines();
    given.add(time);
    this.given.set(source, given);
  }

  async *lines(): AsyncGenerator<MergedLine> {
    while (!this.signal.aborted) {
      if (this.behind) {
        this.behind = false;
        // Reading all files would take so long that the follower of a flood would be behind again each time.
        const known = (source: string) => this.given.get(source)?.completeUntilMs ?? 0;
        yield* this.unseen(await mergedLogs(this.folder, this.selection, known));
      }
      const lines = this.waiting;
      [this.waiting, this.waitingChars] = [[], 0];
      yield* this.unseen(lines);
      if (this.waiting.length > 0 || this.behind) continue;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        if (this.signal.aborted) resolve();
      });
    }
  }

  private take(lines: readonly MergedLine[]): void {
    if (this.behind) return;
    for (const line of lines) {
      this.waiting.push(line);
      this.waitingChars += line.text.length;
    }
    if (this.waiting.length > MAX_WAITING || this.waitingChars > MAX_WAITING_CHARS) {
      [this.waiting, this.waitingChars] = [[], 0];
      this.behind = true;
    }
    this.wake();
  }

  private async *unseen(lines: AsyncIterable<MergedLine> | Iterable<MergedLine>): AsyncGenerator<MergedLine> {
    for await (const line of lines) {
      if (this.given.get(line.source)?.has(line.time) === true) continue;
      this.seen(line);
      yield line;
    }
  }
}
