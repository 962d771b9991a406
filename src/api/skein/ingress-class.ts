/** Which Ingresses are ours to serve. */
import type { Ingress, IngressClass } from '../types/networking-v1.js';

export const CONTROLLER = 'skein.dev/ingress';

const DEFAULT = 'ingressclass.kubernetes.io/is-default-class';

/**
 * An Ingress is served if it names one of our classes. One that names none is served if our class is the default,
 * because it predates that class.
 */
export function isServed({ metadata, spec }: Ingress, classes: readonly IngressClass[]): boolean {
  if (metadata.deletionTimestamp !== undefined) return false;
  const ours = classes.filter((one) => one.spec?.controller === CONTROLLER);
  const name = spec?.ingressClassName ?? metadata.annotations?.['kubernetes.io/ingress.class'];
  if (name !== undefined) return ours.some((one) => one.metadata.name === name);
  return ours.some((one) => one.metadata.annotations?.[DEFAULT] === 'true');
}
