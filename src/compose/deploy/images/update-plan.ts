/** What `skein update` deploys: the last version that worked, with other images. Pure. */
import type { KubeObject } from '../../../api/object.js';
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import { sameJson } from '../../../base/same-json.js';
import { imageRecord, pinnedName, recordedImages, type ImageWish } from '../../translate/images.js';
import {
  IMAGES_ANNOTATION,
  objectName,
  PROJECT_LABEL,
  SERVICE_LABEL,
  shortHash,
  VERSION_ANNOTATION,
} from '../../translate/names.js';
import type { KnownImage } from '../../translate/options.js';
import type { ServicePlan } from '../../translate/translate.js';
import { containersOf, serviceOf, templateOf } from '../plans/changes.js';

/** The images of a workload that came from a registry by a tag, by service. */
export function taggedImages(workload: KubeObject): [service: string, image: KnownImage][] {
  return [...recordedImages([workload])].filter(([service, { reference, id }]) => {
    const container = containersOf(workload).find(({ name }) => name === objectName(service));
    const isFixed = reference.includes('@') || reference.startsWith(`${CLUSTER_REGISTRY}/`);
    return !isFixed && id.includes('@') && container !== undefined && container.imagePullPolicy !== 'Never';
  });
}

/**
 * The services with the images that are to be pulled. A migration that a named service waits for comes along if it has
 * the same tag, because the new code would otherwise meet the old schema.
 */
export function withWishes(services: readonly ServicePlan[], names: readonly string[]): ServicePlan[] {
  const wishesOf = ({ workload }: ServicePlan) =>
    taggedImages(workload).map(([service, { reference }]): ImageWish => ({ service, reference, pull: 'always' }));
  const isNamed = ({ service }: ImageWish) => names.length === 0 || names.includes(service);
  const awaited = services.flatMap((one) => {
    const before = new Set([one.name]);
    for (const name of before)
      for (const { service } of services.find((other) => other.name === name)?.dependencies ?? []) before.add(service);
    return wishesOf(one)
      .filter(isNamed)
      .map(({ reference }) => ({ reference, before }));
  });
  return services.map((one) => {
    const follows = ({ reference }: ImageWish) =>
      one.workload.kind === 'Job' &&
      awaited.some((other) => other.reference === reference && other.before.has(one.name));
    return { ...one, images: wishesOf(one).filter((wish) => isNamed(wish) || follows(wish)) };
  });
}

/** The settings from which the translation makes volumes, owners and probes, where the two images differ in them. */
export function changedSettings({ settings: was }: KnownImage, { settings: is }: KnownImage): string[] {
  const pairs = {
    VOLUME: [was?.Volumes, is?.Volumes],
    USER: [was?.User, is?.User],
    HEALTHCHECK: [was?.Healthcheck?.Test, is?.Healthcheck?.Test],
  };
  return Object.entries(pairs).flatMap(([name, [a, b]]) => (sameJson(a, b) ? [] : name));
}

/** The workload as `up --pull` would write it, so that the next `up` changes nothing. */
export function withImages(workload: KubeObject, images: ReadonlyMap<string, KnownImage>): KubeObject {
  const copy = structuredClone(workload);
  const records = Array.from(recordedImages([workload]), ([service, old]) => {
    const image = images.get(service);
    const container = containersOf(copy).find(({ name }) => name === objectName(service));
    if (image && container) Object.assign(container, { image: pinnedName(image), imagePullPolicy: 'IfNotPresent' });
    return [service, imageRecord(image ?? old)] as const;
  });
  const { metadata: { annotations = {}, labels = {} } = {}, spec } = templateOf(copy) ?? {};
  const { [VERSION_ANNOTATION]: _, ...others } = annotations;
  const own = Object.keys(labels).filter((key) => key !== PROJECT_LABEL && key !== SERVICE_LABEL);
  // A Job gets its restart policy after its version.
  annotations[VERSION_ANNOTATION] = shortHash([others, { ...spec, restartPolicy: undefined }, ...own.sort()]);
  const metadata = {
    ...copy.metadata,
    ...(copy.kind === 'Job' && { name: `${serviceOf(copy)}-${shortHash(copy.spec)}` }),
    annotations: { ...copy.metadata.annotations, [IMAGES_ANNOTATION]: JSON.stringify(Object.fromEntries(records)) },
  };
  return { ...copy, metadata };
}
