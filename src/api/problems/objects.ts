/**
 * The problems of workloads, Services and claims: those of pods by workload, and those that no pod reports. Pure, and
 * linear in the size of the objects.
 */
import { SERVICE_LABEL } from '../skein/compose-labels.js';
import { hasStopped } from '../skein/docker-annotations.js';
import { ADDRESS, POOL } from '../skein/load-balancer-annotations.js';
import { OUT_OF_SCOPE, SCOPE_REMEDY } from '../skein/port-scope.js';
import { keyOf, type KubeObject, type Stored } from '../object.js';
import {
  DAMAGED,
  NEARLY_FULL,
  NESTED_SUBVOLUMES,
  POD_CANNOT_FOLLOW,
  POINTS_MISSING,
  READ_ONLY,
} from '../storage/claims.js';
import { IN_SYNC_CONDITION, JOURNAL_ANNOTATION, REPLAY_DIFFERS } from '../storage/journal.js';
import { POINTS } from '../storage/points.js';
import type { Deployment } from '../types/apps-v1.js';
import type { Job } from '../types/batch-v1.js';
import type { Event, PersistentVolumeClaim, PersistentVolumeClaimCondition, Pod, Service } from '../types/core-v1.js';
import { byUid } from './event-order.js';
import { workloadOf } from './owner.js';
import { diagnosePod } from './pods.js';
import {
  inTermsOf,
  nameOf,
  problem,
  subjectOf,
  timeOf,
  worstFirst,
  type Diagnosis,
  type Problem,
  type Subject,
  type Worded,
} from './problem.js';
import { podSelection } from './selection.js';
import { someLabels, someOf } from './text.js';

export interface Seen {
  readonly pods: readonly Stored<Pod>[];
  readonly deployments: readonly Stored<Deployment>[];
  readonly jobs: readonly Stored<Job>[];
  readonly services: readonly Stored<Service>[];
  /** The namespaces and pod labels of workloads that are meant to have no pods now. */
  readonly stopped?: readonly KubeObject[];
  /** Absent if they were not read. */
  readonly claims?: readonly Stored<PersistentVolumeClaim>[];
  /** Events of the type Warning. */
  readonly warnings: readonly Event[];
  readonly hasAddressPools?: boolean;
}

const MAX_NAMED_PODS = 20;

/** Leaves out Events that are about nothing, or that have the uid of another object than the one that they name. */
function credible({ warnings, pods, services, claims = [] }: Seen): Event[] {
  const known = new Map<string | undefined, Subject>();
  for (const [kind, objects] of Object.entries({ Pod: pods, Service: services, PersistentVolumeClaim: claims }))
    for (const object of objects) known.set(object.metadata.uid, subjectOf(kind, object));
  return warnings.filter(({ metadata, involvedObject: about }: Partial<Event>) => {
    const real = about?.uid === undefined ? undefined : known.get(about.uid);
    if (!about || !real) return !!about;
    const { kind = real.kind, name = real.name } = about;
    return kind === real.kind && name === real.name && metadata?.namespace === real.namespace;
  });
}

/** Returns more fields for a problem that these pods share. */
type OfPods = (pods: readonly Pod[], isWait: boolean) => Partial<Diagnosis>;

export function objectProblems(seen: Seen, nowMs: number, ofPods: OfPods = () => ({})): Problem[] {
  const warnings = credible(seen);
  const events = byUid(warnings);
  const eventsOf = ({ metadata }: Stored) => events.get(metadata.uid) ?? [];
  const quarantines = warnings.filter(({ reason }) => reason === 'Quarantined');
  // A quarantine explains whatever else is wrong with its object.
  const skipped = new Set(quarantines.map(({ involvedObject }) => involvedObject.uid));
  const pods = seen.pods.filter(({ metadata }) => !skipped.has(metadata.uid));
  const claims = seen.claims && new Map(seen.claims.map((claim) => [keyOf(claim), claim]));
  const first = [
    ...quarantines.map(quarantineProblem),
    ...byWorkload(pods, (pod) => diagnosePod(pod, eventsOf(pod), nowMs, claims), ofPods),
  ];
  const known = new Set(first.map(({ key }) => key));
  // A Deployment whose container has done its work never becomes available.
  const finished = new Set(pods.filter(hasDoneItsWork).map((pod) => nameOf(workloadOf(pod))));
  const deployments = seen.deployments.filter((one) => !finished.has(nameOf(subjectOf('Deployment', one))));
  const selects = podSelection([...seen.pods, ...(seen.stopped ?? [])]);
  const others = [
    ...each('Deployment', deployments, diagnoseDeployment),
    ...each('Job', seen.jobs, diagnoseJob),
    ...each(
      'Service',
      seen.services,
      (one) => withoutAddress(one, eventsOf(one), seen, nowMs) ?? withoutPods(one, selects, nowMs),
    ),
    ...each('PersistentVolumeClaim', seen.claims ?? [], (one) => diagnoseClaim(one, eventsOf(one))),
  ].filter(({ key }) => !known.has(key));
  return worstFirst([...first, ...others].sort((a, b) => (b.sinceMs ?? 0) - (a.sinceMs ?? 0)));
}

