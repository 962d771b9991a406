/** The statuses of Gateway API's objects, from what is attached to them. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { withCondition } from '../../../api/conditions.js';
import { GATEWAY_CONTROLLER, type ParentView, type ServedListener } from '../../../api/gateway/attachment.js';
import { unknownParameters, isUsable } from '../../../api/gateway/listeners.js';
import type { Resolution } from '../../../api/gateway/references.js';
import type { KubeObject } from '../../../api/object.js';
import type { AnyRoute, Gateway, GatewayClass } from '../../../api/types/gateway-v1.js';
import type { Condition } from '../../../api/types/meta-v1.js';

/** What of the API is served, by upstream's names; sorted, as upstream wants it. */
const FEATURES = [
  'GRPCRoute',
  'Gateway',
  'GatewayHTTPListenerIsolation',
  'GatewayPort8080',
  'HTTPRoute',
  'HTTPRouteBackendProtocolH2C',
  'HTTPRouteBackendProtocolWebSocket',
  'HTTPRouteBackendTimeout',
  'HTTPRouteCORS',
  'HTTPRouteDestinationPortMatching',
  'HTTPRouteHostRewrite',
  'HTTPRouteMethodMatching',
  'HTTPRouteNamedRouteRule',
  'HTTPRouteParentRefPort',
  'HTTPRoutePathRedirect',
  'HTTPRoutePathRewrite',
  'HTTPRoutePortRedirect',
  'HTTPRouteQueryParamMatching',
  'HTTPRouteRequestMirror',
  'HTTPRouteRequestMultipleMirrors',
  'HTTPRouteRequestPercentageMirror',
  'HTTPRouteRequestTimeout',
  'HTTPRouteResponseHeaderModification',
  'HTTPRouteSchemeRedirect',
  'ReferenceGrant',
  'TLSRoute',
].map((name) => ({ name }));

type Wanted = Omit<Condition, 'lastTransitionTime' | 'observedGeneration'>;

export function classStatus(one: GatewayClass, nowMs: number) {
  const accepted = { type: 'Accepted', ...truth({ ok: true }, 'Accepted') };
  const conditions = conditionsOf(one, one.status?.conditions, [accepted], nowMs);
  return { ...one.status, conditions, supportedFeatures: FEATURES };
}

export function gatewayStatus(gateway: Gateway, served: readonly ServedListener[], place: Place, nowMs: number) {
  const bad = served.find((one) => !isUsable(one) || !one.resolved.ok);
  const parameters = gateway.spec.infrastructure?.parametersRef;
  const refused = parameters
    ? { reason: 'InvalidParameters', message: unknownParameters(parameters) }
    : place.refused !== undefined && { reason: 'UnsupportedAddress', message: place.refused };
  const accepted: Wanted = refused
    ? { type: 'Accepted', status: 'False', ...refused }
    : {
        type: 'Accepted',
        status: served.some(isUsable) ? 'True' : 'False',
        reason: bad ? 'ListenersNotValid' : 'Accepted',
        message: bad ? `listener ${bad.listener.name} is not valid` : '',
      };
  const programmed: Wanted =
    place.problem === undefined && accepted.status === 'True'
      ? { type: 'Programmed', status: 'True', reason: 'Programmed', message: '' }
      : {
          type: 'Programmed',
          status: 'False',
          reason: place.problem === undefined ? 'Invalid' : place.reason,
          message: place.problem ?? accepted.message,
        };
  return {
    ...gateway.status,
    addresses: place.addresses.map((value) => ({ type: 'IPAddress', value })),
    conditions: conditionsOf(gateway, gateway.status?.conditions, [accepted, programmed], nowMs),
    listeners: served.map((one) => listenerStatus(one, nowMs)),
  };
}

