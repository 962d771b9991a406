/** Takes Docker Compose and skein through a sequence side by side, and compares them after each round. */
import assert from 'node:assert/strict';
import { eventually } from '../../../support/eventually.js';
import type { Engine } from '../engines.js';
import type { Facts } from '../scenario.js';
import type { Sequence, Step } from './generate.js';
import { Server, type Outcome } from './server.js';

const SETTLE_MS = 30_000;

/**
 * skein may leave running what Docker replaces, and skips a Job that has run and not changed.
 * `earlier` has the names of the facts of earlier rounds.
 */
function isSpared({ project, commands, output }: Step & Outcome, line: string, earlier: ReadonlySet<string>): boolean {
  if (!line.startsWith(`${project}/`) || commands.some((one) => one.includes('--force-recreate'))) return false;
  const isUp = commands.every((one) => one.startsWith('up'));
  const job = /^(\S+ ran): once -> none$/.exec(line)?.[1];
  if (job) return earlier.has(job) && (!isUp || output.includes('is not run again'));
  return isUp && line.endsWith(' started: now -> earlier');
}

/** A known issue: a pod lists the volumes and the machine of its whole group, and is replaced when those change. */
function isRegrouped({ project, output }: Step & Outcome, line: string): boolean {
  const updates = output.matchAll(/^update \w+\/(\w+)\n(?: {4}[~+-] (?:volumes|affinity)\b.*\n)+(?! )/gm);
  return [...updates].some(([, service]) => line === `${project}/${service} started: earlier -> now`);
}

/** The services of which `restart` has said that they get their edited files only at the next `up`. */
const postponedIn = ({ project, output }: Step & Outcome) =>
  Array.from(output.matchAll(/(\w+) is restarted as it was deployed; .* files$/gm), ([, one]) => `${project}/${one}`);

/** Docker Compose does nothing where there is no container to stop or restart, and skein says that there is none. */
const mayFail = ({ mayRefuse, output }: Step & Outcome) => mayRefuse ?? /is not (up in|deployed;)/.test(output);

const differences = (docker: Facts, skein: Facts) =>
  Object.keys({ ...docker, ...skein })
    .filter((key) => docker[key] !== skein[key])
    .map((key) => `${key}: ${docker[key] ?? 'none'} -> ${skein[key] ?? 'none'}`);

/** A container keeps the shared network through its owner's `down`, without which Docker cannot start the others. */
async function holdNetwork({ lab, host }: Engine, { projects, network }: Sequence): Promise<() => Promise<void>> {
  const labels = [`project=${projects[0]}`, 'network=shared'].map((label) => `--label=com.docker.compose.${label}`);
  await lab.docker(host, 'network', 'create', ...labels, network);
  await lab.docker(host, 'run', '-d', '--name', network, '--network', network, 'busybox:skein', 'sleep', '9999');
  return async () => {
    await lab.docker(host, 'rm', '-f', network);
    await lab.docker(host, 'network', 'prune', '-f');
  };
}

/** Rejects at the first difference, with the steps so far. Resolves with the names of all facts that were compared. */
export async function compareSequence(
  dockerEngine: Engine,
  skeinEngine: Engine,
  sequence: Sequence,
): Promise<string[]> {
  const [docker, skein] = [new Server(dockerEngine, sequence), new Server(skeinEngine, sequence)];
  const history: string[] = [];
  const compared = new Set<string>();
  const postponed = new Set<string>();
  const release = await holdNetwork(dockerEngine, sequence);
  try {
    for (const [index, round] of sequence.rounds.entries()) {
      history.push(
        ...round.map(({ directory, edit, commands }) => `${index}. ${directory}: ${edit}; ${commands.join('; ')}`),
      );
      const [theirs, ours] = await Promise.all([docker.play(round, index), skein.play(round, index)]);
      const describe = () => [...history, ...[...theirs, ...ours].map(({ output }) => output)].join('\n');
      const steps = round.map((step, at) => ({ ...step, ...ours[at]! }));
      const failed = steps.find((step, at) => step.hasFailed && !mayFail(step) && !theirs[at]!.hasFailed);
      assert.ok(!failed, `only skein fails in ${failed?.directory}\n${describe()}`);
      for (const who of steps.flatMap(postponedIn)) postponed.add(who);
      const isAnnounced = (line: string) =>
        postponed.has(/^(\S+) (conf: |started: earlier -> now)/.exec(line)?.[1] ?? '') ||
        steps.some((step) => isSpared(step, line, compared) || isRegrouped(step, line));
      const agree = async () => {
        const [expected, facts] = await Promise.all([docker.observe(), skein.observe()]);
        const lines = differences(expected, facts).filter((line) => !isAnnounced(line));
        assert.ok(lines.length === 0, ['Docker Compose -> skein', ...lines].join('\n'));
        for (const who of postponed)
          if (facts[`${who} conf`] && facts[`${who} conf`] === expected[`${who} conf`]) postponed.delete(who);
        return facts;
      };
      const { value } = await eventually('both agree', SETTLE_MS, agree, { pollMs: 500, mostPollMs: 5_000, describe });
      for (const key of Object.keys(value)) compared.add(key);
    }
  } finally {
    await Promise.all([docker.clear(), skein.clear()]);
    await release();
  }
  return [...compared];
}
