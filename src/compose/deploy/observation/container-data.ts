/**
 * Finds data that exists only in a running container. `up` gives a claim to each `VOLUME` of an image that it has read.
 * Any other container, such as one whose image was set by hand, may have data outside of all claims.
 */
import type { KubeObject } from '../../../api/object.js';
import { writableCopiesOf } from '../../../api/previous-release.js';
import type { Container, Pod } from '../../../api/types/core-v1.js';
import { recordedImages } from '../../translate/images.js';
import { IMAGES_ANNOTATION, objectName } from '../../translate/names.js';
import { aboutData, type Warning } from '../../warnings.js';
import { containersOf, serviceOf, templateOf } from '../plans/changes.js';
import { inspectImages, inspectionSpec, type Inspection } from '../images/inspection.js';
import type { Session } from '../session.js';

/** A machine that has only just gone down is not yet known to be lost. */
const READING_MS = 60_000;

export interface Loss {
  readonly service: string;
  /** Undefined if the image cannot be read. */
  readonly paths: readonly string[] | undefined;
}

const runningPodOf = (workload: KubeObject, pods: readonly Pod[]) =>
  pods.find((pod) => serviceOf(pod) === serviceOf(workload) && pod.status?.phase === 'Running');

export function copyWarnings(workload: KubeObject, pods: readonly Pod[]): Warning[] {
  if (!runningPodOf(workload, pods)) return [];
  return writableCopiesOf(templateOf(workload) ?? {}).map(({ service, paths }) =>
    aboutData(
      `${service} loses what it wrote to its copy of ${paths.join(', ')}; ` +
        `to keep a file, save it into the project with skein exec -T ${service} cat FILE`,
    ),
  );
}

const runs = ({ image = '' }: Container, reference: string) => image === reference || image.startsWith(`${reference}@`);

/** The record of a container whose changed image could not be read is still that of the image before. */
function unreadContainers(workload: KubeObject): Container[] {
  const read = [...recordedImages([workload])].filter(([, { settings }]) => settings);
  return containersOf(workload).filter(
    (one) => !read.some(([service, { reference }]) => objectName(service) === one.name && runs(one, reference)),
  );
}

function inspectionOf(key: string, own: Container, { spec }: Pod): Inspection {
  const reference = own.image ?? '';
  const { nodeName, securityContext } = spec ?? {};
  const specs = [inspectionSpec(reference, 'IfNotPresent', own, { nodeName, securityContext })];
  return { wish: { service: key, reference, pull: 'missing' }, isPulled: false, specs, isOptional: true };
}

/** The image's `volumes` that have no mount, and the mounts of directories on the disk that end with the pod. */
function unkept(volumes: readonly string[], { volumeMounts = [] }: Container, { spec }: Pod): string[] {
  const scratch = volumeMounts.filter(
    ({ name, readOnly }) =>
      !readOnly && spec?.volumes?.some((one) => one.name === name && one.emptyDir && !one.emptyDir.medium),
  );
  const unmounted = volumes.filter((path) => volumeMounts.every(({ mountPath }) => mountPath !== path));
  return [...scratch.map(({ mountPath }) => mountPath), ...unmounted];
}

/** What is lost with the running containers of `workloads` whose images were never read. It reads them now. */
export async function lossesOf(session: Session, workloads: readonly KubeObject[]): Promise<Loss[]> {
  const pods = workloads.some((one) => unreadContainers(one).length > 0) ? await session.client.pods() : [];
  const leaving = workloads.flatMap((workload) => {
    const pod = runningPodOf(workload, pods);
    return pod ? unreadContainers(workload).map((own) => ({ workload, pod, own })) : [];
  });
  if (leaving.length === 0) return [];
  const inspections = leaving.map(({ pod, own }, at) => inspectionOf(`${own.name}-${at}`, own, pod));
  const known = await inspectImages(session.client, inspections, new Map(), READING_MS, session);
  return leaving.flatMap(({ workload, pod, own }, at) => {
    const volumes = known.get(`${own.name}-${at}`)?.settings?.Volumes;
    const paths = volumes && unkept(volumes, own, pod);
    // An `up` that recorded the images has warned of one that it could not read.
    const isLost = paths ? paths.length > 0 : workload.metadata.annotations?.[IMAGES_ANNOTATION] === undefined;
    return isLost ? [{ service: own.name, paths }] : [];
  });
}

export const lossText = ({ service, paths }: Loss, command: string): string =>
  `${service}: what it wrote to ${paths?.join(', ') ?? "its image's VOLUMEs, if there are any,"} ` +
  'is only in its container, which would be deleted. ' +
  (paths ? 'Save' : 'The image could not be read: try again when its machine is up. Or save') +
  ` that data, and run skein ${command} --discard-container-data`;
