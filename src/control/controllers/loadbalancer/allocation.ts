/**
 * The ports of the nodes that a Service has been given, recorded as a condition in its status, which users cannot
 * write. Its addresses cannot tell: they come and go with its pods, and say nothing about a port that was added. Pure.
 */
import type { Service } from '../../../api/types/core-v1.js';
import { rfc3339 } from '../../../base/rfc3339.js';

const TYPE = 'skein.dev/PortsAllocated';
/** So many fit into a condition's message. Further ports are allocated again in each plan. */
const MAX_RECORDED = 1_500;

type Conditions = NonNullable<NonNullable<Service['status']>['conditions']>;

const conditionOf = ({ status }: Service) => status?.conditions?.find(({ type }) => type === TYPE);

/** Entries such as `IPv4 80/TCP`. Undefined if nothing is recorded. */
export const recordedPorts = (service: Service): readonly string[] | undefined =>
  conditionOf(service)?.message?.split(', ');

/** Returns the Service's conditions with these ports recorded, or with no record. */
export function withPorts(service: Service, ports: readonly string[] | undefined, nowMs: number): Conditions {
  const all = service.status?.conditions ?? [];
  const others = all.filter(({ type }) => type !== TYPE);
  if (!ports) return others;
  const message = ports.slice(0, MAX_RECORDED).join(', ');
  if (conditionOf(service)?.message === message) return all;
  return [...others, { type: TYPE, status: 'True', reason: 'OnNodes', message, lastTransitionTime: rfc3339(nowMs) }];
}
