/**
 * Something that is wrong now, with its cause and remedy (ADR 68). `skein status`, `skein up`, the dashboard and alerts
 * all show this type.
 */
import type { KubeObject, Stored } from '../object.js';
import type { ResourceRef } from '../resource.js';
import { PROJECT_LABEL, SERVICE_LABEL } from '../skein/compose-labels.js';
import { oneLine } from './text.js';

/** Answers with a {@link ProblemList}. `?namespace=` leaves out the other namespaces. */
export const PROBLEMS_PATH = '/skein/v1/problems';

export interface ProblemList {
  /** The worst first. */
  readonly items: readonly Problem[];
  /** How many more there are. */
  readonly omitted: number;
  /** The peer is in a part without a majority, where the machines of other parts look dead. Every user is told. */
  readonly lacksMajority?: true;
}

/** What the rules read: the cluster as one peer sees it. */
export interface World {
  readonly nowMs: number;
  readonly list: <T extends KubeObject>(resource: ResourceRef<T>, namespace?: string) => readonly Stored<T>[];
  /** Runs the check of one namespace, and returns undefined if that fails or is suspended. */
  readonly tenants?: { run(namespace: string, check: () => Problem[]): Problem[] | undefined };
  /** The registered peers that are not in this part of the cluster. */
  readonly missing: readonly { readonly name: string; readonly witness?: boolean }[];
  /** The witnesses that this peer hears. They have no Node that would name their release. */
  readonly witnesses?: readonly { readonly name: string; readonly release: string }[];
  /** The names of removed peers that no registered peer has now. */
  readonly removed?: readonly string[];
  /** Undefined while there is no sequencer. */
  readonly majority: { readonly held: boolean; readonly present: number; readonly registered: number } | undefined;
}

/** A warning may pass by itself, or costs nothing yet. */
export type Severity = 'critical' | 'warning';

export type ConditionRule = readonly [severity: Severity, summary: string, remedy: string];

export interface Subject {
  readonly kind: string;
  readonly namespace: string;
  readonly name: string;
}

export interface Problem extends AlertPolicy {
  /** Alertmanager's `alertname`. */
  readonly rule: string;
  readonly about: Subject;
  readonly severity: Severity;
  /** The end of a sentence that begins with the subject: `cannot pull its image`. */
  readonly summary: string;
  /** That whole sentence. */
  readonly title: string;
  readonly cause: string;
  readonly remedy: string;
  /** The words of the component that reported it. */
  readonly message?: string | undefined;
  readonly sinceMs?: number | undefined;
  /** The first of the workload's pods that have this problem, and the number of all. */
  readonly pods?: readonly string[];
  readonly podCount?: number;
  /** The container whose last log lines may show the cause. */
  readonly log?: { readonly container: string; readonly previous: boolean } | undefined;
}

/** When and with which others a problem is sent to alert receivers. */
interface AlertPolicy {
  /** Stays the same while the problem lasts, even if its text changes. Problems with one key are one alert. */
  readonly key: string;
  /** The problems of one group share a message. */
  readonly group: string;
  /** How long it must last before it is sent. */
  readonly afterMs: number;
  /** If this changes, the problem is news again. */
  readonly edition?: string | undefined;
  /** It is listed but never sent, for example because an administrator asked for it. */
  readonly isSilent?: boolean;
  /** It happened once, so no end is reported. */
  readonly isNotice?: boolean;
  /** Its pods are so new that waiting is normal. */
  readonly isEarly?: boolean;
  /** Its pods show no failure, and only wait. */
  readonly isWait?: boolean;
  /**
   * For each of its pods or volumes, the nodes that this depends on. If each has a node that is away, the problem is an
   * effect of that. Absent if the absence of a node never explains the problem.
   */
  readonly dependsOn?: readonly (readonly string[])[] | undefined;
}

/** The fields of a problem that a check of one object fills in. */
export type Diagnosis = Pick<Problem, 'severity' | 'summary' | 'cause' | 'remedy'> & Partial<Omit<Problem, 'title'>>;

/** A diagnosis with other words for an object of a Compose project, whose file has no selectors or probes. */
export type Worded = Diagnosis & {
  readonly inProject?: Partial<Pick<Problem, 'summary' | 'cause' | 'remedy'>> | undefined;
};

