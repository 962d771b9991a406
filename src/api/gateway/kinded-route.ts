/** A route of the Gateway API together with its kind. */
import type { Stored } from '../object.js';
import type { GRPCRoute } from '../types/gateway-v1.js';
import type { HTTPRoute } from '../types/gateway-v1.js';
import type { TLSRoute } from '../types/gateway-v1.js';

export type KindedRoute =
  | { readonly kind: 'HTTPRoute'; readonly route: Stored<HTTPRoute> }
  | { readonly kind: 'GRPCRoute'; readonly route: Stored<GRPCRoute> }
  | { readonly kind: 'TLSRoute'; readonly route: Stored<TLSRoute> };
