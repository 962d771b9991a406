/** Gateway API's resources. Their definitions come with the controllers. */
import type { KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';
import type { GRPCRoute, Gateway, GatewayClass, HTTPRoute, ReferenceGrant, TLSRoute } from '../types/gateway-v1.js';
import { GATEWAY_GROUP } from './references.js';

const ref = <T extends KubeObject>(resource: string, kind: string, version = 'v1', namespaced = true): ResourceRef<T> =>
  Object.freeze({ group: GATEWAY_GROUP, version, resource, kind, namespaced });

export const GATEWAYCLASSES = ref<GatewayClass>('gatewayclasses', 'GatewayClass', 'v1', false);
export const GATEWAYS = ref<Gateway>('gateways', 'Gateway');
export const HTTPROUTES = ref<HTTPRoute>('httproutes', 'HTTPRoute');
export const GRPCROUTES = ref<GRPCRoute>('grpcroutes', 'GRPCRoute');
export const TLSROUTES = ref<TLSRoute>('tlsroutes', 'TLSRoute');
export const REFERENCEGRANTS = ref<ReferenceGrant>('referencegrants', 'ReferenceGrant', 'v1beta1');
