/** Gateway API, `gateway.networking.k8s.io/v1`, as far as it is served here. What has a default always has a value. */
import type { Condition, LabelSelector, NamespacedMeta, ObjectMeta } from './meta-v1.js';

export interface GatewayClass {
  apiVersion?: string;
  kind?: string;
  metadata: ObjectMeta;
  spec: { controllerName: string; description?: string; parametersRef?: { group: string; kind: string; name: string } };
  status?: { conditions?: Condition[]; supportedFeatures?: { name: string }[] };
}

export interface Gateway {
  apiVersion?: string;
  kind?: string;
  metadata: NamespacedMeta;
  spec: {
    gatewayClassName: string;
    listeners: Listener[];
    addresses?: GatewayAddress[];
    infrastructure?: { parametersRef?: { group: string; kind: string; name: string } };
  };
  status?: GatewayStatus;
}

export interface GatewayAddress {
  type?: string;
  value?: string;
}

export interface GatewayStatus {
  addresses?: GatewayAddress[];
  conditions?: Condition[];
  listeners?: ListenerStatus[];
}

export interface ListenerStatus {
  name: string;
  supportedKinds?: RouteKind[];
  attachedRoutes: number;
  conditions: Condition[];
}

export interface RouteKind {
  group?: string;
  kind: string;
}

export interface Listener {
  name: string;
  hostname?: string;
  port: number;
  protocol: string;
  tls?: { mode?: 'Terminate' | 'Passthrough'; certificateRefs?: ObjectReference[] };
  allowedRoutes?: {
    namespaces?: { from?: 'All' | 'Selector' | 'Same'; selector?: LabelSelector };
    kinds?: RouteKind[];
  };
}

export interface ObjectReference {
  group?: string;
  kind?: string;
  name: string;
  namespace?: string;
}

export interface ParentReference extends ObjectReference {
  sectionName?: string;
  port?: number;
}

export interface BackendReference extends ObjectReference {
  port?: number;
  weight?: number;
}

export interface RouteParentStatus {
  parentRef: ParentReference;
  controllerName: string;
  conditions?: Condition[];
}

/** What all kinds of routes have. */
export interface AnyRoute<Rule = unknown> {
  apiVersion?: string;
  kind?: string;
  metadata: NamespacedMeta;
  spec: { parentRefs?: ParentReference[]; hostnames?: string[]; rules?: Rule[] };
  status?: { parents: RouteParentStatus[] };
}

export type HTTPRoute = AnyRoute<HTTPRouteRule>;
export type GRPCRoute = AnyRoute<GRPCRouteRule>;
export type TLSRoute = AnyRoute<{ name?: string; backendRefs?: BackendReference[] }>;

export interface HTTPRouteRule {
  name?: string;
  matches?: HTTPRouteMatch[];
  filters?: RouteFilter[];
  backendRefs?: (BackendReference & { filters?: RouteFilter[] })[];
  timeouts?: { request?: string; backendRequest?: string };
}

export interface ValueMatch {
  type?: 'Exact' | 'RegularExpression';
  name: string;
  value: string;
}

export interface HTTPRouteMatch {
  path?: { type?: 'Exact' | 'PathPrefix' | 'RegularExpression'; value?: string };
  headers?: ValueMatch[];
  queryParams?: ValueMatch[];
  method?: string;
}

export interface GRPCRouteRule {
  name?: string;
  matches?: {
    method?: { type?: 'Exact' | 'RegularExpression'; service?: string; method?: string };
    headers?: ValueMatch[];
  }[];
  filters?: RouteFilter[];
  backendRefs?: (BackendReference & { filters?: RouteFilter[] })[];
}

export interface HeaderModifier {
  set?: { name: string; value: string }[];
  add?: { name: string; value: string }[];
  remove?: string[];
}

export interface PathModifier {
  type: 'ReplaceFullPath' | 'ReplacePrefixMatch';
  replaceFullPath?: string;
  replacePrefixMatch?: string;
}

export interface RouteFilter {
  type: string;
  requestHeaderModifier?: HeaderModifier;
  responseHeaderModifier?: HeaderModifier;
  requestMirror?: {
    backendRef: BackendReference;
    percent?: number;
    fraction?: { numerator: number; denominator?: number };
  };
  requestRedirect?: { scheme?: string; hostname?: string; path?: PathModifier; port?: number; statusCode?: number };
  urlRewrite?: { hostname?: string; path?: PathModifier };
  cors?: {
    allowOrigins?: string[];
    allowMethods?: string[];
    allowHeaders?: string[];
    exposeHeaders?: string[];
    allowCredentials?: boolean;
    maxAge?: number;
  };
}

export interface ReferenceGrant {
  apiVersion?: string;
  kind?: string;
  metadata: NamespacedMeta;
  spec: {
    from: { group: string; kind: string; namespace: string }[];
    to: { group: string; kind: string; name?: string }[];
  };
}
