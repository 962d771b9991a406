/** What a worker gets in addition when it serves Ingresses: the routes, and only the Secrets that they name. */
import { GATEWAY_ADDRESSES } from '../../../api/gateway/addresses.js';
import {
  GATEWAYCLASSES,
  GATEWAYS,
  GRPCROUTES,
  HTTPROUTES,
  REFERENCEGRANTS,
  TLSROUTES,
} from '../../../api/gateway/resources.js';
import type { KubeObject } from '../../../api/object.js';
import {
  CONFIGMAPS,
  groupResourceOf,
  INGRESSCLASSES,
  INGRESSES,
  SECRETS,
  type ResourceRef,
} from '../../../api/resource.js';
import type { Gateway, ReferenceGrant } from '../../../api/types/gateway-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { feedKey } from '../../../api/workers/protocol.js';
import type { ObjectReader } from '../../../store/object-store.js';
import { keyIn } from './shared-objects.js';

export const ROUTING_RESOURCES: readonly ResourceRef[] = [
  INGRESSCLASSES,
  GATEWAYCLASSES,
  REFERENCEGRANTS,
  INGRESSES,
  GATEWAYS,
  HTTPROUTES,
  GRPCROUTES,
  TLSROUTES,
];
const CHALLENGES = { namespace: 'kube-system', name: 'skein-acme-challenges' };

/** Returns objects by `feedKey`, with undefined for those that are referenced but absent. */
export function ingressObjects(reader: Pick<ObjectReader, 'get' | 'list'>): Map<string, KubeObject | undefined> {
  const objects = new Map<string, KubeObject | undefined>();
  const all = <T>({ group, resource }: ResourceRef, namespace?: string) =>
    reader.list(group, resource, namespace) as readonly T[];
  const add = (of: ResourceRef, namespace: string, name: string | undefined) => {
    if (!name) return;
    const object = reader.get({ group: of.group, resource: of.resource, namespace, name });
    objects.set(feedKey(groupResourceOf(of), namespace, name), object);
  };
  const isGranted = (from: string, namespace: string, name: string) =>
    all<ReferenceGrant>(REFERENCEGRANTS, namespace).some(
      ({ spec }) =>
        spec.from.some((one) => one.kind === GATEWAYS.kind && one.namespace === from) &&
        spec.to.some((one) => one.kind === SECRETS.kind && (!one.name || one.name === name)),
    );

  for (const { namespace, name } of [CHALLENGES, GATEWAY_ADDRESSES]) add(CONFIGMAPS, namespace, name);
  for (const { metadata, spec } of all<Ingress>(INGRESSES)) {
    const { namespace = '', annotations = {} } = metadata;
    for (const { secretName } of spec?.tls ?? []) add(SECRETS, namespace, secretName);
    for (const [key, value] of Object.entries(annotations)) {
      if (key.endsWith('/auth-secret')) add(SECRETS, namespace, value.slice(value.indexOf('/') + 1));
    }
  }
  for (const { metadata, spec } of all<Gateway>(GATEWAYS)) {
    const own = metadata.namespace ?? '';
    for (const { namespace = own, name } of spec.listeners.flatMap(({ tls }) => tls?.certificateRefs ?? [])) {
      if (namespace === own || isGranted(own, namespace, name)) add(SECRETS, namespace, name);
    }
  }
  for (const of of ROUTING_RESOURCES) for (const object of all<KubeObject>(of)) objects.set(keyIn(of, object), object);
  return objects;
}
