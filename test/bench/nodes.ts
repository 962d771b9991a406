/** How a cluster's work grows with its nodes: 30 pods a node, from the request until all of them run. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { compiled } from './compiled.js';
import type { Measured } from './nodes-run.js';

const COUNTS = (process.env['NODE_COUNTS'] ?? '100,300,1000').split(',').map(Number);
/** A thousand kubelets share one heap here: what each has made and dropped is collected as seldom as if it had a heap of its own. */
const HEAP = ['--max-semi-space-size=64'];

/** Each count in a process of its own, so that none pays for what those before it have left. */
async function measure(program: string, count: number, context: Context): Promise<Figure> {
  const directory = await mkdtemp(join(tmpdir(), 'skein-nodes-'));
  context.defer(() => rm(directory, { recursive: true, force: true }));
  const child = fork(program, [String(count), directory], { execArgv: ['--max-old-space-size=8192', ...HEAP] });
  context.defer(async () => {
    if (child.exitCode !== null || child.signalCode !== null) return;
    child.kill('SIGKILL');
    await once(child, 'exit');
  });
  const ended = once(child, 'exit').then(([code]) => {
    throw new Error(`the measurement with ${count} nodes ended with ${code}`);
  });
  const [{ pods, seconds, cpuMs }] = (await Promise.race([once(child, 'message'), ended])) as [Measured];
  ended.catch(() => undefined);
  const each = round(cpuMs / pods, 2);
  const what = `${pods.toLocaleString('en-US')} pods on ${count.toLocaleString('en-US')} nodes, request to all running`;
  context.log(`${what}: ${round(seconds, 1)} s, ${each} ms of processor a pod`);
  return {
    what,
    unit: 's',
    better: 'lower',
    skein: round(seconds, 1),
    ...(count === 1_000 ? { goal: { text: '≤ 60 s', atMost: 60, of: 'value' as const } } : {}),
    note: `${each} ms of processor a pod, kubelets included`,
  };
}

export const nodes: Bench = {
  name: 'nodes',
  about: '30 pods on each of 100, 300 and 1,000 hollow nodes',
  hosts: false,
  limitSeconds: 1_800,
  async run(context) {
    const figures: Figure[] = [];
    const program = await compiled('nodes-run');
    for (const count of COUNTS) figures.push(await measure(program, count, context));
    return figures;
  },
};
