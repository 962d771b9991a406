/**
 * The record of a project's last two successful deployments, for `skein rollback`. A version has every object but the
 * claims, with the contents of variables and files, so it is kept in Secrets: compressed, and in as many parts as it
 * needs. A version counts only when all of its parts exist, and older ones are deleted after that.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import * as z from 'zod';
import type { KubeObject, Stored } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { RECORD_LABEL } from '../../api/skein/compose-labels.js';
import type { Pod, Secret } from '../../api/types/core-v1.js';
import { rfc3339 } from '../../base/clock.js';
import { groupBy } from '../../base/group-by.js';
import { errorText } from '../../base/log.js';
import { safeSuffix, type Random } from '../../base/random.js';
import { sameJson } from '../../base/same-json.js';
import { compareText } from '../../base/text-order.js';
import { recordedImages } from '../translate/images.js';
import { objectName, PROJECT_ANNOTATION, PROJECT_LABEL, shortHash, VERSION_ANNOTATION } from '../translate/names.js';
import { identityOf, type ServicePlan } from '../translate/translate.js';
import { printable } from '../../base/printable.js';
import { containersOf, serviceOf, settingsIn, templateOf } from './changes.js';
import { statusesOf } from './progress.js';
import { isWorkload, type ProjectClient } from './project-client.js';
import { DeployError, type Environment } from './environment.js';

const KEPT_VERSIONS = 2;
const PART_BYTES = 750_000;
const MAX_PARTS = 32;
const MAX_BYTES = 128 * 2 ** 20;

const objectOf = (...kinds: string[]) =>
  z.looseObject({
    kind: z.enum(kinds),
    metadata: z.looseObject({ name: z.string(), labels: z.record(z.string(), z.string()) }),
  });

const versionSchema = z.object({
  services: z.array(
    z.object({
      name: z.string(),
      workload: objectOf('Deployment', 'StatefulSet', 'DaemonSet', 'Job'),
      objects: z.array(objectOf('ConfigMap', 'Secret', 'Service', 'Ingress', 'NetworkPolicy')),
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

interface StoredVersion {
  readonly number: number;
  readonly parts: readonly Secret[];
}

/** The name of a part is `PROJECT.version.NUMBER.RANDOM.INDEX.COUNT`. */
function placeOf({ metadata: { name } }: Stored<Secret>) {
  const [, , number, id, index, count] = name.split('.');
  return { number: Number(number), key: `${number}.${id}`, index: Number(index), count: Number(count) };
}

async function partsOf(client: ProjectClient): Promise<Stored<Secret>[]> {
  const parts = await client.secrets(`${RECORD_LABEL}=${objectName(client.project)}`);
  return parts.filter(({ metadata }) => metadata.annotations?.[PROJECT_ANNOTATION] === client.project);
}

/** The complete versions, newest first. */
function storedIn(secrets: readonly Stored<Secret>[]): StoredVersion[] {
  const created = ({ parts }: StoredVersion) => parts[0]?.metadata.creationTimestamp;
  return [...groupBy(secrets, (secret) => placeOf(secret).key).values()]
    .map((parts) => parts.toSorted((a, b) => placeOf(a).index - placeOf(b).index))
    .filter((parts) => parts.every((part, at) => placeOf(part).index === at && placeOf(part).count === parts.length))
    .map((parts) => ({ number: Math.max(...parts.map((part) => placeOf(part).number)) || 0, parts }))
    .toSorted((a, b) => b.number - a.number || compareText(created(b), created(a)));
}

/** Undefined if the record is damaged. */
function decoded({ parts }: StoredVersion, project: string): Version | undefined {
  const bytes = Buffer.concat(parts.map(({ data }) => Buffer.from(data?.['part'] ?? '', 'base64')));
  try {
    const raw: unknown = JSON.parse(gunzipSync(bytes, { maxOutputLength: MAX_BYTES }).toString());
    const objects = versionSchema.parse(raw).services.flatMap((one) => [one.workload, ...one.objects]);
    const isOwn = objects.every(({ metadata }) => metadata.labels[PROJECT_LABEL] === objectName(project));
    // The parser's copy has its keys in another order, on which the hash of a pod template depends.
    return isOwn ? (raw as Version) : undefined;
  } catch {
    return undefined;
  }
}

/** The newest first. */
export async function readVersions(client: ProjectClient): Promise<Version[]> {
  return storedIn(await partsOf(client))
    .slice(0, KEPT_VERSIONS)
    .map((stored) => {
      const version = decoded(stored, client.project);
      if (version) return version;
      throw new DeployError(printable(`the record in the Secret ${stored.parts[0]?.metadata.name} is damaged`));
    });
}

export const hasVersions = async (client: ProjectClient): Promise<boolean> => (await partsOf(client)).length > 0;

export async function forgetVersions(client: ProjectClient): Promise<void> {
  for (const part of await partsOf(client)) await client.discard(part);
}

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
  const text = JSON.stringify(version);
  const bytes = gzipSync(text);
  const count = Math.ceil(bytes.length / PART_BYTES);
  if (count > MAX_PARTS || Buffer.byteLength(text) > MAX_BYTES) throw new DeployError('the project is too large');
  const project = objectName(client.project);
  const prefix = `${project}.version.${number}.${safeSuffix(random, 5)}`;
  const marks = { labels: { [RECORD_LABEL]: project }, annotations: { [PROJECT_ANNOTATION]: client.project } };
  for (let index = 0; index < count; index++) {
    const part = bytes.subarray(index * PART_BYTES, (index + 1) * PART_BYTES).toString('base64');
    const metadata = { name: `${prefix}.${index}.${count}`, ...marks };
    const secret: Secret = { apiVersion: 'v1', kind: 'Secret', metadata, immutable: true, data: { part } };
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
    const secrets = await partsOf(client);
    const stored = storedIn(secrets);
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
