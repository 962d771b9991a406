/** Which Ingresses are ours to serve. */
import type { Ingress, IngressClass } from '../types/networking-v1.js';
import { dns1123Subdomain } from '../names.js';
import { ALIASES, aliasesOf } from './class-aliases.js';

export const CONTROLLER = 'skein.dev/ingress';

/** The class of the Ingresses and Gateways in the copy of a namespace. No controller serves it, on purpose. */
export const STOPPED_CLASS = 'stopped.backup.skein.dev';

const DEFAULT = 'ingressclass.kubernetes.io/is-default-class';

const TRAEFIK = 'traefik.ingress.kubernetes.io/router.';
const PUBLIC_ENTRY_POINTS = new Set(['web', 'websecure']);

const classNameOf = ({ metadata, spec }: Ingress) =>
  spec?.ingressClassName ?? metadata.annotations?.['kubernetes.io/ingress.class'];

const isOurs = ({ spec }: IngressClass) => spec?.controller === CONTROLLER;

/** The annotation by which Traefik may restrict access. To serve the Ingress without it would open it to everyone. */
export function restrictionOf({ metadata: { annotations = {} } }: Ingress): string | undefined {
  const entryPoints = annotations[`${TRAEFIK}entrypoints`]?.split(',') ?? [];
  if (entryPoints.some((name) => !PUBLIC_ENTRY_POINTS.has(name.trim()))) return `${TRAEFIK}entrypoints`;
  return [`${TRAEFIK}middlewares`, `${TRAEFIK}tls.options`].find((key) => annotations[key]);
}

/**
 * An Ingress is served if it names one of our classes, or an alias while no class has that name. One that names none is
 * served if our class is the default, because it predates that class.
 */
export function isServed(ingress: Ingress, classes: readonly IngressClass[]): boolean {
  if (ingress.metadata.deletionTimestamp !== undefined) return false;
  const name = classNameOf(ingress);
  if (name === undefined) return classes.some((one) => isOurs(one) && one.metadata.annotations?.[DEFAULT] === 'true');
  const named = classes.find((one) => one.metadata.name === name);
  if (named) return isOurs(named);
  return classes.some((one) => isOurs(one) && aliasesOf(one).includes(name)) && restrictionOf(ingress) === undefined;
}

/** What to do about an Ingress that is not served; undefined unless the reason is that its class does not exist. */
export function missingClassAdvice(ingress: Ingress, classes: readonly IngressClass[]): string | undefined {
  const name = classNameOf(ingress);
  const own = classes.find(isOurs);
  if (name === STOPPED_CLASS) return undefined;
  if (name === undefined || !own || classes.some((one) => one.metadata.name === name)) return undefined;
  // The annotation is free text, which must not get into a command.
  if (dns1123Subdomain(name).length > 0) return 'The annotation kubernetes.io/ingress.class names no IngressClass.';
  const start = `IngressClass "${name}" does not exist. Install its controller`;
  const restriction = restrictionOf(ingress);
  if (restriction) return `${start}: no alias applies, because skein cannot enforce the annotation ${restriction}.`;
  const command = `kubectl annotate --overwrite ingressclass ${own.metadata.name} ${ALIASES}=${[...aliasesOf(own), name].join()}`;
  return `${start}, use the class "${own.metadata.name}", or serve all Ingresses of this class with: ${command}`;
}
