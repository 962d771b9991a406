/**
 * Protects data that exists only in a running container. An `up` that did not read the image, as none of the first
 * releases did, gave its `VOLUME`s and anonymous volumes no claim. Its node puts them into the trash when it
 * removes the container. Where it cannot, the user must ask for their loss.
 */
import type { KubeObject, Stored } from '../../api/object.js';
import { annotatedList, COPIED_VOLUMES } from '../../api/skein/docker-annotations.js';
import type { Container, Pod } from '../../api/types/core-v1.js';
import { recordedImages } from '../translate/images.js';
import { IMAGES_ANNOTATION, objectName } from '../translate/names.js';
import type { ServicePlan, Translation } from '../translate/translate.js';
import { aboutData, type Warning } from '../warnings.js';
import { containersOf, serviceOf, templateOf } from './changes.js';
import { editsOf } from './edits.js';
import { inspectImages, inspectionSpec, type Inspection } from './inspection.js';
import { isWorkload, type ProjectClient } from './project-client.js';
import type { Environment } from './environment.js';
import type { Observed } from './observe.js';
import type { Session } from './session.js';

/** A machine that has only just gone down is not yet known to be lost. */
const READING_MS = 60_000;
const UNKNOWN_PATHS = "its image's VOLUMEs, if there are any,";

export interface Held {
  readonly service: ServicePlan;
  readonly paths: readonly string[];
  /** The files ask for another image, command, variable or file than it has. */
  readonly isChanged: boolean;
}

export const runningPods = (container: string, pods: readonly Stored<Pod>[]): Stored<Pod>[] =>
  pods.filter(
    (pod) =>
      serviceOf(pod) && pod.status?.phase === 'Running' && pod.spec?.containers.some(({ name }) => name === container),
  );

/** Whether all machines that run the service will put its containers' data into their trash. */
export function reachesTrash(service: string, { machines, trashNodes }: Observed): boolean {
  const pods = runningPods(service, machines.pods);
  return pods.length > 0 && pods.every(({ spec }) => trashNodes?.has(spec?.nodeName ?? ''));
}

function inspectionOf(key: string, own: Container, { spec }: Pod): Inspection {
  const reference = own.image ?? '';
  const { nodeName, securityContext } = spec ?? {};
  const specs = [inspectionSpec(reference, 'IfNotPresent', own, { nodeName, securityContext })];
  return { wish: { service: key, reference, pull: 'missing' }, isPulled: false, specs, isOptional: true };
}

/** Asks the machines that run containers with unread images. Only an answer shows what their agents do now. */
export async function withTrashNodes(session: Session, observed: Observed): Promise<Observed> {
  const unread = observed.existing.filter(isWorkload).flatMap(unreadContainers);
  const byNode = new Map(
    unread.flatMap((own) =>
      runningPods(own.name, observed.machines.pods).map((pod) => {
        const node = pod.spec?.nodeName ?? '';
        return [node, inspectionOf(node, own, pod)] as const;
      }),
    ),
  );
  if (observed.trashNodes || byNode.size === 0 || observed.machines.nodes?.length === 0) return observed;
  const answers = await inspectImages(session.client, [...byNode.values()], new Map(), READING_MS, session);
  return { ...observed, trashNodes: new Set([...byNode.keys()].filter((node) => answers.get(node)?.keepsVolumes)) };
}

export const trashNotice = ({ service, paths }: Loss): string =>
  `${service}: what it wrote to ${paths?.join(', ') ?? UNKNOWN_PATHS} is in no volume, so its next container starts empty; ` +
  'the data goes to the trash, see skein volume trash list';

/** Up to 0.5.0, a pod got a writable copy of the project's files, which is lost with the pod. */
export function copyWarnings(workload: KubeObject, pods: readonly Stored<Pod>[]): Warning[] {
  const copied = annotatedList(templateOf(workload)?.metadata ?? {}, COPIED_VOLUMES);
  return containersOf(workload).flatMap(({ name: service, volumeMounts = [] }) => {
    const paths = volumeMounts.filter((one) => copied.includes(one.name) && !one.readOnly).map((one) => one.mountPath);
    const text =
      `${service} loses what it wrote to its copy of ${paths.join(', ')}; ` +
      `to keep a file, save it into the project with skein exec -T ${service} cat FILE`;
    return paths.length > 0 && runningPods(service, pods).length > 0 ? [aboutData(text)] : [];
  });
}

const isEarlier = ({ metadata }: KubeObject) => metadata.annotations?.[IMAGES_ANNOTATION] === undefined;
const runs = ({ image = '' }: Container, reference: string) => image === reference || image.startsWith(`${reference}@`);

