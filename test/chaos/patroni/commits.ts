/**
 * Clients that commit numbered rows, one at each member of the database, and the ledger of what was acknowledged to them. Every
 * member is tried all the time, so a second primary gets commits as soon as it accepts any.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../e2e/harness/command.js';
import type { Place } from '../engine.js';

export const PASSWORD = 'chaos';
export const TABLE = 'create table if not exists commits (n int primary key)';

const PAUSE_MS = 50;
const RECONNECT_MS = 2_000;
/** A commit that takes longer is given up, and its outcome is unknown. */
const COMMIT_MS = 10_000;
const QUERY_MS = 20_000;
const ENV = { PGCONNECT_TIMEOUT: '5', PGPASSWORD: PASSWORD };
const WRITABLE = { PGTARGETSESSIONATTRS: 'read-write' };
/** The first eight digits of a WAL file's name. Every promotion starts a higher timeline. */
const TIMELINE = 'substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)';

export interface Commit {
  readonly number: number;
  readonly host: number;
  readonly timeline: number;
  readonly sentMs: number;
  readonly acknowledgedMs: number;
}

const argumentsFor = ({ address, port }: Place) =>
  ['--no-psqlrc', '-qtA', '-v', 'ON_ERROR_STOP=1', '-h', address, '-p', String(port), '-U', 'postgres'] as const;

/** The rows of a query, one line each. */
export async function query(place: Place, text: string): Promise<string[]> {
  const output = await must('psql', [...argumentsFor(place), '-c', text], { env: ENV, timeoutMs: QUERY_MS });
  return output.split('\n').filter((line) => line !== '');
}

export class Commits {
  /** In the order of their acknowledgement. */
  readonly acknowledged: Commit[] = [];
  private number = 0;

  async run(host: number, place: Place, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.session(host, place, signal);
      await sleep(RECONNECT_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  /** Commits on one connection until it fails. psql ends at the first error, so it echoes only after a commit succeeded. */
  private async session(host: number, place: Place, signal: AbortSignal): Promise<void> {
    const env = { ...process.env, ...ENV, ...WRITABLE };
    const psql = spawn('psql', argumentsFor(place), { env, stdio: ['pipe', 'pipe', 'ignore'] });
    // A closed pipe shows as the end of the output.
    psql.stdin.on('error', () => undefined);
    const lines = createInterface({ input: psql.stdout })[Symbol.asyncIterator]();
    // Never SIGINT: a cancelled wait for the standby is reported as a successful commit.
    const deadline = setTimeout(() => psql.kill('SIGKILL'), COMMIT_MS);
    try {
      while (!signal.aborted) {
        const [number, sentMs] = [++this.number, performance.now()];
        deadline.refresh();
        psql.stdin.write(`insert into commits values (${number}) returning ${TIMELINE};\n\\echo committed\n`);
        const timeline = Number.parseInt(String((await lines.next()).value), 16);
        if ((await lines.next()).value !== 'committed') return;
        this.acknowledged.push({ number, host, timeline, sentMs, acknowledgedMs: performance.now() });
        await sleep(PAUSE_MS);
      }
    } finally {
      clearTimeout(deadline);
      psql.kill('SIGKILL');
    }
  }
}

/** The acknowledged commits that are not among the rows. */
export function lostCommits(acknowledged: readonly Commit[], rows: readonly string[]): Commit[] {
  const present = new Set(rows.map(Number));
  return acknowledged.filter(({ number }) => !present.has(number));
}

/** The commits that a former primary accepted after its successor had acknowledged one. */
export function commitsOfSecondPrimaries(acknowledged: readonly Commit[]): Commit[] {
  const firstMs = new Map<number, number>();
  for (const { timeline, acknowledgedMs } of acknowledged)
    if (!firstMs.has(timeline)) firstMs.set(timeline, acknowledgedMs);
  return acknowledged.filter(({ timeline, sentMs }) =>
    [...firstMs].some(([later, sinceMs]) => later > timeline && sinceMs < sentMs),
  );
}

/** The longest time without an acknowledgement from `fromMs` to the last one. */
export function longestPauseMs(acknowledged: readonly Commit[], fromMs: number): number {
  const times = [fromMs, ...acknowledged.map(({ acknowledgedMs }) => acknowledgedMs).filter((ms) => ms > fromMs)];
  return times.reduce((longest, ms, i) => Math.max(longest, ms - (times[i - 1] ?? ms)), 0);
}
