/**
 * How a project's records are kept. They hold workloads, and some hold variables and files, so each is a group of
 * Secrets: compressed, and in as many parts as it needs. A record counts only when all of its parts exist.
 */
import { createHash } from 'node:crypto';
import { gunzipSync, gzipSync } from 'node:zlib';
import * as z from 'zod';
import type { KubeObject, Stored } from '../../../api/object.js';
import { RECORD_LABEL } from '../../../api/skein/compose-labels.js';
import type { Secret } from '../../../api/types/core-v1.js';
import { safeSuffix, type Random } from '../../../base/random.js';
import { compareText } from '../../../base/text-order.js';
import { objectName, PROJECT_ANNOTATION, PROJECT_LABEL } from '../../translate/names.js';
import { DeployError } from '../environment.js';
import type { ProjectClient } from '../project-client.js';
import { MAX_OPERATION_BYTES } from '../../../api/skein/projects.js';

const PART_BYTES = 750_000;
const MAX_PARTS = 32;
const MAX_BYTES = MAX_OPERATION_BYTES;

/** Versions that worked, and those that failed. The name of a part is `PROJECT.KIND.NUMBER.ID.INDEX.COUNT`. */
export type RecordKind = 'version' | 'failure';

export interface StoredRecord {
  /** No other record of the project has this, not even one from across a network partition. */
  readonly id: string;
  readonly number: number;
  readonly parts: readonly Stored<Secret>[];
}

export const objectSchema = (...kinds: string[]) =>
  z.looseObject({
    kind: z.enum(kinds),
    metadata: z.looseObject({ name: z.string(), labels: z.record(z.string(), z.string()) }),
  });

export const areOfProject = (objects: readonly KubeObject[], project: string): boolean =>
  objects.every(({ metadata }) => metadata.labels?.[PROJECT_LABEL] === objectName(project));

export type Records = Pick<ProjectClient, 'project' | 'secrets'>;

/** The parts of all records. */
export async function recordSecrets(client: Records): Promise<Stored<Secret>[]> {
  const parts = await client.secrets(`${RECORD_LABEL}=${objectName(client.project)}`);
  return parts.filter(({ metadata }) => metadata.annotations?.[PROJECT_ANNOTATION] === client.project);
}

export const partsOf = (kind: RecordKind, secrets: readonly Stored<Secret>[]): Stored<Secret>[] =>
  secrets.filter(({ metadata }) => metadata.name.split('.')[1] === kind);

/** The complete records, newest first. */
export function recordsOf(kind: RecordKind, secrets: readonly Stored<Secret>[]): StoredRecord[] {
  function placeOf({ metadata }: Stored<Secret>) {
    const [number, random, index, count] = metadata.name.split('.').slice(2);
    return { id: `${number}.${random}`, number: Number(number), index: Number(index), count: Number(count) };
  }
  const created = ({ parts }: StoredRecord) => parts[0]?.metadata.creationTimestamp;
  return [...Map.groupBy(partsOf(kind, secrets), (secret) => placeOf(secret).id)]
    .map(([id, parts]) => ({
      id,
      number: Math.max(...parts.map((part) => placeOf(part).number)) || 0,
      parts: parts.toSorted((a, b) => placeOf(a).index - placeOf(b).index),
    }))
    .filter(({ parts }) => parts.every((one, at) => placeOf(one).index === at && placeOf(one).count === parts.length))
    .toSorted((a, b) => b.number - a.number || compareText(created(b), created(a)));
}

type Parts = { readonly parts: readonly Secret[] };

const bytesOf = ({ parts }: Parts) =>
  Buffer.concat(parts.map(({ data }) => Buffer.from(data?.['part'] ?? '', 'base64')));

/** Any user of the project can replace a record, so a plan names one by this. */
export const digestOfRecord = (record: Parts): string => createHash('sha256').update(bytesOf(record)).digest('hex');

/** Undefined if the record is damaged. */
export function contentOf(record: StoredRecord): unknown {
  try {
    return JSON.parse(gunzipSync(bytesOf(record), { maxOutputLength: MAX_BYTES }).toString());
  } catch {
    return undefined;
  }
}

/** The Secrets of a new record, in the order in which they are to be written. */
export function secretsFor(
  project: string,
  { kind, number, content, summary }: { kind: RecordKind; number: number; content: object; summary: object },
  random: Random,
): Secret[] {
  const text = JSON.stringify(content);
  const bytes = gzipSync(text);
  const count = Math.ceil(bytes.length / PART_BYTES);
  if (count > MAX_PARTS || Buffer.byteLength(text) > MAX_BYTES) throw new DeployError('the project is too large');
  const id = safeSuffix(random, 5);
  return Array.from({ length: count }, (_, index) => ({
    apiVersion: 'v1',
    kind: 'Secret',
    metadata: {
      name: `${objectName(project)}.${kind}.${[number, id, index, count].join('.')}`,
      labels: { [RECORD_LABEL]: objectName(project) },
      annotations: { [PROJECT_ANNOTATION]: project },
    },
    immutable: true,
    data: {
      part: bytes.subarray(index * PART_BYTES, (index + 1) * PART_BYTES).toString('base64'),
      ...(index === 0 && { summary: Buffer.from(JSON.stringify(summary)).toString('base64') }),
    },
  }));
}

export async function forgetRecords(client: ProjectClient): Promise<void> {
  for (const part of await recordSecrets(client)) await client.discard(part);
}