/** The record of a container whose changed image could not be read is still that of the image before. */
function unreadContainers(workload: KubeObject): Container[] {
  const read = [...recordedImages([workload])].filter(([, { settings }]) => settings);
  return containersOf(workload).filter(
    (one) => !read.some(([service, { reference }]) => objectName(service) === one.name && runs(one, reference)),
  );
}

/** The `paths` at which the containers have no mount, or one whose data is unintentionally lost with the pod. */
function unkept(paths: readonly string[], workload: KubeObject, containers = containersOf(workload)): string[] {
  const volumes = templateOf(workload)?.spec?.volumes ?? [];
  const kept = containers
    .flatMap(({ volumeMounts = [] }) => volumeMounts)
    .filter(({ name }) => volumes.some((one) => one.name === name && (!one.emptyDir || one.emptyDir.medium)));
  return paths.filter((path) => kept.every(({ mountPath }) => mountPath !== path));
}

/** An earlier release made each anonymous volume an emptyDir. This one does so only with a warning. */
function anonymousPaths(workload: KubeObject, container: Container): string[] {
  if (!isEarlier(workload)) return [];
  const written = (container.volumeMounts ?? []).filter(({ readOnly }) => !readOnly).map(({ mountPath }) => mountPath);
  return unkept(written, workload, [container]);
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
    const isRead = (workload: KubeObject) => unreadContainers(workload).length === 0;
    const live = existing.find((one) => isWorkload(one) && isOwn(one));
    const isRunning = pods.some((pod) => isOwn(pod) && pod.status?.phase === 'Running');
    if (!live || !isRunning || isRead(live)) return [];
    // The files may now give an anonymous volume a name, or no longer have it.
    const anonymous = containersOf(live).flatMap((container) => anonymousPaths(live, container));
    const paths = [...new Set([...unkept(service.unnamedPaths, live), ...anonymous])];
    // The first `up` of this release replaces most pods, whether their files have changed or not.
    if (isEarlier(live) && !isRead(service.workload) && !isDryRun) paths.push(UNKNOWN_PATHS);
    const isChanged = editsOf(service, live, existing).size > 0;
    return paths.length > 0 ? [{ service, paths, isChanged }] : [];
  });
}

export const heldText = ({ paths, isChanged }: Held): string =>
  `what it wrote to ${paths.join(', ')} is only in its container, so it ${isChanged ? 'cannot be updated' : 'is left as it is'}. ` +
  'Save that data, run skein up --discard-container-data to give it a volume, and put the data back';

/** Returns the translation without these services, and without the claims that only they would use. */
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

export interface Loss {
  readonly service: string;
  /** Undefined for a container of an earlier release whose image cannot be read. */
  readonly paths: readonly string[] | undefined;
}

/**
 * What is lost with the running containers of `objects` whose images were never read. It reads them now. A container
 * that keeps its image in one of `successors` is left to {@link heldServices}.
 */
export async function lossesOf(
  client: ProjectClient,
  objects: readonly KubeObject[],
  successors: readonly ServicePlan[],
  environment: Environment,
): Promise<Loss[]> {
  const running = (await client.pods()).filter(({ status }) => status?.phase === 'Running');
  const leaving = objects.filter(isWorkload).flatMap((workload) => {
    const pod = running.find((one) => serviceOf(one) === serviceOf(workload));
    const { images = [] } = successors.find((one) => serviceOf(one.workload) === serviceOf(workload)) ?? {};
    const stays = (container: Container) =>
      images.some(({ service, reference }) => objectName(service) === container.name && runs(container, reference));
    return unreadContainers(workload).flatMap((own) => (pod && !stays(own) ? [{ workload, pod, own }] : []));
  });
  if (leaving.length === 0) return [];
  const inspections = leaving.map(({ pod, own }, at) => inspectionOf(`${own.name}-${at}`, own, pod));
  const known = await inspectImages(client, inspections, new Map(), READING_MS, environment);
  return leaving.flatMap(({ workload, own }, at): Loss[] => {
    const volumes = known.get(`${own.name}-${at}`)?.settings?.Volumes;
    const anonymous = anonymousPaths(workload, own);
    if (!volumes && anonymous.length > 0) return [{ service: own.name, paths: [...anonymous, UNKNOWN_PATHS] }];
    const paths = volumes && [...new Set([...anonymous, ...unkept(volumes, workload, [own])])];
    // This release warned when it started a container without reading its image.
    return (paths ? paths.length > 0 : isEarlier(workload)) ? [{ service: own.name, paths }] : [];
  });
}

export const lossText = ({ service, paths }: Loss, command: string): string =>
  `${service}: what it wrote to ${paths?.join(', ') ?? UNKNOWN_PATHS} is only in its container, which would be deleted. ` +
  (paths ? 'Save' : 'The image could not be read: try again when its machine is up and upgraded. Or save') +
  ` that data, and run skein ${command} --discard-container-data`;
