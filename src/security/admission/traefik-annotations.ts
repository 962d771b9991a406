/**
 * Warns that skein serves an Ingress without the restrictions of its Traefik annotations. Manifests for k3s often name
 * no class, so they get skein's. Earlier releases served them, so they are not refused.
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
    effects.warn(`skein serves this Ingress and ignores the annotation ${restriction}, so it restricts nobody`);
  },
};
