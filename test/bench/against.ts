/**
 * `scripts/bench --against COMMIT`: runs each benchmark at that commit and in this checkout in turn. Each commit is
 * measured by its own `scripts/bench`, because some benchmarks import the source. So a row whose method changes needs a
 * new name.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ROOT } from '../e2e/harness/lab.js';
import { regressionsOf, renderComparison, type Round } from './comparison.js';
import type { Outcome, Report } from './report.js';

export interface Settings {
  readonly rounds: number;
  readonly seconds: number;
  /** Ends the benchmark that is running, which cleans up after itself. */
  readonly signal: AbortSignal;
}

const CHECKOUTS = join(ROOT, 'dist/bench');

/** Returns a checkout of the commit with its packages installed. It is kept for later runs. */
function checkOut(commit: string): string {
  const folder = join(CHECKOUTS, commit);
  if (existsSync(folder)) return folder;
  const part = `${folder}.part`;
  rmSync(part, { recursive: true, force: true });
  mkdirSync(CHECKOUTS, { recursive: true });
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: part, stdio: [0, 2, 2] });
  execFileSync('git', ['clone', '--quiet', '--no-checkout', ROOT, part]);
  run('git', 'checkout', '--quiet', '--detach', commit);
  run('npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund');
  renameSync(part, folder);
  return folder;
}

async function measure(checkout: string, bench: string, { seconds, signal }: Settings): Promise<Outcome> {
  signal.throwIfAborted();
  const folder = mkdtempSync(join(tmpdir(), 'skein-bench-'));
  const out = join(folder, 'report.jsonl');
  const args = [bench, '--rounds', '1', '--seconds', String(seconds), '--out', out];
  // A program that was named for this checkout would be measured twice.
  const env = { ...process.env, SKEIN_PROGRAM: undefined };
  const child = spawn(join(checkout, 'scripts/bench'), args, { env, stdio: ['ignore', 'ignore', 'inherit'] });
  const stop = () => child.kill('SIGTERM');
  signal.addEventListener('abort', stop);
  try {
    await once(child, 'exit');
    const report = existsSync(out) ? (JSON.parse(readFileSync(out, 'utf8')) as Report) : undefined;
    return report?.outcomes[0] ?? { bench, figures: [], loadBefore: 0, failure: 'it did not run' };
  } finally {
    signal.removeEventListener('abort', stop);
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Runs the rounds, and three times as many if the first ones show a regression, which may be noise. */
async function alternate(earlier: string, bench: string, settings: Settings): Promise<Round[]> {
  const rounds: Round[] = [];
  const isSuspect = () =>
    regressionsOf(rounds).length > 0 && rounds.every(({ now, before }) => !(now.failure ?? before.failure));
  // Stopping at the first good verdict would favour it, so all further rounds run.
  for (let wanted = settings.rounds; rounds.length < wanted;) {
    // The order changes, so that neither commit always runs on a machine that the other has just left.
    const nowFirst = rounds.length % 2 === 1;
    const first = await measure(nowFirst ? ROOT : earlier, bench, settings);
    const second = await measure(nowFirst ? earlier : ROOT, bench, settings);
    rounds.push(nowFirst ? { now: first, before: second } : { before: first, now: second });
    if (rounds.length === settings.rounds && isSuspect()) wanted *= 3;
  }
  return rounds;
}

export function resolveCommit(name: string): string | undefined {
  const args = ['rev-parse', '--verify', '--quiet', '--short=8', '--end-of-options', `${name}^{commit}`];
  try {
    return execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' }).trim();
  } catch {
    return undefined;
  }
}

/** Prints a table for each benchmark, and returns the regressions. */
export async function benchAgainst(commit: string, benches: readonly string[], settings: Settings): Promise<string[]> {
  const earlier = checkOut(commit);
  const regressions: string[] = [];
  const shared = benches.filter((bench) => offers(earlier, bench));
  if (shared.length === 0) return [`${commit} has none of these benchmarks`];
  for (const bench of benches) {
    if (!shared.includes(bench)) {
      console.log(`**${bench}** does not exist at ${commit}\n`);
      continue;
    }
    const rounds = await alternate(earlier, bench, settings);
    console.log(renderComparison(bench, commit, rounds));
    regressions.push(...regressionsOf(rounds).map((line) => `${bench}: ${line}`));
  }
  return regressions;
}

function offers(checkout: string, bench: string): boolean {
  const script = join(checkout, 'scripts/bench');
  const help = existsSync(script) ? execFileSync(script, ['--help'], { encoding: 'utf8' }) : '';
  return help.split('\n').some((line) => line.startsWith(`  ${bench} `));
}