const hasDoneItsWork = (pod: Pod) =>
  pod.status?.containerStatuses?.some((one) => hasStopped(pod, one) && one.state?.terminated?.exitCode === 0) === true;

const ruleFor = (kind: string) =>
  kind === 'PersistentVolumeClaim' ? 'ClaimProblem' : kind === 'Service' ? 'ServiceProblem' : 'WorkloadProblem';

const each = <T extends Stored>(kind: string, all: readonly T[], diagnose: (one: T) => Worded | undefined) =>
  all.flatMap((one) => {
    const found = inTermsOf(one, diagnose(one));
    return found ? problem({ ...found, rule: ruleFor(kind), about: subjectOf(kind, one) }) : [];
  });

/** The pods of one workload that have the same problem share it. */
function byWorkload(
  all: readonly Stored<Pod>[],
  diagnose: (pod: Stored<Pod>) => Diagnosis | undefined,
  ofPods: OfPods,
): Problem[] {
  const found = new Map<string, { diagnosis: Diagnosis; about: Subject; pods: Stored<Pod>[] }>();
  for (const pod of all) {
    const diagnosis = diagnose(pod);
    if (!diagnosis) continue;
    const about = workloadOf(pod);
    const key = [about.kind.slice(0, 63), about.namespace, about.name.slice(0, 253), diagnosis.summary].join('/');
    const same = found.get(key);
    if (same) same.pods.push(pod);
    else found.set(key, { diagnosis, about, pods: [pod] });
  }
  return Array.from(found.values(), ({ diagnosis, about, pods }) =>
    problem({
      ...diagnosis,
      ...ofPods(pods, diagnosis.isWait === true),
      rule: ruleFor(about.kind),
      group: `workloads/${about.namespace}`,
      about,
      pods: pods.slice(0, MAX_NAMED_PODS).map(({ metadata }) => metadata.name),
      podCount: pods.length,
    }),
  );
}

/** The agents keep this Event for as long as the quarantine lasts. */
function quarantineProblem({ involvedObject, message, firstTimestamp }: Event): Problem {
  const { kind = '', namespace = '', name = '' } = involvedObject;
  return problem({
    rule: ruleFor(kind),
    about: { kind, namespace, name },
    ...(namespace ? {} : { group: 'events' }),
    summary: 'is quarantined',
    cause: 'Work on it used CPU or memory without bound and had to be stopped. All peers now skip it.',
    remedy: 'Change or delete it. This is a bug in skein: please report it with the object.',
    message,
    sinceMs: timeOf(firstTimestamp),
    severity: 'critical',
  });
}

function diagnoseDeployment({ spec, status }: Deployment): Worded | undefined {
  const conditions = status?.conditions ?? [];
  const failure = conditions.find(({ type, status: is }) => type === 'ReplicaFailure' && is === 'True');
  if (failure)
    return {
      summary: 'cannot create its pods',
      cause: 'The API refuses them.',
      remedy: 'Change the pods, or the ResourceQuota or policy that the message names.',
      inProject: {
        summary: 'cannot be started',
        cause: 'The cluster refuses it.',
        remedy: 'Change the service, or ask an administrator about the rule that the message names.',
      },
      message: failure.message,
      sinceMs: timeOf(failure.lastTransitionTime),
      severity: 'critical',
    };
  const progress = conditions.find(({ type }) => type === 'Progressing');
  if (progress?.reason !== 'ProgressDeadlineExceeded') return undefined;
  return {
    summary: 'is stuck in its rollout',
    cause: `The new version did not become available in time; ${status?.updatedReplicas ?? 0} of ${spec?.replicas ?? 1} replicas have it.`,
    remedy: 'Roll it back, or fix the new version.',
    inProject: { remedy: 'Run `skein rollback`, or fix the new version.' },
    message: progress.message,
    sinceMs: timeOf(progress.lastTransitionTime),
    severity: 'critical',
  };
}

