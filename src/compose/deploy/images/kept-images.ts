/**
 * Which image a service keeps while nobody pulls or builds: the one that it runs, that another service runs by the same
 * name, or that it ran before `down`. What its tag has become in a registry or on a machine does not count.
 */
import type { KubeObject } from '../../../api/object.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { digestOf, imageRecord, parseImageRecords, recordedImages, type ImageWish } from '../../translate/images.js';
import { objectName } from '../../translate/names.js';
import type { KnownImage } from '../../translate/options.js';
import { containersOf, serviceOf } from '../plans/changes.js';
import type { Observed } from '../observation/observe.js';
import { statusesOf } from '../operation/progress.js';
import { isClaim, isWorkload, type ProjectClient } from '../project-client.js';

/** On a workload: `pull` has found a newer image, which the next `up` deploys. */
export const PULLED = 'compose.skein.dev/pulled';
/** On the objects of {@link carriersIn}: the images of the services that have been removed. */
const LAST_IMAGES = 'compose.skein.dev/last-images';

type Images = ReadonlyMap<string, KnownImage>;

/** What outlives `down` together with the project's data: its claims, and the record of its paths of machines. */
const carriersIn = ({ existing, machines: { record, homes } }: Observed): KubeObject[] => [
  ...existing.filter(isClaim),
  ...(record && homes.some(({ paths }) => paths.length > 0) ? [record] : []),
];

const lastImages = (carriers: readonly KubeObject[]): Images =>
  new Map(carriers.flatMap(({ metadata }) => parseImageRecords(metadata.annotations?.[LAST_IMAGES])));

/** Whether `pull` has fetched an image of this name that no `up` has deployed yet. */
export const awaitsUp = (reference: string, existing: readonly KubeObject[]): boolean =>
  [...recordedImages(existing.filter(({ metadata }) => metadata.annotations?.[PULLED])).values()].some(
    (one) => one.reference === reference,
  );

/** The ids of the images that the service's containers run by a tag. */
const runningIds = ({ service, reference }: ImageWish, pods: readonly Pod[]) =>
  pods
    .filter((pod) => serviceOf(pod) && !pod.metadata.deletionTimestamp && pod.status?.phase === 'Running')
    .filter((pod) => [pod.spec?.containers, pod.spec?.initContainers].flat().some((one) => one?.image === reference))
    .flatMap(statusesOf)
    .flatMap(({ name, imageID }) => (name === objectName(service) && digestOf(imageID) ? imageID : []));

/** An image without settings has yet to be read. Undefined if the tag has to be resolved. Pure. */
export function keptImage(wish: ImageWish, observed: Observed): KnownImage | undefined {
  const { existing, machines } = observed;
  const { service, reference } = wish;
  if (reference.includes('@')) return undefined;
  const recorded = recordedImages(existing);
  const isNamed = (one: KnownImage | undefined) => one?.reference === reference && digestOf(one.id) !== undefined;
  const own = [recorded.get(service)].find(isNamed);
  if (own?.isPinned) return own;
  const live = existing.filter(isWorkload).find((one) => containersOf(one).some((c) => c.name === objectName(service)));
  // Another id in its record would run a Job again.
  if (own && live?.kind === 'Job') return { ...own, isPinned: true };
  const ids = runningIds(wish, machines.pods);
  const id = ids.find((one) => one === own?.id) ?? ids.find((one) => one.includes('@')) ?? ids[0] ?? own?.id;
  // A machine that got the image from a peer does not know its digest, but can find out.
  if (id !== undefined) return id === own?.id && id.includes('@') ? { ...own, isPinned: true } : unread(reference, id);
  const shared = [...recorded.values()].find((one) => isNamed(one) && one.isPinned);
  const other = shared ?? (live ? undefined : [lastImages(carriersIn(observed)).get(service)].find(isNamed));
  return other && unread(reference, other.id);
}

const unread = (reference: string, id: string): KnownImage => ({ reference, id, isPinned: false });

/** Notes these images, and forgets those that are undefined. */
async function remember(
  client: ProjectClient,
  carriers: readonly KubeObject[],
  images: ReadonlyMap<string, KnownImage | undefined>,
) {
  // A tag that no registry has moves only when somebody builds or imports the image.
  const records = [...new Map([...lastImages(carriers), ...images])].flatMap(([key, one]) =>
    one?.id.includes('@') ? [[key, imageRecord({ ...one, settings: undefined })] as const] : [],
  );
  const text = records.length > 0 ? JSON.stringify(Object.fromEntries(records)) : undefined;
  for (const carrier of carriers)
    if (carrier.metadata.annotations?.[LAST_IMAGES] !== text)
      await client.patch(carrier, { metadata: { annotations: { [LAST_IMAGES]: text ?? null } } });
}

/** Notes the images of workloads that are about to be removed, unless `pull` has found newer ones. */
export function rememberRemoved(client: ProjectClient, observed: Observed, removed: readonly KubeObject[]) {
  const images = Array.from(recordedImages(removed), ([key, one]): [string, KnownImage | undefined] => [
    key,
    one.isPinned && !awaitsUp(one.reference, removed) ? one : undefined,
  ]);
  return remember(
    client,
    carriersIn(observed).filter((one) => !removed.some(({ metadata }) => metadata.uid === one.metadata.uid)),
    new Map(images),
  );
}

/** What a pull has found for services that `down` has removed replaces what they ran. */
export async function rememberPulls(client: ProjectClient, observed: Observed, pulled: Images) {
  const [last, deployed] = [lastImages(carriersIn(observed)), recordedImages(observed.existing)];
  const moved = [...pulled].filter(([key, { id }]) => !deployed.has(key) && (last.get(key)?.id ?? id) !== id);
  if (moved.length > 0) await remember(client, carriersIn(observed), new Map(moved));
}
