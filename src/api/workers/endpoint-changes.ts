/**
 * An EndpointSlice's new endpoints in terms of its old ones. One pod's change would otherwise send a hundred endpoints
 * to every worker. Pure.
 */
import type { EndpointSlice } from '../types/discovery-v1.js';

export type Endpoint = NonNullable<EndpointSlice['endpoints']>[number];
/** A new endpoint, or a run of old ones. */
export type EndpointChange = Endpoint | [start: number, count: number];

export function endpointChanges(old: readonly Endpoint[], next: readonly Endpoint[]): EndpointChange[] {
  const places = new Map(old.map((endpoint, at) => [JSON.stringify(endpoint), at]));
  const changes: EndpointChange[] = [];
  for (const endpoint of next) {
    const [at, last] = [places.get(JSON.stringify(endpoint)), changes.at(-1)];
    if (at === undefined) changes.push(endpoint);
    else if (Array.isArray(last) && last[0] + last[1] === at) last[1]++;
    else changes.push([at, 1]);
  }
  return changes;
}

export const changedEndpoints = (old: readonly Endpoint[], changes: readonly EndpointChange[]): Endpoint[] =>
  changes.flatMap((change) => (Array.isArray(change) ? old.slice(change[0], change[0] + change[1]) : [change]));
