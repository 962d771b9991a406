/** Identifies the object behind an entry of the routing table. Pure. */
import { keyOf, type KubeObject } from '../../api/object.js';
import type { Origin } from './routes.js';

/** An Ingress has no `kind` here. */
export function originOf(object: KubeObject, kind?: string, gateway?: KubeObject): Origin {
  const { namespace = '', creationTimestamp = '' } = object.metadata;
  return {
    owner: kind === undefined ? keyOf(object) : `${kind}/${keyOf(object)}`,
    namespace,
    age: `${creationTimestamp} ${keyOf(object)}`,
    gateway: gateway && keyOf(gateway),
  };
}
