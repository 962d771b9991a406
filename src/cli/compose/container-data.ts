/**
 * Protects data that exists only in a running container. An `up` that did not read the image, as none of the first
 * releases did, gave its `VOLUME`s and anonymous volumes no claim. The pod that gets one starts without what was
 * written so far, so the user must ask for that.
 */
import type { KubeObject } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { recordedImages } from '../../compose/translate/images.js';
import { IMAGES_ANNOTATION } from '../../compose/translate/names.js';
import type { ServicePlan, Translation } from '../../compose/translate/translate.js';
import { containersOf, serviceOf, templateOf } from './changes.js';
import { isWorkload } from './project-client.js';

export interface Held {
  readonly service: ServicePlan;
  readonly paths: readonly string[];
  /** The files ask for another image, command, variable or file than it has. */
  readonly isChanged: boolean;
}

/** A digest that only this release adds to a tag is no change. */
function essenceOf(workload: KubeObject, { images }: ServicePlan) {
  const programs = containersOf(workload).map(({ image = '', command, args, envFrom }) => {
    const reference = images.find((wish) => image.startsWith(`${wish.reference}@`))?.reference ?? image;
    return { reference, command, args, envFrom };
  });
  const files = templateOf(workload)?.spec?.volumes?.flatMap(({ projected }) => projected?.sources ?? []) ?? [];
  const names = files.map(({ secret, configMap }) => (secret ?? configMap)?.name);
  return JSON.stringify([programs, names]);
}

/** A dry run reads no image, so it cannot tell. */
export function heldServices(
  { services }: Translation,
  existing: readonly KubeObject[],
  pods: readonly Pod[],
  isDryRun = false,
): Held[] {
  return services.flatMap((service) => {
    const isOwn = (object: KubeObject) => serviceOf(object) === serviceOf(service.workload);
    const isRead = (workload: KubeObject) => recordedImages([workload]).get(service.name)?.settings !== undefined;
    const live = existing.find((one) => isWorkload(one) && isOwn(one));
    const isRunning = pods.some((pod) => isOwn(pod) && pod.status?.phase === 'Running');
    if (!live || !isRunning || isRead(live)) return [];
    const volumes = templateOf(live)?.spec?.volumes ?? [];
    const kept = containersOf(live)
      .flatMap(({ volumeMounts = [] }) => volumeMounts)
      .filter(({ name }) => volumes.some((one) => one.name === name && (!one.emptyDir || one.emptyDir.medium)));
    const paths = service.unnamedPaths.filter((path) => kept.every(({ mountPath }) => mountPath !== path));
    // The first `up` of this release replaces most pods, whether their files have changed or not.
    const isEarlier = live.metadata.annotations?.[IMAGES_ANNOTATION] === undefined;
    if (isEarlier && !isRead(service.workload) && !isDryRun) paths.push("its image's VOLUMEs, if there are any,");
    const isChanged = essenceOf(live, service) !== essenceOf(service.workload, service);
    return paths.length > 0 ? [{ service, paths, isChanged }] : [];
  });
}

export const heldText = ({ paths, isChanged }: Held): string =>
  `what it wrote to ${paths.join(', ')} is only in its container, so it ${isChanged ? 'cannot be updated' : 'is left as it is'}. ` +
  'Save that data, run skein up --discard-container-data to give it a volume, and put the data back';

/** Without these services, and without the claims that only they would use. */
export function withoutHeld(translation: Translation, held: readonly Held[]): Translation {
  const names = new Set(held.map(({ service }) => service.name));
  const services = translation.services
    .filter(({ name }) => !names.has(name))
    .map((one) => ({ ...one, dependencies: one.dependencies.filter(({ service }) => !names.has(service)) }));
  const used = services.flatMap(({ workload }) => templateOf(workload)?.spec?.volumes ?? []);
  const claims = translation.claims.filter(({ object }) =>
    used.some(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === object.metadata.name),
  );
  return { ...translation, services, claims };
}
