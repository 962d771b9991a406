/**
 * The routing table: what Ingresses and Gateway API objects are translated to, and what HAProxy's configuration is
 * rendered from.
 */

/** The object that an entry of the table comes from. */
export interface Origin {
  /** `namespace/name` of an Ingress, `Kind/namespace/name` of other objects. */
  readonly owner: string;
  readonly namespace: string;
  /** Sorts older objects first. */
  readonly age: string;
  /** `namespace/name` of the Gateway that admitted it. Routes of one Gateway share its hosts. */
  readonly gateway?: string | undefined;
}

/** A port of a Service, and its share of the requests. */
export interface Target {
  /** `namespace/name` */
  readonly service: string;
  readonly port: number | string;
  readonly weight: number;
}

export interface RouteOptions {
  /** How the pods speak: HTTP/1.1, HTTP/2 in clear (gRPC), or either in TLS whose certificate is not verified. */
  readonly protocol?: 'http' | 'h2c' | 'https' | 'h2';
  /** Instead of the pods; `$host`, `$request_uri` and `$scheme` stand for the request's. */
  readonly redirect?: { readonly code: 301 | 302 | 303 | 307 | 308; readonly location: string };
  /** Where a request for `/` is sent. */
  readonly appRoot?: string;
  /** Where a request is sent instead, part by part; what is not named stays as it is. */
  readonly redirectTo?: {
    readonly code: number;
    readonly scheme?: string;
    readonly host?: string;
    readonly port?: number;
  };
  /** The whole path, or what it begins with, becomes another one: before a redirect too. */
  readonly replacePath?: { readonly prefix?: string; readonly by: string };
  /** The path becomes `target`, with `$1` and so on from `pattern`. */
  readonly rewrite?: { readonly pattern: string; readonly target: string };
  /** Addresses and networks that may ask, or may not. */
  readonly allow?: readonly string[];
  readonly deny?: readonly string[];
  readonly auth?: { readonly realm: string; readonly users: readonly (readonly [name: string, hash: string])[] };
  readonly forwardAuth?: ForwardAuth;
  /** Every request gets 503, because an access control that the route asks for cannot be applied. */
  readonly closed?: boolean;
  /** ACME challenges get 404, because the host belongs to another namespace. */
  readonly refusesAcme?: boolean;
  readonly maxBodyBytes?: number;
  readonly connectTimeoutMs?: number;
  readonly readTimeoutMs?: number;
  /** A client keeps its pod by a cookie. */
  readonly affinity?: {
    readonly cookie: string;
    readonly maxAgeSeconds?: number;
    readonly sameSite?: string;
    readonly secure?: boolean;
    readonly path?: string;
    readonly domain?: string;
  };
  readonly cors?: {
    readonly origins: readonly string[];
    /**
     * ingress-nginx answers the origin `*` with `*` and lets a wildcard stand for one label; Gateway API echoes the
     * origin and allows any depth.
     */
    readonly dialect: 'nginx' | 'gateway';
    readonly methods: string;
    readonly headers: string;
    readonly expose?: string;
    readonly credentials: boolean;
    readonly maxAgeSeconds: number;
  };
  /** The host that is sent to the pods. */
  readonly host?: string;
  readonly requestHeaders?: readonly (readonly [name: string, value: string])[];
  readonly responseHeaders?: readonly (readonly [name: string, value: string])[];
  readonly requestChange?: HeaderChange;
  readonly responseChange?: HeaderChange;
  /** Targets that also receive a percentage of the requests; their responses are not awaited. */
  readonly mirrors?: readonly { readonly target: Target; readonly percent: number }[];
  /** The share of requests, from 0 to 1, whose pods are not permitted or unknown: they get a 500 response. */
  readonly failing?: number;
  readonly balance?: 'roundrobin' | 'leastconn' | 'source' | 'uri';
  readonly limits?: RateLimits;
}

/** Limits for each client address. */
export interface RateLimits {
  /** Routes with the same zone share their counters. */
  readonly zone: string;
  readonly perSecond?: number;
  readonly perMinute?: number;
  readonly connections?: number;
  /** A burst may be this many times the rate. */
  readonly burstMultiplier: number;
  readonly exempt: readonly string[];
}

