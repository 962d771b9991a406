/** The second step of `up`, `run` and `pull`: the chosen services' images are built, pulled and read. */
import type { KubeObject } from '../../../api/object.js';
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import type { Warn } from '../../problems.js';
import type { Project } from '../../read/project.js';
import type { Build } from '../../translate/builds.js';
import { recordedImages, type ImageWish } from '../../translate/images.js';
import { objectName } from '../../translate/names.js';
import type { KnownImage } from '../../translate/options.js';
import type { ServicePlan, TranslateOptions, Translation } from '../../translate/translate.js';
import { claimsOf, containersOf } from '../plans/changes.js';
import { refuse } from '../environment.js';
import { asksRegistry, inspectImages, planInspections } from './inspection.js';
import { awaitsUp, keptImage, rememberPulls } from './kept-images.js';
import type { Observed } from '../observation/observe.js';
import { isWorkload } from '../project-client.js';
import type { Session } from '../session.js';

/** The user's machine, with the project's files. */
export interface Source {
  readonly project: Project;
  translate(options: Partial<TranslateOptions>, warn?: Warn): Translation;
  /** Resolves with the pushed images by service. */
  build(builds: readonly Build[]): Promise<Map<string, string>>;
}

export interface Images {
  readonly images: ReadonlyMap<string, string>;
  readonly knownImages: ReadonlyMap<string, KnownImage>;
  /** Lets the translation tolerate images that are not read. */
  readonly isDryRun?: boolean;
}

export interface ImageRequest {
  readonly choose: (translation: Translation) => readonly ServicePlan[];
  readonly build: 'always' | 'missing' | 'never';
  /** Whether the registry is asked for the service's tags again. */
  readonly pulls: (service: ServicePlan) => boolean;
}

/** The images that run. */
export function deployedImages({ builds }: Translation, existing: readonly KubeObject[]): Images {
  const containers = existing.filter(isWorkload).flatMap(containersOf);
  const built = builds.flatMap(({ service }) => {
    const image = containers.find(({ name }) => name === objectName(service))?.image;
    return image?.startsWith(`${CLUSTER_REGISTRY}/`) ? [[service, image] as const] : [];
  });
  return { images: new Map(built), knownImages: recordedImages(existing) };
}

/** Resolves with the known images, of which those of these services are read and pinned. */
async function pinImages(session: Session, chosen: Translation, observed: Observed, request: ImageRequest) {
  const { client, timeoutMs } = session;
  const { existing, machines } = observed;
  const deployed = recordedImages(existing);
  const known = new Map(deployed);
  const asked = chosen.services.flatMap((one) => one.images.filter((wish) => asksRegistry(wish, request.pulls(one))));
  // A service that is new to a tag gets the image that the others of that tag are about to get.
  const follows = ({ service, reference }: ImageWish) =>
    deployed.get(service)?.reference !== reference &&
    (awaitsUp(reference, existing) || asked.some((one) => one.reference === reference));
  const inspections = chosen.services.flatMap((one) =>
    one.images.flatMap((wish) => {
      const pulls = request.pulls(one) || follows(wish);
      const kept = pulls || asked.includes(wish) ? undefined : keptImage(wish, observed);
      if (kept) known.set(wish.service, kept);
      return planInspections({ ...chosen, services: [{ ...one, images: [wish] }] }, known, machines.pods, pulls);
    }),
  );
  const found = await inspectImages(client, inspections, known, timeoutMs, session);
  await rememberPulls(
    client,
    observed,
    new Map([...found].filter(([key]) => asked.some((one) => one.service === key))),
  );
  return found;
}

export async function resolveImages(
  session: Session,
  source: Source,
  observed: Observed,
  request: ImageRequest,
): Promise<Images> {
  const { client } = session;
  const draft = source.translate(observed);
  const wishes = request.choose(draft).flatMap(({ images }) => images);
  const deployed = deployedImages(draft, observed.existing);
  const builds = draft.builds.filter(
    ({ service }) =>
      (request.build === 'always' || !deployed.images.has(service)) &&
      wishes.some(({ reference }) => reference.endsWith(`/${client.namespace}/${objectName(service)}:latest`)),
  );
  // Without a build, a service names the tag that the last one has pushed.
  const images = new Map(request.build === 'never' ? [] : [...deployed.images, ...(await source.build(builds))]);
  const services = request.choose(source.translate({ ...observed, images }));
  const knownImages =
    observed.machines.nodes?.length === 0
      ? new Map(deployed.knownImages)
      : await pinImages(session, { ...draft, services }, observed, request);
  for (const { service } of request.build === 'never' ? draft.builds : []) {
    const image = knownImages.get(service);
    if (!image?.isPinned || image.reference.includes('@')) continue;
    // The image that runs is no change, although its build gave it another name.
    const digest = `@${image.id.split('@')[1]}`;
    const [running, before] = [deployed.images.get(service), deployed.knownImages.get(service)];
    if (!running?.endsWith(digest) || before?.reference !== running) continue;
    images.set(service, running);
    knownImages.set(service, before);
  }
  const areRead = wishes.every(({ service }) => knownImages.get(service)?.settings);
  return { images, knownImages, isDryRun: areRead && services.length < draft.services.length };
}

/** The plans that run these services of the files; all for no names. */
export function servicesNamed({ services }: Translation, names: readonly string[]): ServicePlan[] {
  const runs = ({ images }: ServicePlan, name: string) => images.some(({ service }) => service === name);
  refuse(names.filter((name) => !services.some((one) => runs(one, name))).map((name) => `no such service: ${name}`));
  return services.filter((one) => names.length === 0 || names.some((name) => runs(one, name)));
}

/** A translation of only these services, with their claims and homes. */
export function partOf(whole: Translation, chosen: readonly ServicePlan[]): Translation {
  const names = new Set(chosen.flatMap(({ images }) => images.map(({ service }) => service)));
  const used = new Set(chosen.flatMap(({ workload }) => claimsOf(workload)));
  return {
    ...whole,
    services: chosen.map((one) => ({
      ...one,
      dependencies: one.dependencies.filter(({ service }) => names.has(service)),
    })),
    claims: whole.claims.filter(({ object }) => used.has(object.metadata.name ?? '')),
    homes: whole.homes.filter(
      ({ service }) => names.has(service) || !whole.services.some(({ name }) => name === service),
    ),
  };
}

/** Whether a warning with this key is about one of the services. */
export const isAbout = (services: readonly ServicePlan[], key = ''): boolean =>
  services.some(({ images }) => images.some(({ service }) => `${key}.`.startsWith(`services.${service}.`)));
