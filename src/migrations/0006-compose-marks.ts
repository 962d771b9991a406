/**
 * Compose projects of 0.1 and 0.2 were open to other projects and had Ingresses for a proxy's host names, and their
 * Services have no mark that says so. This writes the marks, which changes no pod.
 *
 * 0.1 also gave no claim to `VOLUME`s and anonymous volumes. Only `up` of 0.3 to 0.5 moves that data into one.
 */
import type { KubeObject, Stored } from '../api/object.js';
import { PREVIOUS_RELEASE } from '../api/previous-release.js';
import { DAEMONSETS, DEPLOYMENTS, INGRESSES, JOBS, PODS, SERVICES, STATEFULSETS } from '../api/resource.js';
import type { ResourceRef } from '../api/resource.js';
import { ORIGIN_ANNOTATION, PROJECT_ANNOTATION, PROJECT_LABEL, SERVICE_LABEL } from '../api/skein/compose-labels.js';
import { annotatedList } from '../api/skein/docker-annotations.js';
import type { Change, ObjectPart, Objects } from './migration.js';

const EXPOSURE = 'compose.skein.dev/exposure';
const IMAGES = 'compose.skein.dev/images';
const MOVING = 'compose.skein.dev/moving-data';
const WORKLOADS: readonly ResourceRef[] = [DEPLOYMENTS, STATEFULSETS, DAEMONSETS, JOBS];

const projectOf = ({ metadata }: KubeObject) => `${metadata.namespace}/${metadata.labels?.[PROJECT_LABEL]}`;
const serviceOf = ({ metadata }: KubeObject) => metadata.labels?.[SERVICE_LABEL];
const has = ({ metadata }: KubeObject, key: string) => metadata.annotations?.[key] !== undefined;

function plan(objects: Objects): Change[] {
  const published = new Set(objects(INGRESSES).map(projectOf));
  return [...Map.groupBy(objects(SERVICES), projectOf)].flatMap(([project, services]) => {
    // The marks of any Service hold for its project, so the first change already has the whole effect.
    const chosen = new Set(services.flatMap(({ metadata }) => annotatedList(metadata, EXPOSURE)));
    const marks = chosen.size > 0 ? [...chosen] : ['open', ...(published.has(project) ? ['kept'] : [])];
    // `up` marks only these, so a mark on another would outlast the user's next choice.
    const own = services.filter((one) => one.metadata.name === serviceOf(one));
    return own
      .filter((one) => !has(one, EXPOSURE))
      .map((one): Change => {
        const annotations = { ...one.metadata.annotations, [EXPOSURE]: marks.join() };
        return { verb: 'update', resource: SERVICES, object: { ...one, metadata: { ...one.metadata, annotations } } };
      });
  });
}

function obstacles(objects: Objects): string[] {
  const idOf = (one: KubeObject) => `${projectOf(one)}/${serviceOf(one)}`;
  const running = new Set(objects(PODS).flatMap((pod) => (pod.status?.phase === 'Running' ? [idOf(pod)] : [])));
  // During a move the service is stopped, and its data waits in the trash.
  const isMoving = (one: Stored) => has(one, MOVING) && !has(one, ORIGIN_ANNOTATION);
  const held = WORKLOADS.flatMap((resource) => objects(resource)).filter(
    (one) => serviceOf(one) && (isMoving(one) || (!has(one, IMAGES) && running.has(idOf(one)))),
  );
  return Array.from(Map.groupBy(held, projectOf).values(), (workloads) => {
    const { namespace, labels, annotations } = workloads[0]?.metadata ?? {};
    const services = [...new Set(workloads.flatMap((one) => serviceOf(one) ?? []))].sort();
    return (
      `the project ${annotations?.[PROJECT_ANNOTATION] ?? labels?.[PROJECT_LABEL]} in the namespace ${namespace} ` +
      `may have data that is in no volume (${services.join(', ')}): as an administrator, ` +
      `run skein up of ${PREVIOUS_RELEASE} in its directory, which moves that data into volumes or says why it cannot`
    );
  });
}

export const objects: ObjectPart = {
  reads: [SERVICES, INGRESSES, PODS, ...WORKLOADS].map((resource) => ({ resource, labelSelector: PROJECT_LABEL })),
  plan,
  obstacles,
};
