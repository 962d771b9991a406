/**
 * Every node answers challenges for every host, so the ACME server cannot distinguish namespaces. A namespace therefore
 * gets a certificate only for a host that is recorded as its own, or else that no older object of another namespace
 * serves. Pure.
 */
import { keyOf, type KubeObject } from '../object.js';
import type { AnyRoute, Gateway } from '../types/gateway-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import type { HostOwners } from './host-record.js';

export type MayUseHost = (namespace: string, host: string) => boolean;

export function hostOwners(
  ingresses: readonly Ingress[],
  gateways: readonly Gateway[],
  routes: readonly AnyRoute[],
  recorded: HostOwners = new Map(),
): MayUseHost {
  const owners = new Map<string, { readonly age: string; readonly namespaces: readonly (string | undefined)[] }>();
  // Any object of the owner takes the place of this entry.
  for (const [host, { namespace }] of recorded) owners.set(host, { age: '~', namespaces: [namespace] });
  const claim = (
    object: KubeObject,
    hosts: readonly (string | undefined)[],
    others: readonly (string | undefined)[] = [],
  ) => {
    const age = `${object.metadata.creationTimestamp ?? ''} ${keyOf(object)}`;
    for (const host of hosts) {
      if (!host || (owners.get(host)?.age ?? age) < age) continue;
      if ((recorded.get(host) ?? object.metadata).namespace !== object.metadata.namespace) continue;
      owners.set(host, { age, namespaces: [object.metadata.namespace, ...others] });
    }
  };
  for (const ingress of ingresses)
    claim(
      ingress,
      (ingress.spec?.rules ?? []).map(({ host }) => host),
    );
  for (const gateway of gateways)
    claim(
      gateway,
      gateway.spec.listeners.map(({ hostname }) => hostname),
    );
  // The Gateway of a route terminates TLS for it.
  for (const route of routes)
    claim(
      route,
      route.spec.hostnames ?? [],
      (route.spec.parentRefs ?? []).map(({ namespace }) => namespace),
    );
  return (namespace, host) => {
    const owner = owners.get(host) ?? owners.get(host.replace(/^[^.]+/, '*'));
    return owner === undefined || owner.namespaces.includes(namespace);
  };
}
