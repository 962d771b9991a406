/**
 * Warns that an Ingress is closed, because skein cannot apply the restrictions of its Traefik annotations. Manifests
 * for k3s often name no class, so they get skein's.
 */
import { isServed, restrictionOf } from '../../api/skein/ingress-class.js';
import type { Ingress, IngressClass } from '../../api/types/networking-v1.js';
import type { AdmissionPlugin } from './admission.js';

const NETWORKING = 'networking.k8s.io';

export const traefikAnnotationWarning: AdmissionPlugin = {
  name: 'TraefikAnnotationWarning',
  handles: ({ resource, group, subresource, object }) =>
    resource === 'ingresses' && group === NETWORKING && subresource === '' && object !== undefined,
  validate({ object, effects }, lookups) {
    const restriction = restrictionOf(object as Ingress);
    if (restriction === undefined) return;
    if (!isServed(object as Ingress, lookups.list(NETWORKING, 'ingressclasses') as readonly IngressClass[])) return;
    effects.warn(`this Ingress answers 503, because skein cannot apply the annotation ${restriction}`);
  },
};
