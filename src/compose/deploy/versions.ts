/**
 * The record of a project's last two successful deployments, for `skein rollback`. A version has every object but the
 * claims, with the contents of variables and files. Older ones are deleted when a new one is complete.
 */
import * as z from 'zod';
import type { KubeObject, Stored } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import type { Pod } from '../../api/types/core-v1.js';
import { rfc3339 } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import type { Random } from '../../base/random.js';
import { sameJson } from '../../base/same-json.js';
import { recordedImages } from '../translate/images.js';
import { objectName, shortHash, VERSION_ANNOTATION } from '../translate/names.js';
import { identityOf, type ServicePlan } from '../translate/translate.js';
import { printable } from '../../base/printable.js';
import { containersOf, serviceOf, settingsIn, templateOf } from './changes.js';
import { statusesOf } from './progress.js';
import { isWorkload, type ProjectClient } from './project-client.js';
import { DeployError, type Environment } from './environment.js';
import {
  areOfProject,
  contentOf,
  objectSchema,
  partsOf,
  recordSecrets,
  recordsOf,
  secretsFor,
  type StoredRecord,
} from './record-secrets.js';

const KEPT_VERSIONS = 2;

const versionSchema = z.object({
  services: z.array(
    z.object({
      name: z.string(),
      workload: objectSchema('Deployment', 'StatefulSet', 'DaemonSet', 'Job'),
      objects: z.array(objectSchema('ConfigMap', 'Secret', 'Service', 'Ingress', 'NetworkPolicy')),
      dependencies: z.array(
        z.object({
          service: z.string(),
          condition: z.enum(['service_started', 'service_healthy', 'service_completed_successfully']),
        }),
      ),
      mayFinish: z.boolean(),
      mustFinish: z.boolean(),
      unhealthySeconds: z.number().optional(),
      urls: z.array(z.string()),
      imageIds: z.record(z.string(), z.string()),
    }),
  ),
  others: z.array(z.string()),
  time: z.string(),
});

type Deployed = Pick<
  ServicePlan,
  'name' | 'workload' | 'objects' | 'dependencies' | 'mayFinish' | 'mustFinish' | 'unhealthySeconds' | 'urls'
>;

export interface RecordedService extends Deployed {
  /** The images that ran, by container, as its status names them. */
  readonly imageIds: Readonly<Record<string, string>>;
}

export interface Version {
  readonly services: readonly RecordedService[];
  /** Services that ran too, but whose objects are not known. A rollback leaves them alone. */
  readonly others: readonly string[];
  readonly time: string;
}

/** Undefined if the record is damaged. */
function decoded(stored: StoredRecord, project: string): Version | undefined {
  const content = contentOf(stored);
  const objects = versionSchema.safeParse(content).data?.services.flatMap((one) => [one.workload, ...one.objects]);
  // The parser's copy has its keys in another order, on which the hash of a pod template depends.
  return objects && areOfProject(objects, project) ? (content as Version) : undefined;
}

/** The newest first. */
export async function readVersions(client: ProjectClient): Promise<Version[]> {
  return recordsOf('version', await recordSecrets(client))
    .slice(0, KEPT_VERSIONS)
    .map((stored) => {
      const version = decoded(stored, client.project);
      if (version) return version;
      throw new DeployError(printable(`the record in the Secret ${stored.parts[0]?.metadata.name} is damaged`));
    });
}

export const hasVersions = async (client: ProjectClient): Promise<boolean> =>
  partsOf('version', await recordSecrets(client)).length > 0;

function recorded(service: Deployed, pods: readonly Pod[]): RecordedService {
  const { name, workload, objects, dependencies, mayFinish, mustFinish, unhealthySeconds, urls } = service;
  const version = templateOf(workload)?.metadata?.annotations?.[VERSION_ANNOTATION];
  const ran = pods
    .filter(
      (pod) => serviceOf(pod) === serviceOf(workload) && pod.metadata.annotations?.[VERSION_ANNOTATION] === version,
    )
    .flatMap(statusesOf)
    .flatMap(({ name: container, imageID }) => (imageID ? [[container, imageID] as const] : []));
  const inspected = Array.from(recordedImages([workload]), ([key, { id }]) => [objectName(key), id] as const);
  const imageIds = Object.fromEntries([...inspected, ...ran]);
  return { name, workload, objects, dependencies, mayFinish, mustFinish, unhealthySeconds, urls, imageIds };
}