function listenerStatus(served: ServedListener, nowMs: number) {
  const { gateway, listener, kinds, accepted, resolved, conflict, routes } = served;
  const before = gateway.status?.listeners?.find(({ name }) => name === listener.name);
  const good = isUsable(served) && (resolved.ok || served.certificates.length > 0 || listener.protocol === 'HTTP');
  return {
    name: listener.name,
    attachedRoutes: new Set(routes.map(({ route }) => route)).size,
    supportedKinds: kinds.map((kind) => ({ group: 'gateway.networking.k8s.io', kind })),
    conditions: conditionsOf(
      gateway,
      before?.conditions,
      [
        { type: 'Accepted', ...truth(accepted, 'Accepted') },
        {
          type: 'Conflicted',
          ...(conflict.ok
            ? { status: 'False', reason: 'NoConflicts', message: '' }
            : { ...truth(conflict, ''), status: 'True' }),
        },
        { type: 'ResolvedRefs', ...truth(resolved, 'ResolvedRefs') },
        {
          type: 'Programmed',
          ...truth(
            good ? { ok: true } : { ok: false, reason: 'Invalid', message: 'see the other conditions' },
            'Programmed',
          ),
        },
      ],
      nowMs,
    ),
  };
}

/** Undefined for a route that is not, and was not, attached to a Gateway of this controller. */
export function routeStatus(route: AnyRoute, parents: readonly ParentView[], nowMs: number) {
  const present = route.status?.parents ?? [];
  const others = present.filter(({ controllerName }) => controllerName !== GATEWAY_CONTROLLER);
  const ours = parents.map(({ parentRef, accepted, resolved }) => {
    const before = present.find(
      (one) => one.controllerName === GATEWAY_CONTROLLER && isDeepStrictEqual(one.parentRef, parentRef),
    );
    const conditions = conditionsOf(
      route,
      before?.conditions,
      [
        { type: 'Accepted', ...truth(accepted, 'Accepted') },
        { type: 'ResolvedRefs', ...truth(resolved, 'ResolvedRefs') },
      ],
      nowMs,
    );
    return { parentRef, controllerName: GATEWAY_CONTROLLER, conditions };
  });
  if (ours.length === 0 && others.length === present.length) return undefined;
  return { parents: [...others, ...ours] };
}

function conditionsOf(
  { metadata }: KubeObject,
  before: readonly Condition[] | undefined,
  wanted: readonly Wanted[],
  nowMs: number,
) {
  return wanted.reduce<Condition[]>(
    (all, one) =>
      withCondition(all, { ...one, observedGeneration: Number(metadata.generation ?? 0) } as Condition, nowMs),
    [...(before ?? [])],
  );
}

const truth = (resolution: Resolution, reason: string): Omit<Wanted, 'type'> =>
  resolution.ok
    ? { status: 'True', reason, message: '' }
    : { status: 'False', reason: resolution.reason, message: resolution.message };

export interface Place {
  readonly addresses: readonly string[];
  /** Why the Gateway cannot be as it is, and why it is not reached. */
  readonly refused?: string;
  readonly problem: string | undefined;
  readonly reason: string;
}

/** The addresses that a Gateway requests must belong to nodes or to a pool. */
export function addressesOf({ spec }: Gateway, ready: readonly string[]): Place {
  const asked = (spec.addresses ?? []).filter(({ value }) => value !== undefined && value !== '');
  const other = (spec.addresses ?? []).find(({ type = 'IPAddress' }) => type !== 'IPAddress');
  if (other) {
    const refused = `addresses of type ${other.type} are not supported`;
    return { addresses: [], refused, problem: refused, reason: 'AddressNotUsable' };
  }
  const missing = asked.find(({ value }) => !ready.includes(value ?? ''));
  const addresses =
    asked.length > 0 ? asked.flatMap(({ value = '' }) => (ready.includes(value) ? [value] : [])) : ready;
  if (missing) {
    return { addresses, problem: `${missing.value} is not the address of a ready node`, reason: 'AddressNotUsable' };
  }
  const problem = ready.length === 0 ? 'no node is ready' : undefined;
  return { addresses, problem, reason: 'AddressNotAssigned' };
}
