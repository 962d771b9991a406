/** What a rollback deploys, and when it must refuse. Pure. */
import type { KubeObject } from '../../../api/object.js';
import { isNetworkLabel } from '../../../api/skein/compose-networks.js';
import type { Container } from '../../../api/types/core-v1.js';
import { imageRecord, recordedImages } from '../../translate/images.js';
import {
  IMAGES_ANNOTATION,
  objectName,
  REPLACED_JOB_ANNOTATION,
  shortHash,
  VERSION_ANNOTATION,
} from '../../translate/names.js';
import type { Machines } from '../../translate/options.js';
import { overlap } from '../../translate/placement.js';
import { identityOf, type ServicePlan, type Translation } from '../../translate/translate.js';
import { containersOf, hasFailed, isData, serviceOf, storageOf, templateOf, type Changes } from './changes.js';
import { dataPathsOf, homesOf, tiedNodesOf } from '../observation/machines.js';
import { isWorkload } from '../project-client.js';
import { isSameTemplate, type RecordedService, type Version } from '../versions/versions.js';
import { LOCALHOST_PORTS } from '../../../api/skein/docker-annotations.js';

/** The digest under which the registry of `image` has the image with this id, if the id says so; or the engine's id. */
function digestOf(image: string, id = ''): string | undefined {
  if (id.startsWith('sha256:')) return id;
  const [repository = '', digest] = id.split('@');
  return `/${repository}`.endsWith(`/${image.replace(/:[^:/]*$/, '').replace(/^docker\.io\//, '')}`)
    ? digest
    : undefined;
}

/** The workload with the images that ran, written as `up` writes an image that it has pulled. */
function pinned({ workload, imageIds }: RecordedService): KubeObject {
  const copy = structuredClone(workload);
  const known = recordedImages([workload]);
  const template = templateOf(copy);
  const pins = containersOf(copy).flatMap((container: Container) => {
    const { name, image = '', imagePullPolicy } = container;
    const digest = image.includes('@') ? undefined : digestOf(image, imageIds[name]);
    if (!digest) return [];
    container.image = `${image}@${digest}`;
    if (imagePullPolicy === 'Always') container.imagePullPolicy = 'IfNotPresent';
    return [name];
  });
  if (pins.length === 0 || !template?.metadata?.annotations) return workload;
  const { [VERSION_ANNOTATION]: _, ...annotations } = template.metadata.annotations;
  const networks = Object.keys(template.metadata.labels ?? {})
    .filter(isNetworkLabel)
    .sort();
  template.metadata.annotations[VERSION_ANNOTATION] = shortHash([annotations, template.spec, ...networks]);
  const records = Array.from(known, ([key, image]) => {
    const id = pins.includes(objectName(key)) ? imageIds[objectName(key)] : undefined;
    return [key, imageRecord(id === undefined ? image : { ...image, id, isPinned: true })] as const;
  });
  const notes = { ...copy.metadata.annotations, [IMAGES_ANNOTATION]: JSON.stringify(Object.fromEntries(records)) };
  return { ...copy, metadata: { ...copy.metadata, annotations: notes } };
}

/**
 * A version as something to roll out. It has no claims, so none is created, changed or deleted. With `existing`, the
 * services whose pods will be replaced get the images that ran, and only these list their images.
 */
export function translationOf(version: Version, existing?: readonly KubeObject[]): Translation {
  const names = version.services.map(({ name }) => name);
  const services = version.services.map((service): ServicePlan => {
    const stays = existing?.some((one) => isSameTemplate(one, service.workload)) ?? true;
    const candidate = stays ? service.workload : pinned(service);
    const images = containersOf(stays ? undefined : candidate).map(({ name, image = '', imagePullPolicy }) => ({
      service: name,
      reference: image,
      pull: imagePullPolicy === 'Never' ? ('never' as const) : ('missing' as const),
    }));
    const dependencies = service.dependencies.filter((one) => names.includes(one.service));
    const unrecorded = { devices: new Map(), unnamedPaths: [], hasRestartPolicy: true };
    return { ...service, ...unrecorded, workload: candidate, images, dependencies };
  });
  return { claims: [], services, builds: [], homes: [], networks: [] };
}

