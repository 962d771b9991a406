/**
 * The logs of a project's services, merged by time, including earlier runs and pods that are gone. A follower connects
 * again when the connection breaks or a machine returns or joins, and repeats no line.
 */
import { ApiError } from '../../../api/errors.js';
import { concurrently } from '../../../base/concurrently.js';
import { forgetOldest } from '../../../base/oldest-first.js';
import { compareText } from '../../../base/text-order.js';
import { AT_ONCE } from '../../../compose/deploy/project-client.js';
import { objectName, ONE_OFF_LABEL, PROJECT_LABEL } from '../../../compose/translate/names.js';
import type { CliContext } from '../../context.js';
import { describeFailure, UsageError } from '../../failure.js';
import { mergedLines, missingText, printPaced, type LogLine } from '../../merged-logs.js';
import { printable } from '../../printers/printable.js';
import { containerNamesOf, type DeployedProject } from './deployed.js';
import { linesUntil } from '../../log-window.js';
import { jobsOf, outputOf } from './scheduled-runs.js';

const RECONNECT_MS = 2_000;
const CHECK_MS = 5_000;
/** A new connection starts this long before the newest line, because the machines' clocks differ. */
const OVERLAP_MS = 60_000;
const MAX_SOURCES = 10_000;
const COLORS = [36, 33, 32, 35, 34];
const SUFFIX_LENGTH = '-abcde'.length;

export interface LogRequest {
  /** Empty for all. */
  readonly services: readonly string[];
  readonly follow?: boolean;
  readonly timestamps?: boolean;
  readonly logPrefix: boolean;
  readonly color: boolean;
  /** Lines of each service. */
  readonly tailLines: number | undefined;
  readonly sinceMs: number | undefined;
  readonly untilMs?: number | undefined;
  readonly index?: string | undefined;
}

const sourceOf = ({ pod, container }: LogLine) => `${pod}/${container}`;

/** What has been shown, and where the next connection must start so that nothing is lost. */
export class LogPosition {
  /** The time of the newest line by pod and container. */
  private readonly newest = new Map<string, string>();
  private shown: ReadonlyMap<string, string> = new Map();
  /** By service: the lines up to this time were shown, or left out by `--tail`. */
  private readonly tails = new Map<string, string>();
  /** The machines that the current connection lacks. */
  private missing = new Set<string>();
  /** For each machine that has not come back: the time up to which lines had arrived when it was lost. */
  private readonly gaps = new Map<string, number>();
  private reachedMs = 0;

  constructor(private readonly sinceMs: number) {}

  isMissing(node: string): boolean {
    return this.missing.has(node);
  }

  /** Begins a connection, and returns the time from which it must ask for lines. */
  connect(): number {
    [this.missing, this.shown] = [new Set(), new Map(this.newest)];
    return Math.max(this.sinceMs, Math.min(this.reachedMs, ...this.gaps.values()) - OVERLAP_MS);
  }

  /** Call this when the connection has delivered the lines that existed when it began. */
  caughtUp(): void {
    for (const node of this.gaps.keys()) if (!this.missing.has(node)) this.gaps.delete(node);
  }

  skipThrough({ container, time }: LogLine): void {
    this.tails.set(container, time);
    this.reachedMs = Math.max(this.reachedMs, Date.parse(time));
  }

  /** Notes the line, and returns whether it is new. */
  take(line: LogLine): boolean {
    const { time, container, missingNode } = line;
    if (missingNode !== undefined) {
      this.missing.add(missingNode);
      if (this.gaps.has(missingNode)) return false;
      this.gaps.set(missingNode, this.reachedMs);
      return true;
    }
    const source = sourceOf(line);
    if (time <= (this.shown.get(source) ?? '') || time <= (this.tails.get(container) ?? '')) return false;
    if (time > (this.newest.get(source) ?? '')) {
      this.newest.delete(source);
      this.newest.set(source, time);
      forgetOldest(this.newest, MAX_SOURCES);
    }
    this.reachedMs = Math.max(this.reachedMs, Date.parse(time));
    return true;
  }
}

class ServiceLogs {
  private readonly position: LogPosition;
  private readonly width: number;

  constructor(
    private readonly project: DeployedProject,
    /** The names of the containers. */
    private readonly services: readonly string[],
    private readonly request: LogRequest,
    private readonly context: CliContext,
    /** The only pod whose lines are wanted. */
    private readonly pod?: string,
  ) {
    this.position = new LogPosition(request.sinceMs ?? 0);
    this.width = Math.max(...services.map(({ length }) => length)) + SUFFIX_LENGTH;
  }

  /** `stored` has the lines that no node keeps, in the order of time. */
  async printExisting(stored: readonly LogLine[]): Promise<void> {
    const { tailLines, sinceMs = 0, untilMs = Infinity } = this.request;
    const query = this.queryOf(this.position.connect());
    const left = stored.filter(({ time }) => Date.parse(time) >= sinceMs && Date.parse(time) <= untilMs);
    const inOrder = (lines: readonly LogLine[]) => lines.toSorted((a, b) => compareText(a.time, b.time));
    if (tailLines === undefined) {
      for await (const lines of linesUntil(this.linesOf(query), untilMs)) {
        const last = lines.findLast(({ missingNode }) => missingNode === undefined)?.time ?? '';
        const earlier = left.splice(0, left.findLastIndex(({ time }) => time <= last) + 1);
        await this.print(earlier.length > 0 ? inOrder([...earlier, ...lines]) : lines);
      }
      return this.print(left);
    }
    // Even `--tail 0` needs the last line, to know where new ones begin.
    const count = tailLines || 1;
    const isCutHere = untilMs < Infinity || this.pod !== undefined;
    const tails: LogLine[][] = [];
    await concurrently([...this.services.entries()], AT_ONCE, async ([at, container]) => {
      const asked = this.linesOf({ ...query, container, tailLines: isCutHere ? undefined : count });
      const lines = (await Array.fromAsync(linesUntil(asked, untilMs, count))).flat();
      const notices = lines.filter(({ missingNode }) => missingNode !== undefined);
      const own = [...lines, ...left].filter((one) => one.container === container);
      tails[at] = [...notices, ...inOrder(own).slice(-count)];
    });
    await this.print(inOrder(tails.flat().filter(({ missingNode }) => tailLines > 0 || missingNode !== undefined)));
    for (const last of tails.flatMap((lines) => lines.slice(-1)))
      if (last.missingNode === undefined) this.position.skipThrough(last);
  }

