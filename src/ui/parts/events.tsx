import type { JSX } from 'preact';
import type { Event } from '../../api/types/core-v1.js';
import { useObjects } from '../app.js';
import { EVENTS } from '../kinds.js';
import type { Subject } from '../../api/problems/problem.js';
import { Failure } from './failure.js';
import { withLocalTimes } from '../model/time.js';
import { Age } from './small.js';

const lastOf = ({ lastTimestamp, series, eventTime, metadata }: Event): string =>
  lastTimestamp ?? series?.lastObservedTime ?? eventTime ?? metadata.creationTimestamp ?? '';

/** What happened to one object in the last hour, the newest first. */
export function Events({ of: { kind, namespace, name } }: { readonly of: Subject }): JSX.Element {
  const query = `fieldSelector=${encodeURIComponent(`involvedObject.kind=${kind},involvedObject.name=${name}`)}`;
  const events = useObjects(EVENTS, { namespace, query });
  const all = events.all.value.toSorted((a, b) => (lastOf(a) < lastOf(b) ? 1 : -1));
  if (events.failure.value) return <Failure failure={events.failure.value} />;
  if (all.length === 0)
    return <div class="empty">{events.complete.value ? 'Nothing was reported in the last hour.' : 'Loading …'}</div>;
  return (
    <ol class="events">
      {all.map((event) => (
        <li key={event.metadata.uid} class={event.type === 'Warning' ? 'bad' : ''}>
          <Age at={lastOf(event)} />
          <strong>{event.reason}</strong>
          <span>
            {withLocalTimes(event.message ?? '')}
            {(event.count ?? 1) > 1 ? <span class="dim"> ({event.count} times)</span> : undefined}
          </span>
        </li>
      ))}
    </ol>
  );
}
