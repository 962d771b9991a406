/**
 * What becomes of the listeners of all Gateways of ours: they share the nodes' ports, so the older one has a port that
 * two want differently. Pure.
 */
import { ownValue } from '../../base/own-value.js';
import { keyOf } from '../object.js';
import type { Secret } from '../types/core-v1.js';
import type { Gateway, Listener, ReferenceGrant, RouteKind } from '../types/gateway-v1.js';
import { GATEWAY_GROUP, resolve, type Resolution } from './references.js';

export type RouteKindName = 'HTTPRoute' | 'GRPCRoute' | 'TLSRoute';

const KINDS: Readonly<Record<string, readonly RouteKindName[]>> = {
  HTTP: ['HTTPRoute', 'GRPCRoute'],
  HTTPS: ['HTTPRoute', 'GRPCRoute'],
  TLS: ['TLSRoute'],
};

export interface ListenerView {
  readonly gateway: Gateway;
  readonly listener: Listener;
  readonly kinds: readonly RouteKindName[];
  /** Secrets that can be used. */
  readonly certificates: readonly Secret[];
  readonly accepted: Resolution;
  readonly resolved: Resolution;
  /** Another listener of the same Gateway wants the same in another way. */
  readonly conflict: Resolution;
}

export interface ListenerRules {
  readonly grants: readonly ReferenceGrant[];
  readonly secretOf: (namespace: string, name: string) => Secret | undefined;
  /** Ports that the machines need themselves. */
  readonly reservedPorts: ReadonlySet<number>;
}

const OK: Resolution = { ok: true };
const no = (reason: string, message: string): Resolution => ({ ok: false, reason, message });

export const isUsable = ({ accepted, conflict }: ListenerView) => accepted.ok && conflict.ok;

export function viewListeners(gateways: readonly Gateway[], rules: ListenerRules): ListenerView[] {
  /** Protocol of each port, and who has it. */
  const ports = new Map<number, { readonly plain: boolean; readonly owner: string }>();
  const ageOf = ({ metadata }: Gateway) => `${metadata.creationTimestamp ?? ''} ${keyOf({ metadata })}`;
  return gateways
    .toSorted((a, b) => (ageOf(a) < ageOf(b) ? -1 : 1))
    .flatMap((gateway) => {
      const seen = new Set<string>();
      return gateway.spec.listeners.map((listener): ListenerView => {
        const { port, protocol, hostname = '' } = listener;
        const owner = keyOf(gateway);
        const known = ownValue(KINDS, protocol);
        const { kinds, invalid } = kindsOf(listener.allowedRoutes?.kinds, known ?? []);
        const { certificates, resolved } = certificatesOf(gateway, listener, rules);
        const view = { gateway, listener, kinds, certificates, conflict: OK };
        const wrongKind = invalid
          ? no('InvalidRouteKinds', `${invalid} is not a route kind that ${protocol} listeners support`)
          : resolved;
        if (!known) {
          const message = `protocol ${protocol} is not supported; use HTTP, HTTPS or TLS`;
          return { ...view, accepted: no('UnsupportedProtocol', message), resolved: wrongKind };
        }
        if (protocol === 'TLS' && listener.tls?.mode !== 'Passthrough') {
          const message = 'TLS listeners support only Passthrough; use HTTPS to terminate TLS';
          return { ...view, accepted: no('UnsupportedProtocol', message), resolved: wrongKind };
        }
        const parameters = gateway.spec.infrastructure?.parametersRef;
        if (parameters) return { ...view, accepted: no('Pending', unknownParameters(parameters)), resolved: wrongKind };
        const plain = protocol === 'HTTP';
        const taken = ports.get(port);
        const place = `${port} ${protocol} ${hostname}`;
        const valid = Number.isInteger(port) && port >= 1 && port <= 65_535;
        if (!valid || rules.reservedPorts.has(port)) {
          const message = `port ${port} is ${valid ? 'reserved for the machines themselves' : 'not a valid port'}`;
          return { ...view, accepted: no('PortUnavailable', message), resolved: wrongKind };
        }
        if (taken && taken.plain !== plain) {
          const message = `port ${port} is used ${taken.plain ? 'without' : 'with'} TLS by Gateway ${taken.owner}`;
          if (taken.owner !== owner) return { ...view, accepted: no('PortUnavailable', message), resolved: wrongKind };
          return { ...view, accepted: OK, resolved: wrongKind, conflict: no('ProtocolConflict', message) };
        }
        if (seen.has(place)) {
          const conflict = no('HostnameConflict', `another listener has port ${port} and host "${hostname}"`);
          return { ...view, accepted: OK, resolved: wrongKind, conflict };
        }
        seen.add(place);
        ports.set(port, taken ?? { plain, owner });
        return { ...view, accepted: OK, resolved: wrongKind };
      });
    });
}

/** There are none that a Gateway could have here. */
export const unknownParameters = ({ group, kind, name }: { group: string; kind: string; name: string }) =>
  `parameters of the kind ${kind}.${group} are not known: ${name}`;

function kindsOf(allowed: readonly RouteKind[] | undefined, known: readonly RouteKindName[]) {
  if (!allowed || allowed.length === 0) return { kinds: known, invalid: undefined };
  const isKnown = ({ group = GATEWAY_GROUP, kind }: RouteKind) =>
    group === GATEWAY_GROUP && known.some((one) => one === kind);
  return {
    kinds: known.filter((one) => allowed.some((entry) => isKnown(entry) && entry.kind === one)),
    invalid: allowed.find((entry) => !isKnown(entry))?.kind,
  };
}

function certificatesOf({ metadata }: Gateway, { protocol, tls }: Listener, { grants, secretOf }: ListenerRules) {
  const certificates: Secret[] = [];
  let resolved: Resolution = OK;
  if (protocol !== 'HTTPS') return { certificates, resolved };
  const from = { kind: 'Gateway', namespace: metadata.namespace ?? '' };
  const wrong = 'InvalidCertificateRef';
  const absent = 'does not exist, or has no certificate and key';
  const wanted = { kind: 'Secret', missing: wrong, wrongKind: wrong, absent } as const;
  for (const reference of tls?.certificateRefs ?? []) {
    const found = resolve(reference, from, wanted, grants, (namespace, name) => isTls(secretOf(namespace, name)));
    const secret = secretOf(reference.namespace ?? from.namespace, reference.name);
    if (found.ok && secret) certificates.push(secret);
    else if (resolved.ok) resolved = found;
  }
  if (resolved.ok && certificates.length === 0) resolved = no(wrong, 'the listener names no certificate');
  return { certificates, resolved };
}

/** Whether the Secret's two parts look like PEM; the proxy does the thorough check. */
function isTls(secret: Secret | undefined): boolean {
  const holds = (key: string, text: string) =>
    Buffer.from(secret?.data?.[key] ?? '', 'base64')
      .toString('latin1')
      .includes(text);
  return holds('tls.crt', '-----BEGIN CERTIFICATE-----') && holds('tls.key', 'PRIVATE KEY-----');
}
