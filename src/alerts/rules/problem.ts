/** What the rules read, and what they find. A problem says what is wrong now; the ledger decides when to send it. */
import type { KubeObject } from '../../api/object.js';
import type { ResourceRef } from '../../api/resource.js';
import type { Finding, Subject } from '../../api/troubles/trouble.js';
import { oneLine } from '../text.js';

/** The cluster as the sending peer sees it. */
export interface World {
  readonly nowMs: number;
  readonly list: <T extends KubeObject>(resource: ResourceRef, namespace?: string) => readonly T[];
  /** The registered peers that are not in this part of the cluster. */
  readonly missing: readonly { readonly name: string; readonly witness?: boolean }[];
  /** Undefined while there is no sequencer. */
  readonly majority: { readonly held: boolean; readonly present: number; readonly registered: number } | undefined;
}

export type Severity = 'critical' | 'warning';

/** The groups of the cluster itself. All other groups belong to one namespace each. */
export const CLUSTER_GROUPS = ['machines', 'nodes', 'backups', 'events', 'cluster'] as const;
export const isClusterGroup = (group: string): boolean => (CLUSTER_GROUPS as readonly string[]).includes(group);

export interface Problem {
  /** Stays the same while the problem lasts, even if its text changes. */
  readonly key: string;
  /** The problems of one group share a message. */
  readonly group: string;
  /** Alertmanager's `alertname`. */
  readonly rule: string;
  readonly about: Subject;
  readonly title: string;
  readonly severity: Severity;
  readonly why: string;
  readonly wayOut: string;
  readonly said?: string | undefined;
  /** How long it must last before it is sent. */
  readonly afterMs: number;
  /** If this changes, the problem is news again. */
  readonly edition?: string | undefined;
  /** It happened once, so no end is reported. */
  readonly isNotice?: boolean;
  /** Its pods are so new that waiting is normal. */
  readonly isEarly?: boolean;
  /** Its pods only wait. */
  readonly isWait?: boolean;
  /**
   * For each of its pods or volumes, the nodes that this depends on. If each has a node that is away, the problem is an
   * effect of that. Absent if the absence of a node never explains the problem.
   */
  readonly dependsOn?: readonly (readonly string[])[];
}

export const MINUTE_MS = 60_000;
/** The default of {@link Problem.afterMs}. A warning may pass by itself, and gets more time. */
export const AFTER_MS: Readonly<Record<Severity, number>> = { critical: MINUTE_MS, warning: 15 * MINUTE_MS };

const MAX_TITLE = 200;
const MAX_TEXT = 400;

export const CLUSTER: Subject = { kind: 'Cluster', namespace: '', name: '' };

export const subjectOf = (kind: string, { metadata }: KubeObject): Subject => ({
  kind,
  namespace: metadata.namespace ?? '',
  name: metadata.name ?? '',
});

export const nameOf = ({ kind, namespace, name }: Subject): string =>
  name ? `${kind} ${namespace && `${namespace}/`}${name}` : kind;

export const keyOf = (rule: string, { kind, namespace, name }: Subject): string =>
  `${rule}/${kind}/${namespace}/${name}`;

/** All text that reaches a message passes through here. */
export function problem(
  group: string,
  rule: string,
  subject: Subject,
  { what, why, wayOut, said, tone }: Finding,
  more: Partial<Pick<Problem, 'key' | 'edition' | 'afterMs' | 'isNotice' | 'isEarly' | 'isWait' | 'dependsOn'>> = {},
): Problem {
  // The kind and name in an owner reference or an Event can be any text.
  const about = {
    kind: oneLine(subject.kind, 63),
    namespace: oneLine(subject.namespace, 63),
    name: oneLine(subject.name, 253),
  };
  const severity = tone === 'bad' ? 'critical' : 'warning';
  return {
    key: keyOf(rule, about),
    group,
    rule,
    about,
    title: oneLine(`${oneLine(nameOf(about), 140)} ${what}`, MAX_TITLE),
    severity,
    why: oneLine(why, MAX_TEXT),
    wayOut: oneLine(wayOut, MAX_TEXT),
    said: said ? oneLine(said, MAX_TEXT) : undefined,
    afterMs: AFTER_MS[severity],
    ...more,
  };
}
