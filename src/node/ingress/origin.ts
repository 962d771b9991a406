/** Identifies the object behind an entry of the routing table. Pure. */
import { keyOf, type KubeObject } from '../../api/object.js';
import { ingressAnnotations, listOf } from './annotations.js';
import type { Origin } from './routes.js';

/** An Ingress has no `kind` here. For a route, the Gateway decides whom its hosts are shared with. */
export function originOf(object: KubeObject, kind?: string, gateway?: KubeObject): Origin {
  const { namespace = '', creationTimestamp = '' } = object.metadata;
  const sharedWith = ingressAnnotations((gateway ?? object).metadata.annotations).get('shared-with');
  return {
    owner: kind === undefined ? keyOf(object) : `${kind}/${keyOf(object)}`,
    namespace,
    age: `${creationTimestamp} ${keyOf(object)}`,
    gateway: gateway && keyOf(gateway),
    sharedWith: sharedWith === undefined ? undefined : listOf(sharedWith),
  };
}
