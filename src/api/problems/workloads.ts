/** The problems of the cluster's workloads, Services and claims, with the nodes that they depend on. Pure. */
import { QUARANTINE_LABEL } from '../skein/quarantine-label.js';
import { POOLS_NAME, POOLS_NAMESPACE } from '../skein/address-holders.js';
import { BUILD_LABEL } from '../skein/builds.js';
import { controllerOf, type KubeObject, type Stored } from '../object.js';
import {
  CONFIGMAPS,
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  PERSISTENTVOLUMECLAIMS,
  SERVICES,
  STATEFULSETS,
} from '../resource.js';
import type { Event, Pod } from '../types/core-v1.js';
import { warningsIn } from './events.js';
import { objectProblems, type Seen } from './objects.js';
import { nodesOfPod, placementsOf } from './placements.js';
import { MINUTE_MS, named, problem, timeOf, type Problem, type World } from './problem.js';
import { scheduledJobProblems } from './scheduled-jobs.js';
import { isScheduledJob } from '../skein/scheduled-jobs.js';
import { templateOf } from '../pod-template.js';

/** A pod may wait this long for a node, a volume or its readiness before that counts toward an alert. */
const START_MS = 5 * MINUTE_MS;

const unchecked = (namespace: string) =>
  problem({
    rule: 'RuleFailed',
    about: named('Namespace', namespace),
    group: `workloads/${namespace}`,
    severity: 'critical',
    summary: 'cannot be checked',
    cause: 'The check of its objects failed, or took too long.',
    remedy: "This is a bug in skein: please report it with the agent's log. Until then, its problems are not shown.",
  });

/** The Services of a stopped project, of the stopped parts of a copy, and of scheduled jobs lead nowhere on purpose. */
const stoppedIn = ({ list }: World): KubeObject[] =>
  [
    ...[...list(DEPLOYMENTS), ...list(STATEFULSETS)].filter(({ spec }) => spec?.replicas === 0),
    ...list(DAEMONSETS).filter(({ status }) => status?.desiredNumberScheduled === 0),
    ...list(JOBS).filter(({ spec }) => spec?.suspend),
    ...list(CRONJOBS).filter(isScheduledJob),
  ].map((one) => ({
    metadata: { namespace: one.metadata.namespace, labels: templateOf(one)?.metadata?.labels ?? {} },
  }));

export function workloadProblems(world: World): Problem[] {
  const { list, nowMs, tenants } = world;
  const placements = placementsOf(world);
  const namespaces = new Set<string>();
  function split<T extends KubeObject>(objects: readonly T[]) {
    const groups = Map.groupBy(objects, ({ metadata }) => metadata.namespace ?? '');
    for (const namespace of groups.keys()) namespaces.add(namespace);
    return (namespace: string) => groups.get(namespace) ?? [];
  }
  const homes = new Map(placements.pods.map(({ metadata }) => [metadata.uid, metadata.namespace]));
  const isAboutOwn = ({ metadata: { namespace }, involvedObject: { uid } }: Event) =>
    uid === undefined || (homes.get(uid) ?? namespace) === namespace;
  // Any user can write an Event. That of a real quarantine has the name of its record, which is in `kube-system`.
  const records = new Set(
    list(CONFIGMAPS, 'kube-system').flatMap(({ metadata }) =>
      metadata.labels?.[QUARANTINE_LABEL] === undefined ? [] : metadata.name,
    ),
  );
  const isRecorded = ({ metadata, reason }: Stored<Event>) => reason !== 'Quarantined' || records.has(metadata.name);
  const [pods, warnings] = [split(placements.pods), split(warningsIn(world).filter(isAboutOwn).filter(isRecorded))];
  const [deployments, jobs] = [split(list(DEPLOYMENTS)), split(list(JOBS))];
  const scheduled = split(list(CRONJOBS).filter(isScheduledJob));
  const services = split(list(SERVICES));
  const stopped = split(stoppedIn(world));
  const claims = split(list(PERSISTENTVOLUMECLAIMS));
  const hasAddressPools = list(CONFIGMAPS, POOLS_NAMESPACE).some(({ metadata }) => metadata.name === POOLS_NAME);
  const isNew = ({ metadata }: Pod) => nowMs - (timeOf(metadata.creationTimestamp) ?? 0) < START_MS;

  function check(namespace: string): Problem[] {
    const seen: Seen = {
      // A failed pod stays after its controller has replaced it. A Job that gives up has a problem of its own,
      // and a build tells its caller.
      pods: pods(namespace).filter(
        (pod) =>
          pod.status?.phase !== 'Failed' ||
          !(controllerOf(pod) ?? pod.metadata.labels?.[BUILD_LABEL]) ||
          pod.metadata.deletionTimestamp,
      ),
      deployments: deployments(namespace),
      jobs: jobs(namespace).filter((job) => !isScheduledJob(job) || controllerOf(job)?.kind !== CRONJOBS.kind),
      services: services(namespace),
      stopped: stopped(namespace),
      claims: claims(namespace),
      warnings: warnings(namespace),
      hasAddressPools,
    };
    const found = objectProblems(seen, nowMs, (affected, isWait) => ({
      isEarly: isWait && affected.every(isNew),
      dependsOn: affected.map((pod) => nodesOfPod(pod, isWait, placements)),
    }));
    return [...found, ...scheduledJobProblems(scheduled(namespace), jobs(namespace), nowMs)];
  }
  return [...namespaces]
    .flatMap((name) => (tenants ? (tenants.run(name, () => check(name)) ?? [unchecked(name)]) : check(name)))
    .sort((a, b) => (b.sinceMs ?? 0) - (a.sinceMs ?? 0));
}
