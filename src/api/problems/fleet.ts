/** What is wrong with the nodes as a whole: different releases, and a runtime that cannot isolate pods. Pure. */
import { releaseOf } from '../features/version.js';
import { NETWORKPOLICIES, NODES } from '../resource.js';
import { CLUSTER, MINUTE_MS, problem, type Problem, type World } from './problem.js';
import { someOf } from './text.js';

/** The time that an upgrade of all machines may take. */
const UPGRADE_MS = 60 * MINUTE_MS;

const namesOf = (machines: readonly { readonly metadata: { readonly name: string } }[]) =>
  someOf(
    machines.map(({ metadata }) => metadata.name),
    5,
  );

export function releaseProblems({ list, witnesses = [] }: World): Problem[] {
  const machines = [
    ...list(NODES).map(({ metadata, status }) => ({ metadata, release: releaseOf(status?.nodeInfo?.kubeletVersion) })),
    ...witnesses.map(({ name, release }) => ({ metadata: { name: `the witness ${name}` }, release })),
  ];
  const releases = [...Map.groupBy(machines, ({ release }) => release)].flatMap(([release, same]) =>
    release === undefined ? [] : `${release} on ${namesOf(same)}`,
  );
  if (releases.length < 2) return [];
  return [
    problem({
      rule: 'UpgradeIncomplete',
      about: CLUSTER,
      severity: 'warning',
      summary: 'is only partly upgraded',
      cause: `It runs ${releases.toSorted().join('; ')}.`,
      remedy: 'Run `skein upgrade` again, or install the new release on the other machines.',
      afterMs: UPGRADE_MS,
    }),
  ];
}

export function isolationProblems({ list }: World): Problem[] {
  const nodes = list(NODES).filter(({ status }) => status?.nodeInfo?.containerRuntimeVersion?.startsWith('process:'));
  if (nodes.length === 0 || list(NETWORKPOLICIES).length === 0) return [];
  return [
    problem({
      rule: 'PodsNotIsolated',
      about: CLUSTER,
      severity: 'warning',
      summary: 'does not enforce NetworkPolicies everywhere',
      cause: `The process runtime gives pods no network of their own on ${namesOf(nodes)}.`,
      remedy: 'Use Docker or containerd there.',
    }),
  ];
}