/** What waited for `job` now waits for what that waited for. */
function withoutJob(services: readonly RecordedService[], job: string): RecordedService[] {
  const inherited = services.find(({ name }) => name === job)?.dependencies ?? [];
  return services
    .filter(({ name }) => name !== job)
    .map((one) => {
      const all = one.dependencies.flatMap((other) => (other.service === job ? inherited : [other]));
      return { ...one, dependencies: [...new Set(all)] };
    });
}

/**
 * Leaves out the Jobs that would run again and could overwrite data, unless `rerun` names them: those with writable
 * storage, and those that have left the project, as a one-time restore does. A later form of such a Job stays,
 * because the next `up` would otherwise run it again. A Job that ran until an update ended it is a server, and returns.
 */
export function withoutRiskyJobs(version: Version, existing: readonly KubeObject[], rerun: readonly string[]) {
  const liveOf = (job: KubeObject) => existing.filter((one) => isWorkload(one) && serviceOf(one) === serviceOf(job));
  const jobs = version.services.filter(({ name, workload, mustFinish }) => {
    const live = liveOf(workload);
    const hasRun = live.some((one) => identityOf(one) === identityOf(workload) && !hasFailed(one));
    const wasEndedBy = (one: KubeObject) =>
      one.metadata.annotations?.[REPLACED_JOB_ANNOTATION] === workload.metadata.name;
    const isServer = !mustFinish && live.some(wasEndedBy);
    const isRisky = !isServer && (live.length === 0 || storageOf(workload).length > 0);
    return workload.kind === 'Job' && !hasRun && isRisky && !rerun.includes(name);
  });
  const kept = jobs.map(({ workload }) => liveOf(workload));
  const leftOut = jobs.map(({ name }) => name);
  const services = leftOut.reduce<readonly RecordedService[]>(withoutJob, version.services);
  return { version: { ...version, services, others: [...version.others, ...kept.flat().map(serviceOf)] }, leftOut };
}

/**
 * Whether the project differs from the version that these changes would restore. A Job that has failed and a changed
 * number of replicas do not count, because they need no `up`. Nor do variables and files that nothing uses, or the
 * ports at localhost, which admission takes from a Service once the project has a grant.
 */
export const differs = ({ changed, obsolete }: Changes): boolean =>
  obsolete.some((one) => !isData(one)) ||
  [...changed.values()].some(
    ({ live, fields }) =>
      !live || fields.some(({ path }) => path !== 'spec.replicas' && !path.endsWith(LOCALHOST_PORTS)),
  );

/**
 * Why a service must not return to its earlier machine: it would see its host paths as they were when it left.
 * `leaving` has the workloads that the rollback replaces or deletes.
 */
export function staleHomes({ services }: Translation, leaving: readonly KubeObject[], machines: Machines): string[] {
  const current = homesOf(machines.pods).filter(({ service }) => leaving.some((one) => serviceOf(one) === service));
  return services.flatMap(({ name, workload, images }) => {
    const spec = templateOf(workload)?.spec;
    const paths = dataPathsOf(spec);
    const nodes = tiedNodesOf(spec);
    if (images.length === 0 || workload.kind === 'DaemonSet') return [];
    const recorded = machines.homes.filter(({ service }) => objectName(service) === serviceOf(workload));
    const sharing = [...current, ...recorded].filter((home) => overlap(home.paths, paths));
    const own = sharing.filter(({ service }) => objectName(service) === serviceOf(workload));
    // A service without a pod may run under another name now.
    const isRunning = current.some((home) => own.includes(home));
    const moved = (isRunning ? own : sharing).find((home) => home.nodes.some((node) => !nodes.includes(node)));
    if (!moved) return [];
    return [
      `${name}: its host paths are on ${moved.nodes.join(', ')} now, and it would start with the older files on ` +
        `${nodes.join(', ') || 'any machine'}; choose the machine in the files, and run skein up`,
    ];
  });
}