/**
 * Services that this deployment left alone, such as those of other profiles, keep their earlier record, except for the
 * `rewritten` objects.
 */
async function versionOf(
  client: ProjectClient,
  deployed: readonly Deployed[],
  last: Version | undefined,
  rewritten: readonly KubeObject[],
) {
  const [objects, pods] = await Promise.all([client.running(), client.pods()]);
  const left = objects.filter(
    (one) => isWorkload(one) && !deployed.some(({ workload }) => serviceOf(workload) === serviceOf(one)),
  );
  const kept = (last?.services ?? [])
    .filter(({ workload }) => left.some((one) => isSameTemplate(one, workload)))
    .map((service) => {
      const own = rewritten.filter((one) => serviceOf(one) === serviceOf(service.workload));
      const rest = service.objects.filter((one) => !own.some((other) => identityOf(other) === identityOf(one)));
      return { ...service, objects: [...rest, ...own] };
    });
  const others = left.map(serviceOf).filter((name) => !kept.some(({ workload }) => serviceOf(workload) === name));
  return { services: [...deployed.map((one) => recorded(one, pods)), ...kept], others: others.sort() };
}

export function isSameTemplate(a: KubeObject, b: KubeObject): boolean {
  const versionIn = (one: KubeObject) => templateOf(one)?.metadata?.annotations?.[VERSION_ANNOTATION];
  return identityOf(a) === identityOf(b) && versionIn(a) === versionIn(b);
}

function isSameVersion(a: Omit<Version, 'time'>, b: Version): boolean {
  // The name of a Job stands for its settings.
  const compared = (one: KubeObject) =>
    one.kind === 'Job' || { ...one, metadata: { ...one.metadata, annotations: settingsIn(one.metadata) } };
  const objectsIn = ({ services }: typeof a) =>
    Object.fromEntries(
      services.flatMap((one) => [one.workload, ...one.objects]).map((one) => [identityOf(one), compared(one)]),
    );
  return sameJson(objectsIn(a), objectsIn(b)) && sameJson(a.others, b.others);
}

/** The cluster's registry deletes an image that no workload names, so a ReplicaSet without replicas names these. */
function imageHolder({ services }: Version, { metadata: { name, uid } }: Stored): KubeObject | undefined {
  const images = services.flatMap(({ workload }) => containersOf(workload).map(({ image = '' }) => image));
  const own = [...new Set(images.filter((image) => image.startsWith(`${CLUSTER_REGISTRY}/`)))];
  if (own.length === 0) return undefined;
  const labels = { 'compose.skein.dev/images-of': uid };
  const containers = own.map((image, at) => ({ name: `image-${at}`, image }));
  return {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: {
      name: `version-images-${shortHash(uid)}`,
      ownerReferences: [{ apiVersion: 'v1', kind: 'Secret', name, uid }],
    },
    spec: { replicas: 0, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } },
  };
}

async function write(client: ProjectClient, version: Version, number: number, random: Random): Promise<void> {
  const secrets = secretsFor(client.project, { kind: 'version', number, content: version }, random);
  for (const [index, secret] of secrets.entries()) {
    const made = await client.apply(secret);
    const holder = index === 0 ? imageHolder(version, made) : undefined;
    if (holder) await client.apply(holder);
  }
}

/**
 * Records a successful deployment unless it is the recorded one; with `replacesLast`, in place of that. A failure is
 * only a warning, because the project is up.
 */
export async function recordVersion(
  client: ProjectClient,
  deployed: readonly Deployed[],
  { clock, random, report }: Environment,
  { replacesLast = false, rewritten = [] }: { replacesLast?: boolean; rewritten?: readonly KubeObject[] } = {},
): Promise<void> {
  try {
    const secrets = partsOf('version', await recordSecrets(client));
    const stored = recordsOf('version', secrets);
    const last = stored[0] && decoded(stored[0], client.project);
    const version = await versionOf(client, deployed, last, rewritten);
    if (last && isSameVersion(version, last)) return;
    await write(client, { ...version, time: rfc3339(clock.nowMs()) }, (stored[0]?.number ?? 0) + 1, random);
    const kept = stored.slice(replacesLast || !last ? 1 : 0).slice(0, last ? KEPT_VERSIONS - 1 : 0);
    for (const secret of secrets) if (!kept.some(({ parts }) => parts.includes(secret))) await client.discard(secret);
  } catch (error) {
    report.warning(`Warning: this version could not be recorded for skein rollback: ${printable(errorText(error))}\n`);
  }
}
