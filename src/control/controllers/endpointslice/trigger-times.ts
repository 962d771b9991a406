/**
 * The time since which a Service's endpoints have differed from its slices: the annotation that lets a proxy measure
 * how long the network took to follow. As in upstream, it is the earliest change since the Service was last reconciled.
 */
import type { Stored } from '../../../api/object.js';
import type { Pod, Service } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import type { SlicePlan } from './plan.js';

export const TRIGGER_TIME = 'endpoints.kubernetes.io/last-change-trigger-time';

interface Seen {
  readonly service: string;
  readonly pods: ReadonlyMap<string, string>;
}

const readySince = ({ status }: Pod): string =>
  status?.conditions?.find(({ type }) => type === 'Ready')?.lastTransitionTime ?? '';

export class TriggerTimes {
  private readonly seen = new Map<string, Seen>();

  /** Undefined when nothing that has a time of its own changed. */
  of(key: string, { metadata }: Service, pods: readonly Stored<Pod>[]): string | undefined {
    const before = this.seen.get(key);
    const now: Seen = {
      service: metadata.creationTimestamp ?? '',
      pods: new Map(pods.map((pod) => [pod.metadata.uid, readySince(pod)])),
    };
    this.seen.set(key, now);
    const changed = [...now.pods]
      .filter(([uid, since]) => since > (before?.pods.get(uid) ?? ''))
      .map(([, since]) => since);
    if (now.service > (before?.service ?? '')) changed.push(now.service);
    return changed.sort()[0];
  }

  forget(key: string): void {
    this.seen.delete(key);
  }
}

/** The slices that are written say it, or nothing: an old time would count twice. */
export function withTriggerTime({ create, update, remove }: SlicePlan, time: string | undefined): SlicePlan {
  const marked = (slice: EndpointSlice): EndpointSlice => {
    const { [TRIGGER_TIME]: _old, ...annotations } = slice.metadata.annotations ?? {};
    const { annotations: _all, ...metadata } = slice.metadata;
    const next = time === undefined ? annotations : { ...annotations, [TRIGGER_TIME]: time };
    return { ...slice, metadata: Object.keys(next).length === 0 ? metadata : { ...metadata, annotations: next } };
  };
  return { create: create.map(marked), update: update.map(marked), remove };
}
