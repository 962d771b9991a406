/** Loads real agents, each in a cgroup of 1 GiB, with Secrets of the size of a Helm release, and checks their memory. */
import { randomBytes } from 'node:crypto';
import { readdirSync, statSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ALLOCATOR } from '../../src/platform/host/frugal-memory.js';
import type { Api, Json } from '../e2e/harness/api.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';
import { memoryCgroup } from './memory-cgroup.js';

const MIB = 2 ** 20;
const SECRETS = '/api/v1/namespaces/default/secrets';
const SECRET_BYTES = 300 * 1024;
const HELD = 200;
/** Garbage has been collected and returned after this time. */
const SETTLE_MS = 45_000;
const WAIT_MS = 180_000;
const GOALS = { heldFactor: 1.5, churnMiB: 300, fullMiB: 640, diskMiB: 256 };

export interface LargeObjectsOptions {
  /** Secrets that each load creates. */
  readonly count: number;
  readonly peers: number;
  readonly signal: AbortSignal;
  readonly say: (line: string) => void;
}

interface Run extends LargeObjectsOptions {
  readonly agents: readonly LocalAgent[];
  readonly api: () => Promise<Api>;
  readonly check: (passed: boolean, line: string) => void;
}

const secret = (name: string) => ({
  metadata: { name },
  data: { release: randomBytes((SECRET_BYTES * 3) / 4).toString('base64') },
});

async function statusMiB({ pid }: LocalAgent, field: 'VmRSS' | 'VmHWM'): Promise<number> {
  const [, rest = ''] = (await readFile(`/proc/${pid}/status`, 'utf8')).split(`${field}:`);
  return Math.round(parseInt(rest) / 1024);
}

function storeMiB({ dataDir }: LocalAgent): number {
  const store = join(dataDir, 'store');
  const sizes = readdirSync(store).map((name) => statSync(join(store, name), { throwIfNoEntry: false })?.size ?? 0);
  return Math.round(sizes.reduce((sum, size) => sum + size) / MIB);
}

async function settled({ agents, signal }: Run): Promise<number[]> {
  await sleep(SETTLE_MS, undefined, { signal });
  return Promise.all(agents.map((agent) => statusMiB(agent, 'VmRSS')));
}

/** Checks the peak of resident memory since the last call. */
async function checkPeak({ agents, check }: Run, what: string, goalMiB: number): Promise<void> {
  const peaks = await Promise.all(agents.map((agent) => statusMiB(agent, 'VmHWM')));
  check(Math.max(...peaks) <= goalMiB, `${what}: at most ${peaks.join(', ')} MiB (goal: ${goalMiB})`);
  for (const { pid } of agents) await writeFile(`/proc/${pid}/clear_refs`, '5');
}

async function hold(run: Run): Promise<void> {
  const api = await run.api();
  const idle = await settled(run);
  for (let i = 0; i < HELD; i++) await api.call('POST', SECRETS, secret(`held-${i}`));
  const held = await settled(run);
  const factor = (Math.max(...held.map((size, i) => size - (idle[i] ?? 0))) * MIB) / (HELD * SECRET_BYTES);
  const growth = `from ${idle.join(', ')} to ${held.join(', ')} MiB, ${factor.toFixed(2)} × their size`;
  run.check(factor <= GOALS.heldFactor, `${HELD} Secrets: ${growth} (goal: ${GOALS.heldFactor})`);
  await api.call('DELETE', SECRETS);
  await settled(run);
  await checkPeak(run, 'creating and deleting those', GOALS.fullMiB);
}

async function churn(run: Run): Promise<void> {
  const api = await run.api();
  for (let i = 0; i < run.count; i++) {
    run.signal.throwIfAborted();
    await api.call('POST', SECRETS, secret(`churn-${i}`));
    await api.call('DELETE', `${SECRETS}/churn-${i}`);
  }
  await checkPeak(run, `${run.count} created and deleted one at a time`, GOALS.churnMiB);
  const sizes = run.agents.map(storeMiB);
  run.check(Math.max(...sizes) <= GOALS.diskMiB, `the stores' files: ${sizes.join(', ')} MiB (goal: ${GOALS.diskMiB})`);
}

