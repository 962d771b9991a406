/** Decides which work is skipped, given the quarantine records and the time. Pure; every peer gets the same result. */
import { createHash } from 'node:crypto';
import { backoffMs } from '../../base/backoff.js';
import { isTakenBack, rfc3339 } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { compareText } from '../../base/text-order.js';
import type { KubeObject } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Subject, WorkItem } from '../../client/supervisor.js';
import { itemText, RECORD_NAMESPACE, templateOf, type QuarantineRecord } from './record.js';

/** How long other peers leave a suspected item alone, unless the suspicion is confirmed or withdrawn. */
const SUSPICION_MS = 60_000;
/** How long an incident counts towards a suspension, and its record is kept after the object changed or went. */
const HISTORY_MS = 24 * 3_600_000;
/** The number of incidents in one namespace at which the components that failed skip all of its objects. */
const NAMESPACE_INCIDENTS = 3;
/** The first suspension of a namespace, or of work without an object. Each further incident doubles it. */
const FIRST_SUSPENSION_MS = 10 * 60_000;

const COLLECTOR_FINALIZERS = new Set(['foregroundDeletion', 'orphan']);

/** Work that is skipped until a time, because it has failed on several objects, or on none in particular. */
export interface Suspension {
  readonly components: ReadonlySet<string>;
  /** Undefined: only the work under the record's key. */
  readonly namespace: string | undefined;
  readonly incidents: number;
  readonly untilMs: number;
  /** The newest incident. */
  readonly record: QuarantineRecord;
}

const fingerprints = new WeakMap<KubeObject, string>();

/** Changes when a user changes the object, but not when its status does. */
export function fingerprintOf({ resource, object }: Subject): string {
  const known = fingerprints.get(object);
  if (known !== undefined) return known;
  const { metadata, status: _status, apiVersion: _apiVersion, kind: _kind, ...content } = object as Pod;
  const { labels, annotations, ownerReferences, deletionTimestamp, finalizers = [] } = metadata;
  // A deletion is a reason to try again only if it cannot finish without the work.
  const waits = resource.kind === 'Namespace' || finalizers.some((name) => !COLLECTOR_FINALIZERS.has(name));
  const deleting = deletionTimestamp !== undefined && waits && resource.kind !== 'Pod';
  const text = JSON.stringify([content, labels, annotations, ownerReferences, deleting], withSortedKeys);
  const fingerprint = createHash('sha256').update(text).digest('hex').slice(0, 32);
  fingerprints.set(object, fingerprint);
  return fingerprint;
}

/** Peers may hold the same object with its keys in different orders. */
function withSortedKeys(_key: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => compareText(a, b)));
}

/** Whether the object is still as it was when the work on it was stopped. */
export function isUnchanged({ object: recorded, fingerprint }: QuarantineRecord, subject: Subject): boolean {
  if (fingerprint !== undefined) return fingerprint === fingerprintOf(subject);
  const { generation = 0, deletionTimestamp } = subject.object.metadata;
  // A deletion raises the generation too.
  return generation === recorded?.generation || deletionTimestamp !== undefined;
}

/** Whether the record has no effect any more, and can be removed. */
export function hasExpired({ state, object, sinceMs }: QuarantineRecord, nowMs: number): boolean {
  if (state === 'quarantined' && object) return false;
  return isTakenBack(sinceMs, nowMs) || nowMs - sinceMs >= (state === 'suspected' ? SUSPICION_MS : HISTORY_MS);
}

export class QuarantineRules {
  /** Records by the object's uid, or by the work's key if it has none. */
  private readonly byItem = new Map<string, QuarantineRecord[]>();
  private readonly byTemplate = new Map<string, QuarantineRecord[]>();
  private readonly suspended: readonly Suspension[];

  /** The instance must be recreated when the records change. */
  constructor(
    readonly records: readonly QuarantineRecord[],
    nowMs: number,
  ) {
    for (const record of records) {
      append(this.byItem, record.object?.uid ?? record.key, record);
      if (record.template !== undefined && record.state !== 'changed') append(this.byTemplate, record.template, record);
    }
    this.suspended = suspensionsOf(records.filter((record) => record.state !== 'suspected' && isRecent(record, nowMs)));
  }

