/** Pods as servers in numbered slots, so that they can come and go while the proxy runs. Pure. */
import type { Target } from './routes.js';

export interface Endpoint {
  readonly ip: string;
  readonly port: number;
}

/** One slot of a backend; without an endpoint it is switched off. */
export interface Slot {
  readonly endpoint: Endpoint | undefined;
  readonly weight: number;
}

interface Weighted {
  readonly endpoint: Endpoint;
  readonly weight: number;
}

/** Slots that a backend has at least, so that it can grow without a new process. */
const MIN_SLOTS = 4;
const MAX_WEIGHT = 256;

/** Each target's share is spread over its pods. */
export function weighted(targets: readonly Target[], endpointsOf: (target: Target) => readonly Endpoint[]): Weighted[] {
  const wanted = targets
    .filter(({ weight }) => weight > 0)
    .flatMap((target) => {
      const endpoints = endpointsOf(target);
      return endpoints.map((endpoint) => ({ endpoint, share: target.weight / endpoints.length }));
    });
  const most = wanted.reduce((max, { share }) => Math.max(max, share), 1e-9);
  const even = wanted.every(({ share }) => share === most);
  return wanted.map(({ endpoint, share }) => ({
    endpoint,
    // Equal weights are all 100, so that an added pod changes no other pod's weight.
    weight: even ? 100 : Math.max(1, Math.round((share / most) * MAX_WEIGHT)),
  }));
}

/** Each endpoint keeps its slot. Slots become more by doubling, and never fewer while the process lives. */
export function slotsOf(wanted: readonly Weighted[], before: readonly Slot[] | undefined): Slot[] {
  let size = Math.max(MIN_SLOTS, before?.length ?? 0);
  while (size < wanted.length) size *= 2;
  const keyOf = ({ ip, port }: Endpoint) => `${ip}:${port}`;
  const left = new Map(wanted.map((one) => [keyOf(one.endpoint), one]));
  const slots: (Slot | undefined)[] = Array.from({ length: size }, (_, i) => {
    const old = before?.[i]?.endpoint;
    const same = old && left.get(keyOf(old));
    if (same) left.delete(keyOf(same.endpoint));
    return same;
  });
  const rest = [...left.values()].toReversed();
  return slots.map((slot) => slot ?? rest.pop() ?? { endpoint: undefined, weight: 100 });
}
