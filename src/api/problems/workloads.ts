/** The problems of the cluster's workloads, Services and claims, with the nodes that they depend on. Pure. */
import { POOLS_NAME, POOLS_NAMESPACE } from '../skein/address-holders.js';
import { controllerOf } from '../object.js';
import { CONFIGMAPS, DEPLOYMENTS, JOBS, PERSISTENTVOLUMECLAIMS, SERVICES } from '../resource.js';
import type { Pod } from '../types/core-v1.js';
import { warningsIn } from './events.js';
import { objectProblems, type Seen } from './objects.js';
import { nodesOfPod, placementsOf } from './placements.js';
import { MINUTE_MS, timeOf, type Problem, type World } from './problem.js';

/** A pod may wait this long for a node, a volume or its readiness before that counts toward an alert. */
const START_MS = 5 * MINUTE_MS;

export function workloadProblems(world: World): Problem[] {
  const { list, nowMs } = world;
  const placements = placementsOf(world);
  const seen: Seen = {
    // A failed pod stays after its controller has replaced it. A Job that gives up has a problem of its own.
    pods: placements.pods.filter((pod) => pod.status?.phase !== 'Failed' || controllerOf(pod) === undefined),
    deployments: list(DEPLOYMENTS),
    jobs: list(JOBS),
    services: list(SERVICES),
    claims: list(PERSISTENTVOLUMECLAIMS),
    warnings: warningsIn(world),
    hasAddressPools: list(CONFIGMAPS, POOLS_NAMESPACE).some(({ metadata }) => metadata.name === POOLS_NAME),
  };
  const isNew = ({ metadata }: Pod) => nowMs - (timeOf(metadata.creationTimestamp) ?? 0) < START_MS;
  return objectProblems(seen, nowMs, (pods, isWait) => ({
    isEarly: isWait && pods.every(isNew),
    dependsOn: pods.map((pod) => nodesOfPod(pod, isWait, placements)),
  }));
}