  skips({ component, key, subject, ignoresSuspicion }: WorkItem, nowMs: number): boolean {
    const namespace = subject?.object.metadata.namespace;
    const isSuspended = this.suspensions(nowMs).some(
      (one) =>
        one.components.has(component) &&
        (one.namespace === undefined ? !subject && one.record.key === key : one.namespace === namespace),
    );
    if (isSuspended) return true;
    const applies = (record: QuarantineRecord) =>
      record.component === component &&
      !hasExpired(record, nowMs) &&
      !(ignoresSuspicion && record.state === 'suspected');
    const own = (this.byItem.get(subject?.object.metadata.uid ?? key) ?? []).filter(applies);
    if (!subject) return own.some(({ state }) => state === 'suspected');
    // The kubelet still has a deleted pod to clean up.
    if (own.some(({ state }) => state === 'deleted')) return true;
    const isOpen = ({ state }: QuarantineRecord) => state === 'suspected' || state === 'quarantined';
    if (own.some((record) => isOpen(record) && isUnchanged(record, subject))) return true;
    // Each replica would cost a restart of its own. Those that have started are evidently not affected.
    const template = own.length === 0 && isPending(subject.object) ? templateOf(subject) : undefined;
    return (template === undefined ? [] : (this.byTemplate.get(template) ?? [])).some(
      (record) => applies(record) && record.object?.namespace === namespace,
    );
  }

  suspensions(nowMs: number): Suspension[] {
    return this.suspended.filter(({ untilMs }) => nowMs < untilMs);
  }

  /** What the record causes to be skipped now, in sentences for its Event and for `skein status`. Empty if nothing. */
  explain(record: QuarantineRecord, nowMs: number): string[] {
    const { name, state, component, detail, node, object, template } = record;
    const what = `${component} ${detail} on ${node}`;
    const retry = `kubectl -n ${RECORD_NAMESPACE} delete configmap ${name}`;
    const lines: string[] = [];
    if (state === 'quarantined' && object) {
      const others = template === undefined ? '' : ', and so are pending pods of the same template';
      lines.push(
        `${itemText(record)} is quarantined: ${what}. It is skipped until it is changed or deleted${others} (to retry: ${retry})`,
      );
    } else if (state === 'deleted' && template !== undefined && !hasExpired(record, nowMs)) {
      lines.push(`pending pods with the template of ${itemText(record)} are quarantined: ${what} (to retry: ${retry})`);
    }
    for (const { record: newest, namespace, components, incidents, untilMs } of this.suspensions(nowMs)) {
      if (newest.name !== name) continue;
      const until = `until ${rfc3339(untilMs)} (to resume: ${retry})`;
      lines.push(
        namespace === undefined
          ? `work on ${itemText(record)} is suspended ${until}: ${what}`
          : `namespace ${namespace} is suspended in ${[...components].join(', ')} after ${incidents} quarantines, ${until}`,
      );
    }
    return lines;
  }
}

const isPending = (pod: KubeObject) => ((pod as Pod).status?.phase ?? 'Pending') === 'Pending';

const isRecent = ({ sinceMs }: QuarantineRecord, nowMs: number) =>
  nowMs - sinceMs < HISTORY_MS && !isTakenBack(sinceMs, nowMs);

function append<T>(groups: Map<string, T[]>, key: string, value: T): void {
  const group = groups.get(key);
  if (group) group.push(value);
  else groups.set(key, [value]);
}

function suspensionsOf(records: readonly QuarantineRecord[]): Suspension[] {
  const groups = new Map<string, QuarantineRecord[]>();
  for (const record of records.toSorted((a, b) => b.sinceMs - a.sinceMs || compareText(a.name, b.name))) {
    const { object, component, key } = record;
    if (!object) append(groups, `${component} ${key}`, record);
    else if (object.namespace !== '') append(groups, object.namespace, record);
  }
  return [...groups.values()].flatMap((group) => {
    const [record] = group;
    if (!record) return [];
    const incidents = incidentsOf(group);
    const beyond = incidents - (record.object ? NAMESPACE_INCIDENTS : 1);
    if (beyond < 0) return [];
    // Deleting the causes ends the first suspension. It ends no later one, or a loop of create and delete could restart
    // agents at will.
    if (beyond === 0 && !group.some(({ state }) => state === 'quarantined') && record.state === 'deleted') return [];
    const untilMs = record.sinceMs + backoffMs(beyond + 1, { baseMs: FIRST_SUSPENSION_MS, maxMs: HISTORY_MS });
    const components = new Set(group.map(({ component }) => component));
    return [{ components, namespace: record.object?.namespace, incidents, untilMs, record }];
  });
}

/**
 * Work that runs on every node fails on all of them at once. That is one incident, so only repeats on one node add up.
 */
function incidentsOf(records: readonly QuarantineRecord[]): number {
  const byItem = new Map<string, QuarantineRecord[]>();
  for (const record of records) {
    const { component, key, object, template, fingerprint } = record;
    append(byItem, `${component} ${template ?? `${object?.uid ?? key} ${fingerprint ?? object?.generation}`}`, record);
  }
  let incidents = 0;
  for (const same of byItem.values()) {
    const byNode = new Map<string, QuarantineRecord[]>();
    for (const record of same) append(byNode, record.node, record);
    incidents += Math.max(...[...byNode.values()].map(({ length }) => length));
  }
  return incidents;
}
