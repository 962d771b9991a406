/** What a worker gets in addition when it serves Ingresses: the routes, and only the Secrets that they name. */
import { GATEWAY_ADDRESSES } from '../../../api/gateway/addresses.js';
import { HOST_RECORD } from '../../../api/gateway/host-record.js';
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
import type { Ingress } from '../../../api/types/networking-v1.js';
import { feedKey } from '../../../api/workers/protocol.js';
import { sealed, type TenantWork } from '../../../client/tenant-work.js';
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
export function ingressObjects(reader: Pick<ObjectReader, 'get' | 'list'>, tenants: TenantWork) {
  type Entry = readonly [key: string, object: KubeObject | undefined];
  const all = <T extends KubeObject>({ group, resource }: ResourceRef<T>) =>
    sealed<T>(reader.list({ group, resource }));
  const find = (of: ResourceRef, namespace: string, name: string): Entry => [
    feedKey(groupResourceOf(of), namespace, name),
    reader.get({ group: of.group, resource: of.resource, namespace, name }),
  ];
  const isGranted = (from: string, namespace: string, name: string) =>
    reader
      .list(REFERENCEGRANTS, namespace)
      .some(
        ({ spec }) =>
          spec.from.some((one) => one.kind === GATEWAYS.kind && one.namespace === from) &&
          spec.to.some((one) => one.kind === SECRETS.kind && (!one.name || one.name === name)),
      );
  const lists = { ingresses: all(INGRESSES), gateways: all(GATEWAYS) };
  const secrets = tenants.scan(lists, ({ ingresses, gateways }, own) => [
    ...ingresses.flatMap(secretsOf).map((name) => find(SECRETS, own, name)),
    ...gateways
      .flatMap(({ spec }) => spec.listeners.flatMap(({ tls }) => tls?.certificateRefs ?? []))
      .filter(({ namespace = own, name }) => namespace === own || isGranted(own, namespace, name))
      .map(({ namespace = own, name }) => find(SECRETS, namespace, name)),
  ]);
  // The routes of a suspended namespace are sent too, or another namespace could take over their hosts.
  const routes = ROUTING_RESOURCES.flatMap((of) => reader.list(of).map((object): Entry => [keyIn(of, object), object]));
  const maps = [CHALLENGES, GATEWAY_ADDRESSES, HOST_RECORD].map(({ namespace, name }) =>
    find(CONFIGMAPS, namespace, name),
  );
  return new Map([...maps, ...secrets.results, ...routes]);
}

const secretsOf = ({ metadata: { annotations = {} }, spec }: Ingress): string[] => [
  ...(spec?.tls ?? []).flatMap(({ secretName }) => secretName || []),
  ...Object.entries(annotations).flatMap(([key, value]) =>
    key.endsWith('/auth-secret') ? value.slice(value.indexOf('/') + 1) : [],
  ),
];
