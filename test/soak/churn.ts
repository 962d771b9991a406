/** Churns namespaces, custom kinds and pods on real agents with simulated containers, and checks that their memory returns. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ALLOCATOR } from '../../src/platform/host/frugal-memory.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { usageOf } from '../bench/process-usage.js';
import { churnRound } from './churn-round.js';

/** An agent's memory must return to this multiple of what it had when idle. */
const MAX_GROWTH = 1.3;
/** V8 has collected the garbage of the start after this time. */
const SETTLE_MS = 60_000;
const RECOVERY_MS = 15 * 60_000;
const REPORT_MS = 60_000;
/** A round starts this often, so that a faster machine does not mean more work. */
const ROUND_MS = 2_000;

export interface ChurnOptions {
  readonly forMs: number;
  readonly peers: number;
  readonly signal: AbortSignal;
  readonly say: (line: string) => void;
}

const memoryOf = (agents: readonly LocalAgent[]) =>
  Promise.all(agents.map(async ({ pid }) => Math.round((await usageOf(pid)).rssMiB)));

async function churn(agents: readonly LocalAgent[], { forMs, signal, say }: ChurnOptions): Promise<number> {
  const apis = await Promise.all(agents.map((agent) => agent.open()));
  const start = performance.now();
  let [rounds, reports] = [0, 0];
  while (performance.now() - start < forMs) {
    for (const api of apis) {
      await Promise.all([churnRound(api, (rounds += 1)), sleep(ROUND_MS, undefined, { signal })]);
    }
    if (performance.now() - start < (reports + 1) * REPORT_MS) continue;
    say(`${(reports += 1)} min, ${rounds} rounds: ${(await memoryOf(agents)).join(', ')} MiB`);
  }
  return rounds;
}

async function measure(agents: readonly LocalAgent[], options: ChurnOptions): Promise<boolean> {
  const { signal, say } = options;
  await startTogether(MAIN, agents);
  await sleep(SETTLE_MS, undefined, { signal });
  const idle = await memoryOf(agents);
  say(`idle: ${idle.join(', ')} MiB`);
  const rounds = await churn(agents, options);
  for (let waitedMs = 0; ; waitedMs += REPORT_MS) {
    const now = await memoryOf(agents);
    const growth = Math.max(...now.map((size, index) => size / (idle[index] ?? size)));
    const line = `${waitedMs / 60_000} min after ${rounds} rounds: ${now.join(', ')} MiB, ${growth.toFixed(2)} × idle`;
    const passed = growth <= MAX_GROWTH;
    if (passed || waitedMs >= RECOVERY_MS) {
      say(`${passed ? 'PASSED' : 'FAILED'}: ${line}`);
      return passed;
    }
    say(line);
    await sleep(REPORT_MS, undefined, { signal });
  }
}

/** Resolves with whether the memory returned. After an error the agents' logs are kept. */
export async function soakChurn(options: ChurnOptions): Promise<boolean> {
  // The service's unit sets these.
  Object.assign(process.env, ALLOCATOR);
  const folder = await mkdtemp(join(tmpdir(), 'skein-churn-'));
  options.say(`the agents' data and logs are in ${folder}`);
  const agents = await localAgents(options.peers, folder);
  let passed;
  try {
    passed = await measure(agents, options);
  } finally {
    await Promise.all(agents.map((agent) => agent.kill()));
    if (passed !== undefined || options.signal.aborted) await rm(folder, { recursive: true, force: true });
  }
  return passed;
}
