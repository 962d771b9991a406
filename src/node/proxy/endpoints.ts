/**
 * The endpoints of a Service port, parsed from EndpointSlices. Pure. The choice is kube-proxy's
 * (`CategorizeEndpoints`): ready endpoints first; when there are none, those that are serving while terminating.
 */
import {
  inNetwork,
  ipFamilyOf,
  isPort,
  parseAddress,
  quoted,
  requireNetwork,
  specialRangeOf,
  type IpAddress,
  type IpFamily,
} from '../../base/ip-address.js';
import type { ServicePort } from '../../api/types/core-v1.js';
import type { EndpointHints, EndpointSlice } from '../../api/types/discovery-v1.js';

export interface EndpointState {
  readonly ip: IpAddress;
  readonly port: number;
  /** Whether the endpoint is on this node. */
  readonly local: boolean;
}

export interface Candidate extends EndpointState {
  readonly ready: boolean;
  readonly servingTerminating: boolean;
  readonly terminating?: boolean;
  readonly hints?: EndpointHints | undefined;
}

/** Takes a sentence about a value that was left out. */
export type Report = (message: string) => void;

const PROCESS_PODS = requireNetwork('127.64.0.0/10');

/** Loopback leads to the node itself; only pods of the `process` runtime live there. */
export const isNodeLoopback = (ip: IpAddress): boolean =>
  specialRangeOf(ip) === 'loopback' && !inNetwork(ip, PROCESS_PODS);

const portKey = ({ name, protocol }: { readonly name?: string; readonly protocol?: string }) =>
  `${protocol ?? 'TCP'} ${name ?? ''}`;

/** API objects are frozen and shared, so each slice's ports are indexed once. */
const portIndexes = new WeakMap<EndpointSlice, ReadonlyMap<string, number | undefined>>();

function targetPort(slice: EndpointSlice, port: ServicePort): number | undefined {
  let index = portIndexes.get(slice);
  if (!index)
    portIndexes.set(slice, (index = new Map(slice.ports?.toReversed().map((one) => [portKey(one), one.port]))));
  return index.get(portKey(port));
}

/** Returns the candidates sorted by address. Link-local, multicast and unspecified addresses are left out. */
export function candidatesOf(
  port: ServicePort,
  slices: readonly EndpointSlice[],
  nodeName: string,
  family: IpFamily,
  report?: Report,
): Candidate[] {
  const found = new Map<string, Candidate>();
  for (const slice of slices) {
    const target = slice.addressType === family ? targetPort(slice, port) : undefined;
    if (!target) continue;
    if (!isPort(target)) {
      report?.(`the endpoint port ${quoted(target)} is invalid and is ignored`);
      continue;
    }
    for (const endpoint of slice.endpoints ?? []) {
      const text = endpoint.addresses?.[0];
      const ip = parseAddress(text);
      if (!ip || ipFamilyOf(ip) !== family || (specialRangeOf(ip) ?? 'loopback') !== 'loopback') {
        report?.(`the endpoint ${quoted(text)} is not a usable ${family} address and is ignored`);
        continue;
      }
      const { ready = true, serving = true, terminating = false } = endpoint.conditions ?? {};
      const local = endpoint.nodeName === nodeName;
      // While an endpoint moves between slices it is in both: the usable one counts.
      const key = `${ip}:${target}`;
      if (!found.get(key)?.ready)
        found.set(key, {
          ip,
          port: target,
          local,
          ready,
          servingTerminating: serving && terminating,
          terminating,
          hints: endpoint.hints,
        });
    }
  }
  return [...found.values()].sort((a, b) => (a.ip === b.ip ? a.port - b.port : a.ip < b.ip ? -1 : 1));
}

export function choose(candidates: readonly Candidate[]): EndpointState[] {
  const ready = candidates.filter((candidate) => candidate.ready);
  const chosen = ready.length > 0 ? ready : candidates.filter((candidate) => candidate.servingTerminating);
  return chosen.map(({ ip, port, local }) => ({ ip, port, local }));
}

/** The same, but those that are not ready rather than none. */
export function chooseAny(candidates: readonly Candidate[]): EndpointState[] {
  const chosen = choose(candidates);
  if (chosen.length > 0) return chosen;
  return candidates.filter(({ terminating }) => !terminating).map(({ ip, port, local }) => ({ ip, port, local }));
}

/**
 * The ready endpoints that are hinted for this node, else those for its zone, else all candidates. Hints of a kind
 * count only when every ready endpoint has them: while they are being added or removed, a few endpoints would get all
 * the traffic.
 */
export function nearest(
  candidates: readonly Candidate[],
  nodeName: string,
  zone: string | undefined,
): readonly Candidate[] {
  if (!candidates.some(({ hints }) => hints)) return candidates;
  const ready = candidates.filter((candidate) => candidate.ready);
  for (const [kind, here] of [
    ['forNodes', nodeName],
    ['forZones', zone],
  ] as const) {
    if (!ready.every(({ hints }) => hints?.[kind]?.length)) continue;
    const near = ready.filter(({ hints }) => hints?.[kind]?.some(({ name }) => name === here));
    if (near.length > 0) return near;
  }
  return candidates;
}
