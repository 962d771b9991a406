/**
 * A project's history. A version has every object but the claims, with the contents of variables and files, and a
 * summary beside them. Its number never changes, and a rollback adds a version too.
 */
import * as z from 'zod';
import type { KubeObject, Stored } from '../../../api/object.js';
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import type { Pod, Secret } from '../../../api/types/core-v1.js';
import { rfc3339 } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { sameJson } from '../../../base/same-json.js';
import { recordedImages } from '../../translate/images.js';
import { objectName, shortHash, VERSION_ANNOTATION } from '../../translate/names.js';
import { identityOf } from '../../translate/translate.js';
import { printable } from '../../../base/printable.js';
import { containersOf, serviceOf, settingsIn, templateOf } from '../plans/changes.js';
import { statusesOf } from '../operation/progress.js';
import type { ProjectClient } from '../project-client.js';
import { DeployError } from '../environment.js';
import {
  areOfProject,
  contentOf,
  digestOfRecord,
  objectSchema,
  recordSecrets,
  recordsOf,
  secretsFor,
  type RecordKind,
  type Records,
  type StoredRecord,
} from './record-secrets.js';
import { compareText } from '../../../base/text-order.js';
import { parseNote } from '../../translate/names.js';
import type { Deployed, DeployWork } from '../operation/order.js';
import type { OperationSession, Session } from '../session.js';
import { hasWorked, summarySchema, type Entry, type Summary } from './version-entry.js';
import { versionChanges } from './version-changes.js';

export const KEPT_VERSIONS = 10;
/** However many failures follow them. */
const KEPT_SUCCESSES = 2;
const MAX_FAILURE_CHARS = 6_000;

