/** Rules of Events: lax for the core API, strict for `events.k8s.io`. Both are checked in the core form. */
import { qualifiedName } from '../names.js';
import { sameField, strictEqual } from '../strategy/equality.js';
import type { Event } from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';
import type { Sent } from './sent.js';

const MAX_TEXT = 128;
const MAX_NOTE = 1024;
/** Namespaces that hold the Events of cluster-scoped objects. */
const CLUSTER_EVENTS = ['default', 'kube-system', ''];

function validateCommon(errors: FieldErrors, event: Sent<Event>, reporting: string): void {
  const namespace = event.involvedObject?.namespace ?? '';
  const own = event.metadata?.namespace ?? '';
  if (event.eventTime === undefined || event.eventTime === null) {
    const fits = namespace === '' ? CLUSTER_EVENTS.includes(own) : own === namespace;
    if (!fits) errors.invalid('involvedObject.namespace', namespace, 'does not match event.namespace');
    return;
  }
  if (namespace === '' && own !== 'default' && own !== 'kube-system') {
    errors.invalid('involvedObject.namespace', namespace, 'does not match event.namespace');
  }
  errors.present(reporting, event.reportingComponent);
  errors.check(reporting, event.reportingComponent ?? '', qualifiedName);
  for (const field of ['reportingInstance', 'action', 'reason'] as const) {
    const text = event[field];
    if (errors.present(field, text) && text.length > MAX_TEXT) {
      errors.invalid(field, '', `can have at most ${MAX_TEXT} characters`);
    }
  }
  if ((event.message ?? '').length > MAX_NOTE) {
    errors.invalid('message', '', `can have at most ${MAX_NOTE} characters`);
  }
}

export const validateEvent = (errors: FieldErrors, event: Sent<Event>) =>
  validateCommon(errors, event, 'reportingComponent');

function validateSeries(errors: FieldErrors, { series }: Sent<Event>): void {
  if (series === undefined) return;
  if ((series.count ?? 0) < 2) errors.invalid('series.count', '', 'should be at least 2');
  if (!series.lastObservedTime) errors.required('series.lastObservedTime');
}

/** An Event that is created through `events.k8s.io/v1`, in its core form. */
export function validateStrictEvent(errors: FieldErrors, event: Sent<Event>): void {
  validateCommon(errors, event, 'reportingController');
  validateSeries(errors, event);
  if (event.eventTime === undefined || event.eventTime === null) errors.required('eventTime');
  if (event.type !== 'Normal' && event.type !== 'Warning')
    errors.invalid('type', '', `has invalid value: ${event.type ?? ''}`);
  const unset = 'needs to be unset';
  if (event.firstTimestamp) errors.invalid('firstTimestamp', '', unset);
  if (event.lastTimestamp) errors.invalid('lastTimestamp', '', unset);
  if (event.count) errors.invalid('count', '', unset);
  if (event.source?.component || event.source?.host) errors.invalid('source', '', unset);
}

const FROZEN = [
  'involvedObject',
  'reason',
  'reportingComponent',
  'reportingInstance',
  'action',
  'type',
  'eventTime',
  'message',
  'source',
  'firstTimestamp',
  'lastTimestamp',
  'count',
  'related',
] as const;

/** Through `events.k8s.io/v1`, only the series (and metadata) may change. */
export function validateStrictEventUpdate(errors: FieldErrors, event: Sent<Event>, old: Sent<Event>): void {
  if (!strictEqual(event.series, old.series) || !event.series !== !old.series) validateSeries(errors, event);
  for (const field of FROZEN) {
    if (sameField(event, old, field)) continue;
    errors.immutable(field === 'reportingComponent' ? 'reportingController' : field, event[field] ?? '');
  }
}
