/**
 * All problems in the given objects, the worst first: those of pods by workload, and those that no pod reports. The
 * dashboard shows them and alerts send them. Pure, and linear in the number of objects.
 */
import { NEARLY_FULL, READ_ONLY } from '../storage/claims.js';
import type { Deployment } from '../types/apps-v1.js';
import type { Job } from '../types/batch-v1.js';
import type { Event, Node, PersistentVolumeClaim, Pod, Service } from '../types/core-v1.js';
import { nodeTroubles } from './node-troubles.js';
import { workloadOf } from './owner.js';
import { podTrouble } from './pod-trouble.js';
import { podSelection } from './selection.js';
import { timeOf, type Finding, type Subject, type Trouble } from './trouble.js';

export interface Seen {
  readonly pods: readonly Pod[];
  readonly nodes: readonly Node[];
  readonly deployments: readonly Deployment[];
  readonly jobs: readonly Job[];
  readonly services: readonly Service[];
  readonly claims: readonly PersistentVolumeClaim[];
  /** Events of the type Warning. */
  readonly warnings: readonly Event[];
}

export const lastSeenMs = ({ lastTimestamp, eventTime, metadata }: Event) =>
  timeOf(lastTimestamp ?? eventTime ?? metadata.creationTimestamp) ?? 0;

/** Events by the uid of what they are about, the newest first. */
export function byUid(events: readonly Event[]): ReadonlyMap<string, readonly Event[]> {
  const found = new Map<string, Event[]>();
  for (const event of events.toSorted((a, b) => lastSeenMs(b) - lastSeenMs(a))) {
    const uid = event.involvedObject.uid ?? '';
    const list = found.get(uid);
    if (list) list.push(event);
    else found.set(uid, [event]);
  }
  return found;
}

const subject = (kind: string, { metadata }: { readonly metadata: Pod['metadata'] }): Subject => ({
  kind,
  namespace: metadata.namespace ?? '',
  name: metadata.name ?? '',
});

/** Leaves out Events that are about nothing, or that claim to be about a pod or claim of another namespace. */
function credible({ warnings, pods, claims }: Seen): Event[] {
  const namespaces = new Map([...pods, ...claims].map(({ metadata }) => [metadata.uid, metadata.namespace]));
  return warnings.filter(({ metadata, involvedObject }: Partial<Event>) => {
    const namespace = involvedObject?.uid === undefined ? undefined : namespaces.get(involvedObject.uid);
    return !!involvedObject && (namespace === undefined || namespace === metadata?.namespace);
  });
}

export function troubles(seen: Seen, nowMs: number): Trouble[] {
  const warnings = credible(seen);
  const events = byUid(warnings);
  const quarantines = warnings.filter(({ reason }) => reason === 'Quarantined');
  // A quarantine explains whatever else is wrong with its object.
  const skipped = new Set(quarantines.map(({ involvedObject }) => involvedObject.uid));
  const pods = seen.pods.filter(({ metadata }) => !skipped.has(metadata.uid));
  const ofPods = [...quarantines.map(quarantineTrouble), ...podTroubles(pods, events, nowMs)];
  const known = new Set(ofPods.map(({ about }) => `${about.kind}/${about.namespace}/${about.name}`));
  const selects = podSelection(seen.pods);
  const others = [
    ...seen.nodes.flatMap((node) => about(subject('Node', node), nodeTroubles(node)[0])),
    ...seen.deployments.flatMap((one) => about(subject('Deployment', one), deploymentTrouble(one))),
    ...seen.jobs.flatMap((one) => about(subject('Job', one), jobTrouble(one))),
    ...seen.services.flatMap((one) => about(subject('Service', one), serviceTrouble(one, selects, nowMs))),
    ...seen.claims.flatMap((one) =>
      about(subject('PersistentVolumeClaim', one), claimTrouble(one, events.get(one.metadata.uid ?? '') ?? [])),
    ),
  ].filter(({ about: { kind, namespace, name } }) => !known.has(`${kind}/${namespace}/${name}`));
  const weight = ({ tone, about: { kind } }: Trouble) => (tone === 'bad' ? 2 : 0) + (kind === 'Node' ? 1 : 0);
  return [...ofPods, ...others].sort((a, b) => weight(b) - weight(a) || (b.sinceMs ?? 0) - (a.sinceMs ?? 0));
}

const about = (subjectOf: Subject, finding: Finding | undefined): Trouble[] =>
  finding ? [{ ...finding, about: subjectOf, pods: [] }] : [];

/** Pods of one workload that have the same trouble are one. */
function podTroubles(pods: readonly Pod[], events: ReadonlyMap<string, readonly Event[]>, nowMs: number): Trouble[] {
  const found = new Map<string, Trouble & { readonly pods: string[] }>();
  for (const pod of pods) {
    const finding = podTrouble(pod, events.get(pod.metadata.uid ?? '') ?? [], nowMs);
    if (!finding) continue;
    const owner = workloadOf(pod);
    const key = [owner.kind, owner.namespace, owner.name, finding.what].join('/');
    const same = found.get(key);
    if (same) same.pods.push(pod.metadata.name ?? '');
    else found.set(key, { ...finding, about: owner, pods: [pod.metadata.name ?? ''] });
  }
  return [...found.values()];
}