const versionSchema = z.object({
  services: z.array(
    z.object({
      name: z.string(),
      workload: objectSchema('Deployment', 'StatefulSet', 'DaemonSet', 'Job', 'CronJob'),
      objects: z.array(objectSchema('ConfigMap', 'Secret', 'Service', 'Ingress', 'NetworkPolicy', 'CronJob')),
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

const imagesOf = (services: readonly Deployed[]) =>
  services.map(({ name, workload }) => ({ name, images: containersOf(workload).map(({ image = '' }) => image) }));

/** Only with `project` is a record without a summary unpacked. There are never more than two of those. */
function entryOf(stored: StoredRecord, kind: RecordKind, project: string | undefined): Entry {
  const text = Buffer.from(stored.parts[0]?.data?.['summary'] ?? '', 'base64').toString();
  const summary = summarySchema.safeParse(parseNote(text)).data;
  if (summary) return { ...summary, ...stored };
  const { time = '', services = [] } = (project !== undefined && decoded(stored, project)) || {};
  return { ...stored, time, services: imagesOf(services), ...(kind === 'failure' && { outcome: 'Failed' }) };
}

function historyIn(secrets: readonly Stored<Secret>[], project: string): Entry[] {
  return (['version', 'failure'] as const)
    .flatMap((kind) =>
      recordsOf(kind, secrets).map((stored, at) => entryOf(stored, kind, at < KEPT_SUCCESSES ? project : undefined)),
    )
    .toSorted((a, b) => b.number - a.number || compareText(b.time, a.time));
}

/** The newest first. Both sides of a network partition may have used a number. */
export const readHistory = async (client: Records): Promise<Entry[]> =>
  historyIn(await recordSecrets(client), client.project);

export function versionIn(entry: Entry, project: string): Version {
  const version = decoded(entry, project);
  if (version) return version;
  throw new DeployError(printable(`the record in the Secret ${entry.parts[0]?.metadata.name} is damaged`));
}

/** The last one that worked. */
export async function lastVersion(client: ProjectClient): Promise<Version | undefined> {
  const entry = (await readHistory(client)).find(hasWorked);
  return entry && versionIn(entry, client.project);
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
function versionOf(
  { services: deployed, rewritten }: Change,
  last: Version | undefined,
  workloads: readonly Stored[],
  pods: readonly Pod[],
) {
  const left = workloads.filter((one) => !deployed.some(({ workload }) => serviceOf(workload) === serviceOf(one)));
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

async function write(
  { client, random }: Session,
  number: number,
  version: Version,
  summary: Summary,
): Promise<Secret[]> {
  const kind = hasWorked(summary) ? 'version' : 'failure';
  const secrets = secretsFor(client.project, { kind, number, content: version, summary }, random);
  for (const [index, secret] of secrets.entries()) {
    const made = await client.apply(secret);
    const holder = index === 0 && kind === 'version' ? imageHolder(version, made) : undefined;
    if (holder) await client.apply(holder);
  }
  return secrets;
}

/** Of the entries before a new one. */
function keptOf(history: readonly Entry[], summary: Summary): Entry[] {
  const successes = history.filter(hasWorked).slice(0, KEPT_SUCCESSES - Number(hasWorked(summary)));
  const others = history.filter((one) => !successes.includes(one));
  return [...successes, ...others.slice(0, KEPT_VERSIONS - 1 - successes.length)];
}

export type Change = Pick<DeployWork, 'services' | 'rewritten' | 'commit' | 'subject' | 'of'>;

interface End extends Required<Pick<Summary, 'outcome'>> {
  readonly point?: Summary['point'] | null;
  readonly failure?: string | undefined;
  /** It has replaced the data, so it is a new version even if its objects are the same. */
  readonly isNew?: boolean;
}

/** Records a deployment, unless it has changed nothing. A failure is only a warning, because that has happened. */
export async function recordVersion(session: OperationSession, change: Change, end: End): Promise<void> {
  const { client, clock, report, operation, journal } = session;
  try {
    const [secrets, workloads, pods] = await Promise.all([recordSecrets(client), client.workloads(), client.pods()]);
    const history = historyIn(secrets, client.project);
    const good = history.find(hasWorked);
    if (good) journal.noteVersion(good.number);
    const last = good && decoded(good, client.project);
    const version = versionOf(change, last, workloads, pods);
    /** A failure may not have reached all services. */
    function note(record: Parameters<typeof digestOfRecord>[0], number: number): void {
      const isReached = ({ workload }: Deployed) => workloads.some((one) => isSameTemplate(one, workload));
      const reached = (hasWorked(end) ? version.services : change.services.filter(isReached)).map((one) =>
        serviceOf(one.workload),
      );
      const digest = digestOfRecord(record);
      const left = workloads.map(serviceOf).map((name) => [name, reached.includes(name) ? digest : undefined] as const);
      if (end.outcome !== 'Undone') journal.noteLeft(Object.fromEntries(left));
      if (hasWorked(end)) journal.noteVersion(number);
    }
    const own = history.find((one) => one.operation === operation.id);
    if (own) return note(own, own.number);
    const isRunning = history.find(({ outcome }) => outcome !== 'Undone') === good;
    if (hasWorked(end) && !end.isNew && isRunning && last && isSameVersion(version, last))
      return note(good, good.number);
    // A version's time marks its points, so no two may have the same.
    const time = rfc3339(
      Math.max(clock.nowMs(), ...history.slice(0, 1).map((one) => (Date.parse(one.time) || 0) + 1000)),
    );
    const summary: Summary = {
      time,
      outcome: end.outcome,
      operation: operation.id,
      author: operation.user,
      commit: change.commit,
      subject: change.subject,
      of: change.of,
      point: end.point ?? undefined,
      failure: end.failure?.slice(0, MAX_FAILURE_CHARS),
      changes: last && versionChanges(last, version),
      services: imagesOf(version.services),
    };
    const number = (history[0]?.number ?? 0) + 1;
    note({ parts: await write(session, number, { ...version, time }, summary) }, number);
    const kept = new Set(keptOf(history, summary).flatMap(({ parts }) => parts));
    for (const secret of secrets) if (!kept.has(secret)) await client.discard(secret);
  } catch (error) {
    if (end.outcome !== 'Undone') journal.noteLeft(undefined);
    report.warning(`Warning: this version could not be recorded for skein rollback: ${printable(errorText(error))}\n`);
  }
}
