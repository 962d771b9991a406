/** The dashboard's problems of everything but nodes. Pure. */
import { controllerOf } from '../../api/object.js';
import { DEPLOYMENTS, JOBS, PERSISTENTVOLUMECLAIMS, SERVICES } from '../../api/resource.js';
import { timeOf, type Trouble } from '../../api/troubles/trouble.js';
import { troubles } from '../../api/troubles/troubles.js';
import type { Event, Pod } from '../../api/types/core-v1.js';
import { nodesOfPod, type Placements } from './placements.js';
import { MINUTE_MS, problem, type Problem, type World } from './problem.js';

/** A pod may wait this long for a node, a volume or its readiness before that counts as a problem. */
const START_MS = 5 * MINUTE_MS;

const RULES = new Map([
  ['PersistentVolumeClaim', 'ClaimProblem'],
  ['Service', 'ServiceProblem'],
]);

export function workloadProblems({ list, nowMs }: World, placements: Placements, warnings: readonly Event[]) {
  // A failed pod stays after its controller has replaced it. A Job that gives up has a problem of its own.
  const pods = placements.pods.filter((pod) => pod.status?.phase !== 'Failed' || controllerOf(pod) === undefined);
  const found = troubles(
    {
      pods,
      nodes: [],
      deployments: list(DEPLOYMENTS),
      jobs: list(JOBS),
      services: list(SERVICES),
      claims: list(PERSISTENTVOLUMECLAIMS),
      warnings,
    },
    nowMs,
  );
  const names = new Set(found.flatMap((trouble) => trouble.pods));
  const troubled = pods.filter(({ metadata }) => names.has(metadata.name ?? ''));
  const named = new Map(troubled.map((pod) => [`${pod.metadata.namespace}/${pod.metadata.name}`, pod]));
  const isNew = ({ metadata }: Pod) => nowMs - (timeOf(metadata.creationTimestamp) ?? 0) < START_MS;
  return found.map((trouble): Problem => {
    const { about, isWait = false } = trouble;
    const own = trouble.pods.flatMap((name) => named.get(`${about.namespace}/${name}`) ?? []);
    const dependsOn = own.map((pod) => nodesOfPod(pod, isWait, placements));
    return problem(groupOf(trouble), RULES.get(about.kind) ?? 'WorkloadProblem', about, trouble, {
      isWait,
      isEarly: isWait && own.every(isNew),
      // A claim that is full, or a Job that has failed, stays so when the node is back.
      ...(own.length > 0 || about.kind === 'Service' ? { dependsOn } : {}),
    });
  });
}

function groupOf({ about, pods }: Trouble): string {
  if (!about.namespace) return 'events';
  const isClaim = about.kind === 'PersistentVolumeClaim' && pods.length === 0;
  return `${isClaim ? 'volumes' : 'workloads'}/${about.namespace}`;
}