/** The agents keep this Event for as long as the quarantine lasts. */
function quarantineTrouble({ involvedObject, message, firstTimestamp }: Event): Trouble {
  const { kind = '', namespace = '', name = '' } = involvedObject;
  return {
    about: { kind, namespace, name },
    pods: [],
    what: 'is quarantined',
    why: 'Work on it used CPU or memory without bound and had to be stopped. All peers now skip it.',
    wayOut: 'Change or delete it. This is a bug in skein: please report it with the object.',
    said: message,
    sinceMs: timeOf(firstTimestamp),
    tone: 'bad',
  };
}

function deploymentTrouble({ spec, status }: Deployment): Finding | undefined {
  const conditions = status?.conditions ?? [];
  const failure = conditions.find(({ type, status: is }) => type === 'ReplicaFailure' && is === 'True');
  if (failure)
    return {
      what: 'cannot create its pods',
      why: /quota/.test(failure.message ?? '')
        ? 'The ResourceQuota of its namespace is exceeded.'
        : 'The API refuses them.',
      wayOut: /quota/.test(failure.message ?? '')
        ? 'Raise the ResourceQuota, or lower the replicas.'
        : 'Change what the message names.',
      said: failure.message,
      sinceMs: timeOf(failure.lastTransitionTime),
      tone: 'bad',
    };
  const progress = conditions.find(({ type }) => type === 'Progressing');
  if (progress?.reason !== 'ProgressDeadlineExceeded') return undefined;
  return {
    what: 'is stuck in its rollout',
    why: `Only ${status?.updatedReplicas ?? 0} of ${spec?.replicas ?? 1} replicas have the new version, and no more came in time.`,
    wayOut: 'Roll it back, or fix the new version.',
    said: progress.message,
    sinceMs: timeOf(progress.lastTransitionTime),
    tone: 'bad',
  };
}

function jobTrouble({ status }: Job): Finding | undefined {
  const failure = status?.conditions?.find(({ type, status: is }) => type === 'Failed' && is === 'True');
  if (!failure) return undefined;
  return {
    what: 'has failed',
    why: failure.reason === 'DeadlineExceeded' ? 'It exceeded its active deadline.' : 'It reached its backoff limit.',
    wayOut: 'Check the logs of its pods, fix it, and create it again.',
    said: failure.message,
    sinceMs: timeOf(failure.lastTransitionTime),
    tone: 'bad',
  };
}

/** What a Service may wait for. */
const SERVICE_PATIENCE_MS = 30_000;

function serviceTrouble(
  { metadata, spec, status }: Service,
  selects: ReturnType<typeof podSelection>,
  nowMs: number,
): Finding | undefined {
  const sinceMs = timeOf(metadata.creationTimestamp) ?? nowMs;
  if (nowMs - sinceMs < SERVICE_PATIENCE_MS) return undefined;
  if (spec?.type === 'LoadBalancer' && !status?.loadBalancer?.ingress?.length)
    return {
      what: 'has no address yet',
      why: 'No address is free for it.',
      wayOut: 'Give the cluster a pool of addresses.',
      sinceMs,
      tone: 'busy',
    };
  const selector = Object.entries(spec?.selector ?? {});
  if (selector.length === 0 || spec?.type === 'ExternalName') return undefined;
  // Pods that are not ready report the reason themselves.
  if (selects(metadata.namespace ?? '', selector)) return undefined;
  return {
    what: 'leads nowhere',
    why: `No pod has the labels that it selects: ${selector.map(([key, value]) => `${key}=${value}`).join(', ')}.`,
    wayOut: 'Correct the selector, or start pods with these labels.',
    sinceMs,
    tone: 'busy',
  };
}

function claimTrouble(
  { metadata, spec, status }: PersistentVolumeClaim,
  events: readonly Event[],
): Finding | undefined {
  const [last] = events;
  if (status?.phase === 'Bound') return boundClaimTrouble(status);
  if (status?.phase === 'Pending' && !last) return undefined;
  return {
    what: status?.phase === 'Lost' ? 'has lost its volume' : 'gets no volume',
    why: last ? 'No volume could be provisioned for it.' : 'The volume that it was bound to is gone.',
    wayOut: `Look at its class (${spec?.storageClassName ?? 'the default one'}).`,
    said: last?.message,
    sinceMs: timeOf(metadata.creationTimestamp),
    tone: 'bad',
  };
}

/** The worse condition comes first. */
const CLAIM_CONDITIONS = [
  [READ_ONLY, 'is read-only', 'Check the disk of its node, and free space there.'],
  [NEARLY_FULL, 'is nearly full', 'Delete data, raise the size of the claim, or add disk space to its node.'],
] as const;

function boundClaimTrouble({ conditions = [] }: NonNullable<PersistentVolumeClaim['status']>): Finding | undefined {
  for (const [wanted, what, wayOut] of CLAIM_CONDITIONS) {
    const found = conditions.find(({ type, status }) => type === wanted && status === 'True');
    if (found)
      return { what, why: found.message ?? wanted, wayOut, sinceMs: timeOf(found.lastTransitionTime), tone: 'bad' };
  }
  return undefined;
}
