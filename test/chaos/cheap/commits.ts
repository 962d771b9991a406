/** A client that commits numbered rows to PostgreSQL, and remembers when each was acknowledged. */
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../e2e/harness/command.js';
import { eventually } from '../../support/eventually.js';
import type { Place } from '../engine.js';

const PAUSE_MS = 250;
/** A connection to a machine without power never ends by itself. */
const COMMIT_MS = 25_000;

export class Commits {
  private place: Place = { address: '', port: 0 };
  private number = 0;
  private committed: { readonly number: number; readonly atMs: number }[] = [];

  async open(place: Place, limitMs: number): Promise<void> {
    this.place = place;
    const create = () => this.sql('create table if not exists rows (n int primary key)').then(() => true);
    await eventually('the database answers', limitMs, create, { pollMs: 1_000 });
  }

  sql(text: string, timeoutMs = COMMIT_MS): Promise<string> {
    const { address, port } = this.place;
    const args = ['--no-psqlrc', '-qtA', '-h', address, '-p', String(port), '-U', 'postgres', '-c', text];
    return must('psql', args, { env: { PGCONNECT_TIMEOUT: '10' }, timeoutMs });
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const number = ++this.number;
      const isCommitted = await this.sql(`insert into rows values (${number})`).then(
        () => true,
        () => false,
      );
      if (isCommitted) this.committed.push({ number, atMs: performance.now() });
      await sleep(PAUSE_MS);
    }
  }

  /** Whether a row that is sent from now on is committed within that time. */
  resume(withinMs: number): Promise<boolean> {
    const { number } = this;
    const isCommitted = () => (this.committed.at(-1)?.number ?? 0) > number;
    return eventually('a commit', withinMs, isCommitted).then(
      () => true,
      () => false,
    );
  }

  async longestPauseSince(sinceMs: number, limitMs: number): Promise<number> {
    if (!(await this.resume(limitMs))) return Infinity;
    const times = [sinceMs, ...this.committed.map(({ atMs }) => atMs).filter((atMs) => atMs > sinceMs)];
    return Math.max(...times.map((atMs, index) => atMs - (times[index - 1] ?? atMs)));
  }

  /** The time from the first missing commit to the last; undefined if none is missing. Each loss is reported once. */
  async lostMs(): Promise<number | undefined> {
    const expected = [...this.committed];
    const there = new Set((await this.sql('select n from rows')).split('\n').map(Number));
    const missing = expected.filter(({ number }) => !there.has(number));
    this.committed = this.committed.filter((row) => !missing.includes(row));
    const [first] = missing;
    return first && (missing.at(-1) ?? first).atMs - first.atMs;
  }
}