function diagnoseJob({ status }: Job): Worded | undefined {
  const failure = status?.conditions?.find(({ type, status: is }) => type === 'Failed' && is === 'True');
  if (!failure) return undefined;
  return {
    summary: 'has failed',
    cause: failure.reason === 'DeadlineExceeded' ? 'It exceeded its active deadline.' : 'It reached its backoff limit.',
    remedy: 'Check the logs of its pods, fix it, and create it again.',
    inProject: { cause: 'It ended with an error.', remedy: 'Check its log, fix it, and run `skein up` again.' },
    message: failure.message,
    sinceMs: timeOf(failure.lastTransitionTime),
    severity: 'critical',
  };
}

/** What a Service may wait for. */
const SERVICE_PATIENCE_MS = 30_000;

function withoutAddress(
  { metadata, spec, status }: Service,
  events: readonly Event[],
  { hasAddressPools }: Seen,
  nowMs: number,
): Worded | undefined {
  if (spec?.type !== 'LoadBalancer' || status?.loadBalancer?.ingress?.length) return undefined;
  const sinceMs = timeOf(metadata.creationTimestamp) ?? nowMs;
  const refusal = events.find(({ reason }) => reason === 'AddressNotAssigned');
  const remote = refusal ? undefined : events.find(({ reason }) => reason === OUT_OF_SCOPE);
  if (remote) {
    const cause = 'No node of the network on which its ports open can serve it.';
    return {
      summary: 'has no address',
      dependsOn: [],
      severity: 'warning',
      cause,
      remedy: SCOPE_REMEDY,
      message: remote.message?.replace(SCOPE_REMEDY, '').trim(),
    };
  }
  if (!refusal && nowMs - sinceMs < SERVICE_PATIENCE_MS) return undefined;
  const needsPool =
    hasAddressPools || spec.loadBalancerIP || [...ADDRESS, ...POOL].some((name) => metadata.annotations?.[name]);
  const ports = someOf(
    (spec.ports ?? []).map(({ port }) => `${port}`),
    5,
  );
  const [cause, remedy] = needsPool
    ? ['No address pool has a free address that suits it', 'Add addresses to a pool, or ask for another address.']
    : [`It cannot have its ports (${ports}) on the nodes`, 'Publish another port, or remove what uses this one.'];
  return {
    summary: 'has no address yet',
    // The Event expires, and other load balancers write none.
    cause: refusal ? `${cause}.` : `${cause}, or no load balancer serves it.`,
    remedy,
    message: refusal?.message,
    sinceMs,
    severity: 'warning',
    dependsOn: [],
  };
}

function withoutPods(
  { metadata, spec }: Stored<Service>,
  selects: ReturnType<typeof podSelection>,
  nowMs: number,
): Worded | undefined {
  const sinceMs = timeOf(metadata.creationTimestamp) ?? nowMs;
  if (nowMs - sinceMs < SERVICE_PATIENCE_MS) return undefined;
  const selector = Object.entries(spec?.selector ?? {});
  if (selector.length === 0 || spec?.type === 'ExternalName') return undefined;
  // A service of a project has further Services for its published ports.
  if ((metadata.labels?.[SERVICE_LABEL] ?? metadata.name) !== metadata.name) return undefined;
  // Pods that are not ready report the reason themselves.
  if (selects(metadata.namespace, selector)) return undefined;
  return {
    summary: 'leads nowhere',
    cause: `No pod has the labels that it selects: ${someLabels(spec?.selector)}.`,
    remedy: 'Correct the selector, or start pods with these labels.',
    inProject: {
      summary: 'has not been started',
      cause: 'It has no container. `skein up` starts a service only when those in its `depends_on` are up or healthy.',
      remedy: 'Fix the problems of the services that it depends on, and run `skein up` again.',
    },
    dependsOn: [],
    sinceMs,
    severity: 'warning',
  };
}

