/** skein beside a real Kubernetes on one node, taking turns on the same containerd and runc. `single-node` does the work. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { ALLOCATOR } from '../../src/platform/host/frugal-memory.js';
import { ROOT } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { median, type Bench, type Context, type Figure } from './bench.js';

const FIGURES = [
  ['deploy-30', '30 replicas, kubectl create until rolled out', 'ms'],
  ['deploy-1', 'one replica', 'ms'],
  ['start', 'first start until the node is Ready', 'ms'],
  ['memory', 'idle memory after a minute, without containerd', 'MiB'],
  ['cpu', 'idle CPU after 45 s, share of one core', '%'],
  ['writes-16', 'ConfigMaps of 2.8 KB, 16 connections', '/s'],
  ['writes-64', 'ConfigMaps of 2.8 KB, 64 connections', '/s'],
] as const;

async function measure(system: string, programs: string, context: Context): Promise<(name: string) => number[]> {
  context.log(system);
  const directory = await mkdtemp(join(tmpdir(), 'skein-bench-'));
  context.defer(() => rm(directory, { recursive: true, force: true }));
  const args = [system, String(context.rounds), String(context.seconds), programs, ...commandLine(MAIN)];
  const env = { ...process.env, ...(system === 'skein' ? ALLOCATOR : {}), SKEIN_BENCH_DIRECTORY: directory };
  const running = promisify(execFile)(join(ROOT, 'test/bench/single-node'), args, { env });
  context.defer(() => Promise.resolve(running.child.kill('SIGKILL')));
  const lines = (await running).stdout.split('\n').map((line) => line.split(' '));
  return (name) => lines.filter(([first]) => first === name).map(([, value]) => Number(value));
}

export const kubernetes: Bench = {
  name: 'kubernetes',
  about: 'start, idle cost, deployments and writes on one node, beside a real Kubernetes',
  hosts: true,
  limitSeconds: 900,
  async run(context): Promise<Figure[]> {
    const programs = process.env['KUBERNETES_BIN'] ?? '';
    const isInstalled = existsSync(join(programs, 'kube-apiserver'));
    if (!isInstalled)
      context.log('!! KUBERNETES_BIN has no kube-apiserver: measuring skein alone (see docs/concepts/benchmarks.md)');
    const theirs = isInstalled ? await measure('kubernetes', programs, context) : () => [];
    const ours = await measure('skein', isInstalled ? programs : '/usr/bin', context);
    return FIGURES.map(([name, what, unit]) => ({
      what,
      unit,
      better: unit === '/s' ? 'higher' : 'lower',
      skein: median(ours(name)),
      samples: ours(name),
      peer: { name: 'Kubernetes', value: median(theirs(name)), samples: theirs(name) },
    }));
  },
};
