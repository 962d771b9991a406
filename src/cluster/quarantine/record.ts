/**
 * A quarantine record: one incident in which work on an item had to be stopped. It is stored as a ConfigMap in
 * `kube-system`, so that it is replicated like any object, and only those who may write there can create or remove
 * one. The watchdog's thread imports this file, so it must stay small.
 */
import { controllerOf } from '../../api/object.js';
import type { ResourceRef } from '../../api/resource.js';
import { QUARANTINE_LABEL } from '../../api/skein/quarantine-label.js';
import type { ConfigMap } from '../../api/types/core-v1.js';
import type { Subject, WorkItem } from '../../client/supervisor.js';

export const RECORD_NAMESPACE = 'kube-system';
export const RECORD_LABEL = QUARANTINE_LABEL;

/**
 * | state | meaning |
 * |---|---|
 * | `suspected` | a peer is stuck in this work right now; the others leave the item alone for a short time |
 * | `quarantined` | the work was stopped; the item is skipped |
 * | `changed`, `deleted` | the object has since been changed or deleted; the record still counts towards the limits |
 */
const STATES = ['suspected', 'quarantined', 'changed', 'deleted'] as const;
export type RecordState = (typeof STATES)[number];

export interface RecordedObject extends ResourceRef {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
  /** 0 for kinds without one. */
  readonly generation: number;
}

/** A work item without its object's content. */
export interface ItemIdentity {
  readonly component: string;
  readonly key: string;
  readonly object?: RecordedObject;
  /** See {@link templateOf}. */
  readonly template?: string;
}

export interface QuarantineRecord extends ItemIdentity {
  /** The name of the ConfigMap. */
  readonly name: string;
  readonly state: RecordState;
  readonly cause: 'cpu' | 'memory';
  /** What the work did: `used 4.6 s of CPU time without yielding`. */
  readonly detail: string;
  readonly node: string;
  readonly sinceMs: number;
  /** A hash of the object's content; added once a peer has read the object. */
  readonly fingerprint?: string;
}

/** The same for all pods that one owner made from one version of its template. */
export function templateOf({ resource, object }: Subject): string | undefined {
  const owner = resource.kind === 'Pod' ? controllerOf(object) : undefined;
  return owner && `${owner.uid}/${object.metadata.labels?.['controller-revision-hash'] ?? ''}`;
}

/** The item as a label for the work board. Called for every piece of work, so it is kept cheap. */
export function encodeItem({ component, key, subject }: WorkItem): string {
  if (!subject) return JSON.stringify([component, key]);
  const { group, version, resource, kind } = subject.resource;
  const { namespace = '', name = '', uid = '', generation = 0 } = subject.object.metadata;
  const template = templateOf(subject) ?? '';
  return JSON.stringify([component, key, generation, group, version, resource, kind, namespace, name, uid, template]);
}

export function decodeItem(label: string): ItemIdentity {
  const [component, key, generation, ...rest] = JSON.parse(label) as [string, string, number?, ...string[]];
  if (generation === undefined) return { component, key };
  const [group = '', version = '', resource = '', kind = '', namespace = '', name = '', uid = '', template] = rest;
  const namespaced = namespace !== '';
  const object = { group, version, resource, kind, namespaced, namespace, name, uid, generation };
  return { component, key, object, ...(template ? { template } : {}) };
}

export function toConfigMap(record: QuarantineRecord): ConfigMap {
  const { name, state, component, key, cause, detail, node, sinceMs, object, fingerprint, template } = record;
  return {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { namespace: RECORD_NAMESPACE, name, labels: { [RECORD_LABEL]: state } },
    data: {
      component,
      key,
      cause,
      detail,
      node,
      since: new Date(sinceMs).toISOString(),
      ...(object && {
        group: object.group,
        version: object.version,
        resource: object.resource,
        kind: object.kind,
        namespace: object.namespace,
        name: object.name,
        uid: object.uid,
        generation: String(object.generation),
      }),
      ...(fingerprint === undefined ? {} : { fingerprint }),
      ...(template === undefined ? {} : { template }),
    },
  };
}

/** Undefined for a ConfigMap that is not a valid record. */
export function fromConfigMap({ metadata, data = {} }: ConfigMap): QuarantineRecord | undefined {
  const state = STATES.find((one) => one === metadata.labels?.[RECORD_LABEL]);
  const { component, key = '', cause, detail = '', node = '', since = '', uid, fingerprint, template } = data;
  const { group = '', version = '', resource = '', kind = '', namespace = '', name = '' } = data;
  const sinceMs = Date.parse(since);
  if (!metadata.name || !state || !component || Number.isNaN(sinceMs)) return undefined;
  const generation = Number(data['generation']) || 0;
  const namespaced = namespace !== '';
  return {
    name: metadata.name,
    state,
    component,
    key,
    cause: cause === 'memory' ? 'memory' : 'cpu',
    detail,
    node,
    sinceMs,
    ...(uid ? { object: { group, version, resource, kind, namespaced, namespace, name, uid, generation } } : {}),
    ...(fingerprint === undefined ? {} : { fingerprint }),
    ...(template === undefined ? {} : { template }),
  };
}

/** `Deployment shop/web`, or `key "all"`. */
export function itemText({ key, object }: ItemIdentity): string {
  if (!object) return `key ${JSON.stringify(key)}`;
  return `${object.kind} ${object.namespace ? `${object.namespace}/` : ''}${object.name}`;
}
