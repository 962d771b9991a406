/**
 * Which nodes open the ports of a Service with {@link PUBLISHED_PORTS}: the machine on which Docker would have opened
 * them, and the others of its network. A condition in the Service's status lists them, that machine first. Pure.
 */
import type { Node, Service } from '../types/core-v1.js';
import { PUBLISHED_PORTS } from './docker-annotations.js';

/** `true` on such a Service: every node opens its ports, also one that joins later. */
export const PUBLIC_PORTS = 'skein.dev/public-ports';
/** On such a Service: the node on which `skein up` ran. It counts until the condition is written. */
export const PUBLISHED_FROM = 'skein.dev/published-from';
export const SCOPE_CONDITION = 'skein.dev/OpenOnNodes';

/** The reason of the Event on a load balancer that no node of its scope can serve. */
export const OUT_OF_SCOPE = 'NoNodeInScope';
export const SCOPE_REMEDY =
  'Bring a machine of that network back, and keep a proxy or `mode: host` there with a constraint. ' +
  '`skein down` and `skein up` choose the network anew; `x-skein: {public: true}` opens the ports on every node.';

type Annotated = Pick<Service, 'metadata'>;

export const isPublished = ({ metadata }: Annotated): boolean => metadata.annotations?.[PUBLISHED_PORTS] === 'true';
export const isScoped = (service: Annotated): boolean =>
  isPublished(service) && service.metadata.annotations?.[PUBLIC_PORTS] !== 'true';

export const scopeConditionOf = ({ status }: Service) =>
  status?.conditions?.find(({ type }) => type === SCOPE_CONDITION);

/** Undefined while nothing is recorded. */
export const scopeOf = (service: Service): readonly string[] | undefined =>
  scopeConditionOf(service)?.message?.split(', ');

/** `NAME/UID/MACHINE`, with the beginnings of both identifiers. */
export const entryOf = ({ metadata, status }: Node): string =>
  [metadata.name, metadata.uid?.slice(0, 8), status?.nodeInfo?.machineID?.slice(0, 8)].join('/');

export const nameIn = (entry: string): string => entry.split('/', 1)[0] ?? '';

/** A machine that registers again is the same. Another one that takes its name is not. */
export function isSameMachine(entry: string, other: string): boolean {
  const [[name, uid, machine], [otherName, otherUid, otherMachine]] = [entry.split('/'), other.split('/')];
  return name === otherName && (uid === otherUid || (machine !== '' && machine === otherMachine));
}

/** Whether the node with that entry opens the Service's ports. Undefined while that is not decided. */
export const opensPorts = (service: Service, entry: string): boolean | undefined =>
  isScoped(service) ? scopeOf(service)?.some((one) => isSameMachine(one, entry)) : true;

/** Undefined for a Service whose ports every node opens. */
export const scopeNamesOf = (service: Service): string[] | undefined =>
  isScoped(service) ? (scopeOf(service) ?? []).map(nameIn) : undefined;