/** Resolves with the number of Secrets that were accepted. */
async function fill(run: Run): Promise<number> {
  const api = await run.api();
  let accepted = 0;
  for (let i = 0; i < run.count; i++) {
    run.signal.throwIfAborted();
    const { status, text } = await api.send('POST', SECRETS, secret(`kept-${i}`));
    if (status === 201) accepted += 1;
    else if (!text.includes('store quota')) throw new Error(`${status}: ${text}`);
  }
  await checkPeak(run, `${accepted} of ${run.count} accepted`, GOALS.fullMiB);
  const problem = (await api.list('/skein/v1/problems')).find(({ rule }: Json) => rule === 'StoreQuotaExceeded');
  run.check(problem?.cause.includes('secrets') === true, `the problem: ${problem?.cause}`);
  return accepted;
}

async function readAndDelete(run: Run, stored: number): Promise<void> {
  const api = await run.api();
  const listed = (await api.send('GET', SECRETS, undefined, { timeoutMs: WAIT_MS })).body.items.length;
  const done = new AbortController();
  let watched = 0;
  await api.stream(`${SECRETS}?watch=true`, { signal: done.signal, silenceMs: WAIT_MS }, () => {
    if (++watched === stored) done.abort();
  });
  const deleted = (await api.send('DELETE', SECRETS, undefined, { timeoutMs: WAIT_MS })).body.items.length;
  const isAll = [listed, watched, deleted].every((count) => count === stored);
  run.check(isAll, `after a restart: ${listed} listed, ${watched} watched, ${deleted} deleted`);
  await eventually('room for a Secret', WAIT_MS, () => api.call('POST', SECRETS, secret('again')));
  await checkPeak(run, 'meanwhile', GOALS.fullMiB);
}

async function measure(run: Run): Promise<void> {
  const { agents } = run;
  await startTogether(MAIN, agents);
  await hold(run);
  await churn(run);
  const stored = await fill(run);
  for (const agent of agents) await agent.kill();
  for (const agent of agents) await agent.start(MAIN);
  for (const agent of agents) await agent.ready(agents.length);
  await readAndDelete(run, stored);
  const logs = await Promise.all(agents.map(({ log }) => log));
  run.check(!logs.join().includes('restarting the agent'), 'no agent was restarted by its watchdog');
}

/** Resolves with whether all goals were met. After an error the agents' logs are kept. */
export async function soakLargeObjects(options: LargeObjectsOptions): Promise<boolean> {
  // The service's unit sets these.
  Object.assign(process.env, ALLOCATOR);
  const folder = await mkdtemp(join(tmpdir(), 'skein-large-'));
  options.say(`the agents' data and logs are in ${folder}`);
  const agents = await localAgents(options.peers, folder);
  const cgroups = [];
  let passed = true;
  const check = (isMet: boolean, line: string) => {
    passed &&= isMet;
    options.say(`${isMet ? 'ok    ' : 'FAILED'} ${line}`);
  };
  try {
    for (const agent of agents) {
      const cgroup = await memoryCgroup(`skein-${process.pid}-${agent.name}`, 1024 * MIB);
      cgroups.push(cgroup);
      agent.launcher = cgroup.launcher;
    }
    await measure({ ...options, agents, check, api: () => (agents.at(-1) as LocalAgent).open() });
  } finally {
    await Promise.all(agents.map((agent) => agent.kill()));
    await Promise.all(cgroups.map(({ remove }) => remove()));
  }
  await rm(folder, { recursive: true, force: true });
  options.say(passed ? 'PASSED' : 'FAILED');
  return passed;
}
