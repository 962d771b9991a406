/**
 * All that this release does for the one before it, which may run beside it (ADR 20). Each release empties this file
 * below its first section, and deletes what the compiler then shows. Pure.
 */
import { SERVED_MINOR } from './features/gates.js';
import { releaseOf, UNNAMED_RELEASE } from './features/version.js';
import type { DeepReadonly } from './object.js';
import { INSTANCE, LEAST_SNAPSHOT, MAX_GROUP, MEMBERS, QUIET, RECORD, UNFENCED } from './storage/lease-notes.js';
import type { Lease } from './types/coordination-v1.js';
import { annotatedList, COPIED_VOLUMES } from './skein/docker-annotations.js';
import { wordsSecretOf } from './skein/hidden-words.js';
import { KUBELET_LABEL } from './skein/node-kinds.js';
import type { Container, Node, PodTemplateSpec } from './types/core-v1.js';

/** The oldest release that may run beside this one, and the highest level that it knows. */
export const PREVIOUS_RELEASE = '0.5.0';
export const PREVIOUS_LEVEL = 1;

/** Negative for a release before the previous one. */
const compareToPrevious = (release: string): number =>
  release === UNNAMED_RELEASE ? -1 : release.localeCompare(PREVIOUS_RELEASE, 'en', { numeric: true });

/** Both are false for what runs no release of skein, such as an upstream kubelet, or has not said yet. */
export const isTooOld = (release: string | undefined): boolean =>
  release !== undefined && compareToPrevious(release) < 0;
export const awaitsUpgrade = (release: string | undefined): boolean =>
  release !== undefined && compareToPrevious(release) <= 0;

/** Why a peer at that level cannot change to that release. */
export function rollbackRefusal(release: string, level: number): string | undefined {
  if (isTooOld(release)) return `there is no way back to a release before ${PREVIOUS_RELEASE}`;
  const isLate = awaitsUpgrade(release) && level > PREVIOUS_LEVEL;
  return isLate ? `the cluster is at level ${level}, which ${release} cannot read` : undefined;
}

/** Why a machine that announces this version may not take part, worded about that machine. */
export const releaseRefusal = (version: unknown): string | undefined =>
  typeof version === 'string' && isTooOld(releaseOf(version))
    ? `it runs a release before ${PREVIOUS_RELEASE}: stop it, and run this cluster's \`skein install\` there`
    : undefined;

// The store, the mesh and joins.

/** Beside a peer without these attributes, a peer of 0.5.0 rounds long integers and lets no worker join. */
export const PEER_CAPABILITIES = { exactIntegers: true, servesWorkers: true } as const;

/** A sequencer of 0.5.0 counts a peer whose state lacks this as confirming its reads, without asking it. */
export const CONFIRMS_READS = { confirms: true } as const;

/** A sequencer of 0.5.0 sends all differences in one message to a peer whose digest lacks this. */
export const NARROWS_DIFFERENCES = { narrows: true } as const;

/** After a rollback, an agent of 0.5.0 leaves the conditions of these faults behind, while it renews the others. */
export const FAULTS_UNKNOWN_TO_PREVIOUS = [
  'FirewallClosesPorts',
  'PublishedPortInUse',
  'EncryptionUnavailable',
  'ImagesNotHeld',
] as const;

/** A client of 0.5.0 refuses all that needs Buildah unless a node's answer to a build begins with this. */
export const FIRST_BUILD_MESSAGE: object = { readsDockerfile: true };

/** The manual of 0.5.0 names this context for scripts, so kubeconfigs have it once more. */
export const SHARED_CONTEXT = 'kubernetes-admin@skein';

/** A peer of 0.5.0 takes a joiner that does not say this for one that serves Kubernetes 1.32 and knows no workers. */
export const JOINER_CLAIMS = { kubernetes: SERVED_MINOR, knowsWorkers: true } as const;

/**
 * The 36 of `v1.36.4+skein`, for the peer registry. A peer of 0.5.0 falls back to Kubernetes 1.32 while a registered
 * peer lacks it.
 */
export function registeredMinorOf(version: unknown): number | undefined {
  const [, minor] = (typeof version === 'string' && /^v1\.(\d{1,3})\./.exec(version)) || [];
  return minor === undefined ? undefined : Number(minor);
}

// Work that the holder of an elected role carries out.

function whileOlderPeerRuns(nodes: readonly Node[], refusal: string, advice: string): string | undefined {
  const old = nodes.find(
    ({ metadata, status }) =>
      metadata.labels?.[KUBELET_LABEL] === undefined && awaitsUpgrade(releaseOf(status?.nodeInfo?.kubeletVersion)),
  );
  return old && `${refusal} while peer ${old.metadata.name} runs ${PREVIOUS_RELEASE}: upgrade it, or ${advice}`;
}

/** A peer of 0.5.0 would neither carry a drain out, nor end it at an uncordon. */
export const drainRefusal = (nodes: readonly Node[]): string | undefined =>
  whileOlderPeerRuns(nodes, 'skein drains no node', 'use `kubectl drain`');

/** Under a peer of 0.5.0 an operation would wait, with its services stopped, and go on whenever the role moves. */
export const operationRefusal = (nodes: readonly Node[]): string | undefined =>
  whileOlderPeerRuns(nodes, 'no project is changed', `use the client of ${PREVIOUS_RELEASE}`);

// Compose and Git