function diagnoseClaim(
  { metadata, spec, status }: PersistentVolumeClaim,
  events: readonly Event[],
): Worded | undefined {
  const [last] = events;
  if (status?.phase === 'Bound') return diagnoseBoundClaim(status);
  if (status?.phase === 'Pending' && !last) return undefined;
  return {
    summary: status?.phase === 'Lost' ? 'has lost its volume' : 'gets no volume',
    cause: last ? 'No volume could be provisioned for it.' : 'The volume that it was bound to is gone.',
    remedy: `Look at its class (${spec?.storageClassName ?? 'the default one'}).`,
    inProject: { remedy: 'Check the `x-skein` settings of the volume, and the free space of the machines.' },
    message: last?.message,
    sinceMs: timeOf(metadata.creationTimestamp),
    severity: 'critical',
  };
}

/** The worse condition comes first. */
const CLAIM_CONDITIONS = [
  [READ_ONLY, 'is read-only', 'Check the disk of its node, and free space there.'],
  [DAMAGED, 'has damaged data', 'Check the disk of its node. Unless a copy takes over, restore those files.'],
  [NEARLY_FULL, 'is nearly full', 'Delete data, raise the size of the claim, or add disk space to its node.'],
  [NESTED_SUBVOLUMES, 'has files that no backup gets', 'Move them to ordinary directories.'],
] as const;

function diagnoseJournal({ reason, message = '', lastTransitionTime }: PersistentVolumeClaimCondition): Worded {
  const facts = { summary: 'would wait for its machine', cause: message, sinceMs: timeOf(lastTransitionTime) };
  const remedy =
    reason === REPLAY_DIFFERS
      ? "Report this fault with the agent's log, and check the disks of both nodes. The volume itself is intact."
      : 'Remove that cause.';
  return {
    ...facts,
    remedy: `${remedy} To do without a journal, set the claim's annotation ${JOURNAL_ANNOTATION} to off.`,
    inProject: { remedy: `${remedy} To do without a journal, set \`x-skein: {journal: false}\` on the volume.` },
    severity: reason === REPLAY_DIFFERS ? 'critical' : 'warning',
  };
}

function diagnoseBoundClaim({ conditions = [] }: NonNullable<PersistentVolumeClaim['status']>): Worded | undefined {
  for (const [wanted, summary, remedy] of CLAIM_CONDITIONS) {
    const found = conditions.find(({ type, status }) => type === wanted && status === 'True');
    if (found)
      return {
        summary,
        cause: found.message ?? wanted,
        remedy,
        sinceMs: timeOf(found.lastTransitionTime),
        severity: 'critical',
      };
  }
  const stuck = conditions.find(({ reason }) => reason === POD_CANNOT_FOLLOW);
  const pointless = conditions.find(({ type, status }) => type === POINTS_MISSING && status === 'True');
  const alone = conditions.find(({ type, status }) => type === IN_SYNC_CONDITION && status === 'False');
  if (alone && !stuck) return diagnoseJournal(alone);
  if (pointless && !stuck)
    return {
      summary: 'gets no points to rewind to',
      cause: pointless.message ?? POINTS_MISSING,
      remedy: `Remove that cause. To do without points, set the claim's annotation ${POINTS} to false.`,
      inProject: { remedy: 'Remove that cause. To do without points, set `x-skein: {points: false}` on the volume.' },
      sinceMs: timeOf(pointless.lastTransitionTime),
      severity: 'warning',
    };
  return (
    stuck && {
      summary: 'cannot fail over',
      cause: stuck.message ?? POD_CANNOT_FOLLOW,
      remedy:
        "Let a second node match the pod's node selector, affinity, tolerations and requests, and replicate all its claims.",
      inProject: {
        cause: (stuck.message ?? POD_CANNOT_FOLLOW).replace('its selectors or tolerations', 'its placement'),
        remedy:
          "Let a second machine match the service's `deploy.placement` and reservations, and replicate all its volumes.",
      },
      sinceMs: timeOf(stuck.lastTransitionTime),
      severity: 'warning',
    }
  );
}