export const isOfProject = ({ metadata }: KubeObject): boolean =>
  (metadata.labels?.[PROJECT_LABEL] ?? metadata.labels?.[SERVICE_LABEL]) !== undefined;

/** The kubelet's report of a failed probe, in the words of Compose. */
export const asHealthCheck = (message: string): string =>
  message.replace(/^(?:Startup|Readiness) probe (failed|errored):/, 'The check $1:');

export function inTermsOf(object: KubeObject, worded: Worded | undefined): Diagnosis | undefined {
  if (!worded) return undefined;
  const { inProject, ...diagnosis } = worded;
  if (!isOfProject(object)) return diagnosis;
  return { ...diagnosis, ...inProject, message: diagnosis.message && asHealthCheck(diagnosis.message) };
}

/** The groups of the cluster itself. All other groups belong to one namespace each. */
const CLUSTER_GROUPS = ['machines', 'nodes', 'backups', 'events', 'cluster'];
export const isClusterGroup = (group: string): boolean => CLUSTER_GROUPS.includes(group);

export const MINUTE_MS = 60_000;
/** The default of {@link Problem.afterMs}. */
export const AFTER_MS: Readonly<Record<Severity, number>> = { critical: MINUTE_MS, warning: 15 * MINUTE_MS };

const MAX_TITLE = 200;
export const MAX_TEXT = 400;

export const CLUSTER: Subject = { kind: 'Cluster', namespace: '', name: '' };

/** A subject that is in no namespace. */
export const named = (kind: string, name = ''): Subject => ({ kind, namespace: '', name });

export const subjectOf = (kind: string, { metadata }: Stored): Subject => ({
  kind,
  namespace: metadata.namespace ?? '',
  name: metadata.name,
});

export const nameOf = ({ kind, namespace, name }: Subject): string =>
  name || namespace ? `${kind} ${namespace && `${namespace}/`}${name}` : kind;

export const keyOf = (rule: string, { kind, namespace, name }: Subject): string =>
  `${rule}/${kind}/${namespace}/${name}`;

export const timeOf = (text: string | undefined): number | undefined => (text ? Date.parse(text) : undefined);

function groupOf({ kind, namespace }: Subject): string {
  if (!namespace) return kind === 'Node' ? 'nodes' : 'cluster';
  return `${kind === 'PersistentVolumeClaim' ? 'volumes' : 'workloads'}/${namespace}`;
}

/** Makes every problem, so that each text is one printable line of bounded length. */
export function problem(fields: Diagnosis & Pick<Problem, 'rule' | 'about'>): Problem {
  const { rule, severity, cause, remedy, message } = fields;
  // The kind and name in an owner reference or an Event can be any text. A kind of several words could pose as
  // a subject in another namespace.
  const about = {
    kind: oneLine(fields.about.kind, 63).replaceAll(/[^\w.…-]/g, '_'),
    namespace: oneLine(fields.about.namespace, 63),
    name: oneLine(fields.about.name, 253),
  };
  const summary = oneLine(fields.summary, MAX_TITLE);
  return {
    key: keyOf(rule, about),
    group: groupOf(about),
    afterMs: AFTER_MS[severity],
    ...fields,
    about,
    summary,
    title: oneLine(`${oneLine(nameOf(about), 140)} ${summary}`, MAX_TITLE),
    cause: oneLine(cause, MAX_TEXT),
    remedy: oneLine(remedy, MAX_TEXT),
    message: message ? oneLine(message, MAX_TEXT) : undefined,
    ...(fields.log && { log: { ...fields.log, container: oneLine(fields.log.container, 63) } }),
  };
}

/** Sorts by severity. Within one, the cluster and its machines come first, because they explain the rest. */
export function worstFirst(problems: readonly Problem[]): Problem[] {
  const weight = ({ severity, group }: Problem) =>
    (severity === 'critical' ? 4 : 0) +
    (group === 'machines' ? 2 : isClusterGroup(group) && group !== 'events' ? 1 : 0);
  return problems.toSorted((a, b) => weight(b) - weight(a));
}