/** On every workload. Without it, `up` of 0.5.0 takes the project's empty directories out of the workload's mounts. */
export const WORKLOAD_MARKS = { 'compose.skein.dev/empty-directories': 'true' };

/** In a Git source's status. Without it, 0.5.0 refuses `git deploy` and the variables of single projects. */
export const RUNNER_ANNOUNCEMENT = { level: 1 };

export interface TrashAnnouncement {
  /** Tells `up` of 0.5.0 that the node puts a Compose container's `VOLUME`s into its trash when it removes them. */
  readonly keepsVolumes?: true | undefined;
}

/** 0.5.0 gave a service a writable copy of the project's files, which is lost with its pod. */
export function writableCopiesOf({ metadata = {}, spec }: PodTemplateSpec): { service: string; paths: string[] }[] {
  const copied = annotatedList(metadata, COPIED_VOLUMES);
  return (spec?.containers ?? []).flatMap(({ name: service, volumeMounts = [] }) => {
    const paths = volumeMounts.filter((one) => copied.includes(one.name) && !one.readOnly).map((one) => one.mountPath);
    return paths.length > 0 ? [{ service, paths }] : [];
  });
}

export interface WholeDefinition {
  /** The hash of a service's definition as 0.5.0 noted it, which covered its commands and labels. */
  readonly wholeDefinition?: string;
}

/** 0.5.0 left commands in the pod. Its Job stays as it is while the files say the same, or it would run again. */
export const showsCommands = (containers: readonly Container[]): boolean =>
  containers.every((one) => wordsSecretOf(one) === undefined);

// Volumes.

/** 0.5.0 would neither remove a mark from a Lease, nor recover a volume from its log. */
export const JOURNAL_LEVEL = 2;

type Noted = DeepReadonly<Lease> | undefined;

/** `<renewTime> <volumes>`: all other volumes with which this one agrees to share an owner. */
export const LINKS = 'volumes.skein.dev/links';
/** The same volumes. The federation of 0.5.0 reads a volume's group here. */
const GROUP = 'volumes.skein.dev/group';

/** 0.5.0 believes links only beside its `renewTime`. */
export const groupNotes = (others: string, renewTime: string | undefined) => ({
  [GROUP]: others,
  [LINKS]: `${renewTime} ${others}`,
});

/** The volumes in {@link LINKS}, sorted. */
export function linksOf(lease: Noted): string[] {
  const [, volumes = ''] = lease?.metadata.annotations?.[LINKS]?.split(' ', 2) ?? [];
  return [...new Set(volumes.split(',', MAX_GROUP))].filter(Boolean).sort();
}

/** Whether a volume's Lease is as 0.5.0 writes it: members link to each other, and notes carry the `renewTime`. */
export function isPreviousLayout(lease: Noted): boolean {
  const notes = lease?.metadata.annotations ?? {};
  return notes[LINKS] !== undefined || notes[INSTANCE]?.includes(' ') === true;
}

/** A node's level may be behind, so a group that has left that layout never returns to it. */
export const keepsPreviousLayout = (level: number, records: readonly Noted[]): boolean =>
  level < 2 &&
  records.every(
    (one) => isPreviousLayout(one) || ![INSTANCE, MEMBERS].some((note) => one?.metadata.annotations?.[note]),
  );

/** In that layout the marks of a held Lease have its least snapshot. */
export function markedLeastOf(lease: Noted): string | undefined {
  const notes = (isPreviousLayout(lease) && lease?.metadata.annotations) || {};
  return notes[QUIET]?.split(' ')[1] ?? notes[UNFENCED];
}

/** A Lease that is about to be held, in that layout or without what is left of it. */
export function inLayout(lease: Lease, volume: string, isPrevious: boolean): Lease {
  const { [LINKS]: _links, [GROUP]: _group, ...all } = lease.metadata.annotations ?? {};
  if (!isPrevious) return { ...lease, metadata: { ...lease.metadata, annotations: all } };
  const { [MEMBERS]: members, [RECORD]: records, ...notes } = all;
  const [time, least = ''] = [lease.spec?.renewTime, notes[LEAST_SNAPSHOT]];
  const others = [...(records?.split(',') ?? []), ...(members?.split(' ').map((one) => one.split('=')[0]) ?? [])];
  const annotations = {
    ...notes,
    [INSTANCE]: `${notes[INSTANCE]} ${time}`,
    ...(QUIET in notes && { [QUIET]: `${time} ${least}` }),
    ...(UNFENCED in notes && { [UNFENCED]: least }),
    ...(others.length > 0 && groupNotes(others.join(), time)),
  };
  const owners = lease.metadata.ownerReferences?.filter(({ name }) => name === volume);
  return { ...lease, metadata: { ...lease.metadata, annotations, ...(owners && { ownerReferences: owners }) } };
}

/** What a released Lease keeps of that layout. */
export const GROUP_NOTES = [GROUP, LINKS];

// Compose's operations.

/** The ConfigMap that a client of 0.5.0 leaves with a rewind that it has not finished. Some volumes may be rewound. */
export const interruptedRewindOf = (project: string, namespace: string) => ({
  name: `${project}.rewind`,
  advice:
    `a rewind of the project ${project} in the namespace ${namespace} was interrupted: finish it with skein rewind of ` +
    `${PREVIOUS_RELEASE}, or delete the ConfigMap ${project}.rewind and rewind all its volumes again`,
});