/** An external authentication service (`auth-url`). */
export interface ForwardAuth {
  readonly tls: boolean;
  /** `$host` is the request's own, which is served here too. */
  readonly host: string;
  /** The usual one by default. */
  readonly port?: number;
  /** The pods behind `host`; without them the name is resolved. */
  readonly target?: Target;
  /** The path with the query. Here and in the next two, nginx variables stand for the request's values. */
  readonly path: string;
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'DELETE';
  /** Where those are sent whom it does not know. */
  readonly signIn?: string;
  /** Where they are to come back to. */
  readonly redirect?: string;
  /** The headers of the authenticator's response that are passed to the pods. */
  readonly headers: readonly string[];
}

export interface HeaderChange {
  readonly set: readonly (readonly [name: string, value: string])[];
  readonly add: readonly (readonly [name: string, value: string])[];
  readonly remove: readonly string[];
}

/** What a request must have beside host and path. Patterns have to fit the whole value. */
export interface Condition {
  readonly of: 'method' | 'header' | 'query';
  readonly name: string;
  readonly value: string;
  readonly pattern?: boolean;
}

export interface Route {
  readonly origin: Origin;
  /** Added by an alias, a default backend or a www redirect, so it never applies to another namespace's host. */
  readonly implicit?: boolean;
  /** Plain requests are redirected to https. */
  readonly httpsRedirect?: boolean;
  /** `example.com`, `*.example.com`, or `*` for every host without routes of its own. */
  readonly host: string;
  readonly path: string;
  readonly match: 'exact' | 'prefix' | 'regex';
  readonly ports: readonly number[];
  /** Matches only requests to this address; by default, to any address that is not a dedicated one. */
  readonly at?: string | undefined;
  /** A wildcard is for names of any depth, a pattern for the whole path, in the letters' case. */
  readonly strict?: boolean;
  /** All conditions must hold. Where several routes have one path, the one with more conditions comes first. */
  readonly conditions?: readonly Condition[];
  readonly targets: readonly Target[];
  readonly options: RouteOptions;
  readonly canary?: Canary | undefined;
}

export interface Canary {
  readonly origin: Origin;
  readonly targets: readonly Target[];
  /** Of `total` requests that no header or cookie decides, `weight` go to the canary. */
  readonly weight: number;
  readonly total: number;
  readonly header?: { readonly name: string; readonly value?: string; readonly pattern?: string };
  readonly cookie?: string;
}

export interface Certificate {
  readonly origin: Origin;
  /** `namespace/name` of the Secret. */
  readonly secret: string;
  /** Certificate, chain and key. */
  readonly pem: string;
  /** `rsa`, `ec`, …: a host can have one certificate of each type. */
  readonly keyType: string;
  readonly hosts: readonly string[];
  /** The hosts were taken from the certificate, because the object names none. */
  readonly implicit?: boolean;
  readonly port: number;
}

/** TLS connections that are forwarded to pods without being terminated, chosen by SNI. */
export interface Passthrough {
  readonly origin: Origin;
  readonly port: number;
  readonly host: string;
  readonly targets: readonly Target[];
}

/** The host of a Gateway's listener. Even without routes, no wildcard answers for it. */
export interface ListenerHost {
  readonly origin: Origin;
  readonly port: number;
  readonly host: string;
  readonly at?: string | undefined;
}

export interface ListenPort {
  readonly port: number;
  readonly tls: boolean;
}

/** Something that an object asks for and does not get; becomes an Event on it. */
export interface Problem {
  readonly owner: string;
  readonly reason: string;
  readonly message: string;
}

export interface RoutingTable {
  readonly routes: readonly Route[];
  readonly certificates: readonly Certificate[];
  readonly passthroughs: readonly Passthrough[];
  readonly hosts: readonly ListenerHost[];
  readonly ports: readonly ListenPort[];
  readonly problems: readonly Problem[];
  /** Responses to ACME HTTP-01 challenges, by token. */
  readonly challenges?: ReadonlyMap<string, string>;
}

/** A certificate is rejected on its own, without the routes of the object that refers to it. */
export const certificateOwner = ({ origin, secret }: Certificate): string => `${origin.owner} ${secret}`;

export const oldestFirst = <T extends { readonly origin: Origin }>(entries: readonly T[]): T[] =>
  entries.toSorted((a, b) => Number(a.origin.age > b.origin.age) - Number(a.origin.age < b.origin.age));

export const hasAccessControl = ({ forwardAuth, auth, allow, deny, closed }: RouteOptions): boolean =>
  [forwardAuth, auth, allow, deny, closed].some((one) => one !== undefined);

/** Routes that one object may expand to: its hosts times its paths. */
export const MAX_ROUTES_PER_OBJECT = 10_000;
