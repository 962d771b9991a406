/** What an idle link costs. Three clusters of one machine start together; two are linked, and the third shows what changes without a link. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Federation } from '../e2e/harness/federation.js';
import { round, type Bench, type Context, type Figure } from './bench.js';
import { usageOf } from './process-usage.js';

/** In units of `--seconds`. What a start or a first request leaves behind is collected after half a minute. */
const [SETTLE, WINDOW] = [8, 10];

/** RSS in MiB and CPU in percent of a core, of each agent. */
async function measure(pids: readonly number[], { seconds }: Context) {
  await sleep(SETTLE * seconds * 1000);
  const before = await Promise.all(pids.map(usageOf));
  await sleep(WINDOW * seconds * 1000);
  const after = await Promise.all(pids.map(usageOf));
  const cpu = after.map(({ cpuMs }, i) => (cpuMs - (before[i]?.cpuMs ?? 0)) / (WINDOW * seconds * 10));
  return { rss: after.map(({ rssMiB }) => rssMiB), cpu };
}

/** How much more each linked agent has grown than the last one, which has no link. */
function added(before: readonly number[], after: readonly number[], digits: number): number[] {
  const growth = after.map((value, i) => value - (before[i] ?? 0));
  return growth.slice(0, -1).map((value) => round(value - (growth.at(-1) ?? 0), digits));
}

async function run(context: Context): Promise<Figure[]> {
  const federation = new Federation({ a: 1, b: 1, unlinked: 1 });
  context.defer(() => federation.close());
  await federation.open();
  const pids = federation.all.map(({ entry }) => entry.pid);
  const before = await measure(pids, context);
  await federation.link(federation.members.a, federation.members.b);
  const after = await measure(pids, context);
  const figure = (what: string, unit: string, atMost: number, samples: readonly number[]): Figure => ({
    what: `${what} that an idle link adds to an agent (the larger of both ends)`,
    unit,
    better: 'lower',
    skein: Math.max(...samples),
    samples,
    goal: { text: `≤ ${atMost} ${unit}`, atMost, of: 'value' },
  });
  return [
    figure('memory (RSS)', 'MiB', 10, added(before.rss, after.rss, 1)),
    figure('CPU (of a core)', '%', 0.5, added(before.cpu, after.cpu, 2)),
  ];
}

export const link: Bench = {
  name: 'link',
  about: 'memory and CPU time that an idle link to another cluster adds',
  hosts: true,
  limitSeconds: 480,
  run,
};
