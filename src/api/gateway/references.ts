/** References across namespaces, which the other side must have granted. Pure. */
import type { ObjectReference, ReferenceGrant } from '../types/gateway-v1.js';

export const GATEWAY_GROUP = 'gateway.networking.k8s.io';

export interface Referrer {
  readonly kind: string;
  readonly namespace: string;
}

export function isGranted(
  grants: readonly ReferenceGrant[],
  from: Referrer,
  to: Required<Pick<ObjectReference, 'kind' | 'name' | 'namespace'>>,
): boolean {
  if (to.namespace === from.namespace) return true;
  return grants.some(
    ({ metadata, spec }) =>
      metadata.namespace === to.namespace &&
      spec.from.some(
        (one) => one.group === GATEWAY_GROUP && one.kind === from.kind && one.namespace === from.namespace,
      ) &&
      spec.to.some((one) => one.group === '' && one.kind === to.kind && (one.name ?? to.name) === to.name),
  );
}

export type Resolution =
  { readonly ok: true } | { readonly ok: false; readonly reason: string; readonly message: string };

/** Whether a route or Gateway may use a Service or Secret, and whether it is there. */
export function resolve(
  reference: ObjectReference,
  from: Referrer,
  wanted: {
    readonly kind: 'Service' | 'Secret';
    readonly missing: string;
    readonly wrongKind: string;
    readonly absent?: string;
  },
  grants: readonly ReferenceGrant[],
  exists: (namespace: string, name: string) => boolean,
): Resolution {
  const { group = '', kind = wanted.kind, name, namespace = from.namespace } = reference;
  const called = `${kind} ${namespace}/${name}`;
  if (group !== '' || kind !== wanted.kind) {
    const full = group === '' ? kind : `${kind}.${group}`;
    return { ok: false, reason: wanted.wrongKind, message: `${full} cannot be used here, only ${wanted.kind}` };
  }
  if (!isGranted(grants, from, { kind, name, namespace })) {
    const message = `no ReferenceGrant in namespace ${namespace} lets ${from.kind}s of ${from.namespace} use ${called}`;
    return { ok: false, reason: 'RefNotPermitted', message };
  }
  if (exists(namespace, name)) return { ok: true };
  return { ok: false, reason: wanted.missing, message: `${called} ${wanted.absent ?? 'does not exist'}` };
}