  private async *linesOf(query: Parameters<typeof mergedLines>[1], signal?: AbortSignal): AsyncGenerator<LogLine[]> {
    for await (const lines of mergedLines(this.project.http, query, signal))
      yield lines.filter(({ pod, missingNode }) => missingNode !== undefined || pod === (this.pod ?? pod));
  }

  /** Ends only if the server refuses the request. */
  async follow(): Promise<void> {
    const { clock, stderr } = this.context;
    let said = '';
    for (;;) {
      const outdated = new AbortController();
      const { signal } = outdated;
      try {
        const [nodes, beganMs] = [await this.nodes(), clock.nowMs()];
        const query = { ...this.queryOf(this.position.connect()), follow: true };
        // The stream reports a server that fails, so a failed check only asks for a new connection.
        void this.untilOutdated(nodes, signal)
          .catch(() => undefined)
          .then(() => outdated.abort());
        for await (const lines of this.linesOf(query, signal)) {
          said = '';
          await this.print(lines);
          if (lines.some(({ time, missingNode }) => missingNode === undefined && Date.parse(time) >= beganMs))
            this.position.caughtUp();
        }
      } catch (error) {
        if (error instanceof ApiError && error.code < 500 && error.code !== 429) throw error;
        const text = signal.aborted ? '' : describeFailure(error).text.replace(/^error: /, '');
        if (text && text !== said) stderr.write(`Warning: ${text}; connecting again\n`);
        said = text;
      }
      outdated.abort();
      await clock.sleep(RECONNECT_MS);
    }
  }

  /** The machines with pods of the project that have not been given up. */
  private async nodes(): Promise<string[]> {
    const pods = (await this.project.client.pods()).filter(({ metadata }) => !metadata.deletionTimestamp);
    return pods.flatMap(({ spec }) => spec?.nodeName ?? []);
  }

  /** A connection has only the machines that answered when it began. */
  private async untilOutdated(known: readonly string[], signal: AbortSignal): Promise<void> {
    for (;;) {
      await this.context.clock.sleep(CHECK_MS, signal);
      if ((await this.nodes()).some((node) => !known.includes(node) || this.position.isMissing(node))) return;
    }
  }

  private queryOf(sinceMs: number) {
    const { project, namespace } = this.project.client;
    return {
      namespace,
      labelSelector: `${PROJECT_LABEL}=${objectName(project)},!${ONE_OFF_LABEL}`,
      container: this.services.length === 1 ? this.services[0] : undefined,
      sinceTime: sinceMs > 0 ? new Date(sinceMs).toISOString() : undefined,
    };
  }

  private async print(lines: readonly LogLine[]): Promise<void> {
    const isWanted = ({ container, missingNode }: LogLine) =>
      missingNode !== undefined || this.request.services.length === 0 || this.services.includes(container);
    const fresh = lines.filter((line) => isWanted(line) && this.position.take(line));
    for (const line of fresh) if (line.missingNode !== undefined) this.context.stderr.write(missingText(line));
    const texts = fresh.filter(({ missingNode }) => missingNode === undefined).map((line) => this.textOf(line));
    if (texts.length > 0) await printPaced(texts.join(''), this.context);
  }

  private textOf({ time, pod, container, text }: LogLine): string {
    const { logPrefix, timestamps, color } = this.request;
    const { stdout, env } = this.context;
    const name = `${printable(`${container}-${pod.split('-').at(-1)}`).padEnd(this.width)} | `;
    const code = COLORS[Math.max(this.services.indexOf(container), 0) % COLORS.length];
    const isColored = color && 'isTTY' in stdout && stdout.isTTY === true && !env['NO_COLOR'];
    const prefix = isColored ? `\x1b[${code}m${name}\x1b[0m` : name;
    return `${logPrefix ? prefix : ''}${timestamps ? `${time} ` : ''}${text}\n`;
  }
}

export async function printServiceLogs(
  project: DeployedProject,
  request: LogRequest,
  context: CliContext,
): Promise<void> {
  const { services: named, index } = request;
  if (index !== undefined && named.length !== 1) throw new UsageError('--index needs exactly one service');
  const [workloads, jobs] = await Promise.all([project.workloads(named), index ? [] : jobsOf(project)]);
  const services = named.length > 0 ? [...new Set(named.map(objectName))] : containerNamesOf(workloads);
  const replica = index === undefined ? undefined : await project.replica(named[0] ?? '', index);
  const logs = new ServiceLogs(project, services, request, context, replica?.pod.metadata.name);
  await logs.printExisting(jobs.flatMap(outputOf).toSorted((a, b) => compareText(a.time, b.time)));
  if (request.follow) await logs.follow();
}
