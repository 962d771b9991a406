/**
 * The image of a service, and what `up` has found out about it. The result is recorded on the workload, so that the
 * image is inspected once.
 */
import { parseImageReport } from '../../api/skein/image-settings.js';
import type { KubeObject } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { isRecord } from '../../base/is-record.js';
import type { Build } from './builds.js';
import type { Draft } from './draft.js';
import { IMAGES_ANNOTATION, objectName, parseNote } from './names.js';
import type { KnownImage } from './options.js';

export function parseImageRecords(text: string | undefined): [service: string, image: KnownImage][] {
  const note = parseNote(text);
  return Object.entries(isRecord(note) ? note : {}).flatMap(([service, one]) => {
    const report = parseImageReport(JSON.stringify(one));
    if (!report || !isRecord(one) || typeof one['reference'] !== 'string') return [];
    return [[service, { ...report, reference: one['reference'], isPinned: one['isPinned'] === true }]];
  });
}

/** Returns the recorded images by service. */
export const recordedImages = (objects: readonly KubeObject[]): Map<string, KnownImage> =>
  new Map(objects.flatMap(({ metadata }) => parseImageRecords(metadata.annotations?.[IMAGES_ANNOTATION])));

/** The digest in an image's id: a registry's, or the engine's own, by which skein's kubelets find an image too. */
export const digestOf = (id: string): string | undefined => /^sha256:[0-9a-f]+$/.exec(id.split('@').at(-1) ?? '')?.[0];

/** The name that stands for this image alone. */
export function pinnedName({ reference, id }: KnownImage): string {
  const digest = reference.includes('@') ? undefined : digestOf(id);
  return digest ? `${reference}@${digest}` : reference;
}

/** The keys have one order, so that the same image gives the same record. */
export const imageRecord = ({ reference, isPinned, id, settings }: KnownImage) => ({
  reference,
  isPinned,
  id,
  settings,
});

/** A service without `build` may name an image that another one builds. */
function referenceOf({ key, service, context }: Draft, builds: readonly Build[]): string {
  const image = service.get('image').text();
  const withTag = (name: string) => (name.lastIndexOf(':') > name.lastIndexOf('/') ? name : `${name}:latest`);
  const build =
    builds.find((one) => one.service === key) ?? builds.find(({ tag }) => image && withTag(tag) === withTag(image));
  if (build) {
    const unpushed = `${CLUSTER_REGISTRY}/${context.namespace}/${objectName(build.service)}:latest`;
    return context.options.images?.get(build.service) ?? unpushed;
  }
  if (service.has('provider'))
    throw service.error('provider names a plugin of Docker Compose, which skein does not run');
  if (!image) throw service.error('it needs image or build');
  return image;
}

export interface ImageWish {
  readonly service: string;
  readonly reference: string;
  /** When `up` asks the registry. */
  readonly pull: 'always' | 'missing' | 'never';
}

export function addImage(draft: Draft, builds: readonly Build[]): ImageWish {
  const { service, container, context } = draft;
  const reference = referenceOf(draft, builds);
  const policy = service.get('pull_policy').text();
  const isPeriodic = /^(daily|weekly|every_|refresh)/.test(policy ?? '');
  if (isPeriodic) service.get('pull_policy').warn('the image is pulled at every up');
  else service.get('pull_policy').choice('always', 'never', 'missing', 'if_not_present', 'build');
  const pull =
    policy === 'always' || isPeriodic ? 'always' : policy === 'never' && !service.has('build') ? 'never' : 'missing';
  const known = context.options.knownImages?.get(draft.key);
  const isKnown = known?.reference === reference;
  // The settings of the earlier image are the best guess, and keep its volumes mounted.
  draft.image = known;
  // Without a node nothing can be read, and nothing runs.
  if (!(isKnown && known.settings) && context.options.knownImages && context.options.machines?.nodes?.length !== 0) {
    service
      .get('image')
      .warnOfData(
        context.options.isDryRun
          ? 'a dry run does not read the image, so its VOLUMEs and HEALTHCHECK are missing here'
          : 'the image could not be read: its HEALTHCHECK is not run, and what is written to its VOLUMEs is lost unless they are listed in volumes',
      );
  }
  container.image = isKnown && known.isPinned ? pinnedName(known) : reference;
  const followsTag = pull === 'always' && !container.image.includes('@');
  container.imagePullPolicy = pull === 'never' ? 'Never' : followsTag ? 'Always' : 'IfNotPresent';
  return { service: draft.key, reference, pull };
}
