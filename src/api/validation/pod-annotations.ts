/** Rules of the annotations that Kubernetes or skein itself reads on a pod. */
import type { DeepReadonly } from '../object.js';
import type { PodSpec } from '../types/core-v1.js';
import { APPARMOR_ANNOTATION, appArmorProfileOf } from '../strategy/apparmor.js';
import type { FieldErrors } from './field-errors.js';
import { parseSleepAfter, SLEEP_AFTER, SLEEP_AFTER_RULE } from '../skein/sleep.js';

type Annotations = Readonly<Record<string, string>> | undefined;

const MIRROR = 'kubernetes.io/config.mirror';
const DELETION_COST = 'controller.kubernetes.io/pod-deletion-cost';
const TOLERATIONS = 'scheduler.alpha.kubernetes.io/tolerations';
const SECCOMP_POD = 'seccomp.security.alpha.kubernetes.io/pod';
const SECCOMP_CONTAINER = 'container.seccomp.security.alpha.kubernetes.io/';

const isInt32 = (text: string) => /^(0|-\d{1,10}|[1-9]\d{0,9})$/.test(text) && (Number(text) | 0) === Number(text);
const isSeccompProfile = (text: string) =>
  ['runtime/default', 'docker/default', 'unconfined'].includes(text) || text.startsWith('localhost/');

function isJsonList(text: string): boolean {
  try {
    return Array.isArray(JSON.parse(text) ?? []);
  } catch {
    return false;
  }
}

export function validatePodAnnotations(
  errors: FieldErrors,
  at: string,
  annotations: Annotations,
  spec: DeepReadonly<PodSpec> | undefined,
): void {
  let containers: ReadonlySet<string> | undefined;
  for (const [key, value] of Object.entries(annotations ?? {})) {
    const field = `${at}[${key}]`;
    if (key === MIRROR && !spec?.nodeName) {
      errors.invalid(field, value, 'must set spec.nodeName if mirror pod annotation is set');
    } else if (key === DELETION_COST && !isInt32(value)) errors.invalid(field, value, 'must be a 32bit integer');
    else if (key === SLEEP_AFTER && !parseSleepAfter(value)) errors.invalid(field, value, SLEEP_AFTER_RULE);
    else if (key === TOLERATIONS && value !== '' && !isJsonList(value)) errors.invalid(at, key, 'must be a JSON list');
    else if ((key === SECCOMP_POD || key.startsWith(SECCOMP_CONTAINER)) && !isSeccompProfile(value)) {
      errors.invalid(`${at}.${key}`, value, 'must be a valid seccomp profile');
    } else if (key.startsWith(APPARMOR_ANNOTATION)) {
      const lists = [spec?.containers, spec?.initContainers, spec?.ephemeralContainers];
      containers ??= new Set(lists.flatMap((list) => (list ?? []).map(({ name }) => name)));
      const container = key.slice(APPARMOR_ANNOTATION.length);
      if (!containers.has(container)) errors.invalid(field, container, 'container not found');
      if (value !== '' && !appArmorProfileOf(value)) {
        errors.invalid(field, value, `invalid AppArmor profile name: ${JSON.stringify(value)}`);
      }
    }
  }
}

/** Annotations that control how a pod runs are as immutable as its spec. */
export function validatePodAnnotationsUpdate(errors: FieldErrors, now: Annotations, before: Annotations): void {
  for (const key of Object.keys({ ...now, ...before })) {
    if (now?.[key] === before?.[key] || (key !== MIRROR && !key.startsWith(APPARMOR_ANNOTATION))) continue;
    const verb = before?.[key] === undefined ? 'add' : 'remove or update';
    const what = key === MIRROR ? 'mirror pod annotation' : 'AppArmor annotations';
    errors.forbidden(`metadata.annotations[${key}]`, `may not ${verb} ${what}`);
  }
}
