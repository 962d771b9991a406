/** Which hosts Ingresses and Gateways serve with which Secret. Pure. */
import { GATEWAY_CONTROLLER } from './attachment.js';
import type { Gateway, GatewayClass } from '../types/gateway-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import type { KubeObject } from '../object.js';

/** An object that names a Secret for hosts that it serves. */
export interface TlsUser {
  readonly object: KubeObject;
  readonly secretName: string | undefined;
  readonly hosts: readonly string[];
}

/** A `tls` entry without hosts applies to the hosts of the rules. */
export function ingressUsers(ingress: Ingress): TlsUser[] {
  const ruled = (ingress.spec?.rules ?? []).flatMap(({ host }) => (host ? [host] : []));
  return (ingress.spec?.tls ?? []).map(({ secretName, hosts = [] }) => ({
    object: ingress,
    secretName,
    hosts: hosts.length > 0 ? hosts : ruled,
  }));
}

/** The first certificate of a listener is the one that is got; a Secret of another namespace is that one's own. */
export function gatewayUsers(gateway: Gateway, classes: readonly GatewayClass[]): TlsUser[] {
  const served = classes.some(
    ({ metadata, spec }) =>
      metadata.name === gateway.spec.gatewayClassName && spec.controllerName === GATEWAY_CONTROLLER,
  );
  if (!served) return [];
  return gateway.spec.listeners
    .filter(({ protocol, tls }) => protocol === 'HTTPS' && tls?.mode !== 'Passthrough')
    .map(({ hostname, tls }) => {
      const secret = tls?.certificateRefs?.find(
        ({ kind = 'Secret', namespace = gateway.metadata.namespace }) =>
          kind === 'Secret' && namespace === gateway.metadata.namespace,
      );
      return { object: gateway, secretName: secret?.name, hosts: hostname ? [hostname] : [] };
    });
}
