/**
 * What the peers keep of an operation: who submitted what, its progress and its output. That is in Secrets of
 * kube-system, so no user of the project can read or change it, and the project's quota does not count it. A Project
 * only points to it.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { BACKUPRESTORES, isFinished } from '../../../api/backups/resources.js';
import { isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import { SECRETS } from '../../../api/resource.js';
import {
  restoreId,
  type Outcome,
  type OutputLine,
  type Project,
  type ProjectOperation,
} from '../../../api/skein/projects.js';
import type { Secret } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import type { Left, Progress } from '../../../compose/deploy/session.js';
import { shortHash } from '../../../compose/translate/names.js';
import type { UserInfo } from '../../../security/authn/user.js';

export const RECORD_NAMESPACE = 'kube-system';
/** On all Secrets of an operation: its id. */
export const OPERATION_LABEL = 'compose.skein.dev/operation';
/** On its record: a hash of its `place`. */
export const PLACE_LABEL = 'compose.skein.dev/operation-of';
const PART_BYTES = 750_000;

export interface OperationRecord {
  /** The uid of its Project. */
  readonly project: string;
  /** The key of that Project. Each side of a partition may have made one. */
  readonly place: string;
  /** As it is written in the files. */
  readonly name: string;
  readonly operation: ProjectOperation;
  readonly user: UserInfo;
  /** It replaces data, or began in a majority. Otherwise each side of a partition would carry it out. */
  readonly needsMajority: boolean;
  /** The number of further Secrets that hold the order. */
  readonly parts: number;
  /** How many controllers have taken it up. */
  readonly runs: number;
  readonly progress: Progress;
  /** The number of lines before those in `log`. */
  readonly dropped: number;
  readonly log: readonly OutputLine[];
  readonly outcome?: Outcome | undefined;
  readonly version?: number | undefined;
  readonly isRemoved?: boolean | undefined;
  readonly unaccepted?: unknown;
  /** The ids of the project's earlier deployments. Absent if it is none. */
  readonly replaces?: readonly string[];
  /** What it leaves deployed, and on whose behalf. Absent if that is not known. */
  readonly left?: { readonly services: Left; readonly user: UserInfo } | undefined;
}

export const recordName = (id: string, part?: number): string =>
  `skein-operation-${id}${part === undefined ? '' : `-${part}`}`;

function secretOf(id: string, data: Record<string, Buffer>, part?: number): Secret {
  const metadata = { namespace: RECORD_NAMESPACE, name: recordName(id, part), labels: { [OPERATION_LABEL]: id } };
  const encoded = Object.entries(data).map(([key, bytes]) => [key, bytes.toString('base64')] as const);
  return { apiVersion: 'v1', kind: 'Secret', metadata, data: Object.fromEntries(encoded) };
}

export function recordSecret(record: OperationRecord): Secret {
  const secret = secretOf(record.operation.id, { record: Buffer.from(JSON.stringify(record)) });
  const annotations = { 'skein.dev/partition': record.needsMajority ? 'majority' : 'replicate' };
  const labels = { ...secret.metadata.labels, [PLACE_LABEL]: shortHash(record.place) };
  return { ...secret, metadata: { ...secret.metadata, labels, annotations } };
}

export function orderSecrets(id: string, order: unknown): Secret[] {
  const bytes = gzipSync(JSON.stringify(order), { level: 1 });
  return Array.from({ length: Math.ceil(bytes.length / PART_BYTES) }, (_, at) =>
    secretOf(id, { part: bytes.subarray(at * PART_BYTES, (at + 1) * PART_BYTES) }, at),
  );
}

const bytesIn = ({ data }: Secret, key: string) => Buffer.from(data?.[key] ?? '', 'base64');

export const recordIn = (secret: Secret): OperationRecord =>
  JSON.parse(bytesIn(secret, 'record').toString()) as OperationRecord;

export const storedIn = (secret: Stored<Secret>): StoredRecord => ({ secret, record: recordIn(secret) });

/** Those of all Projects that have had this key. */
export async function readRecords(client: Client, place: string): Promise<StoredRecord[]> {
  const labelSelector = `${PLACE_LABEL}=${shortHash(place)}`;
  const { items } = await client.list(SECRETS, { namespace: RECORD_NAMESPACE, labelSelector });
  return items.map(storedIn).filter(({ record }) => record.place === place);
}

export async function readOrder(client: Client, id: string, { parts }: OperationRecord): Promise<unknown> {
  const bytes: Buffer[] = [];
  for (let at = 0; at < parts; at++)
    bytes.push(bytesIn(await client.get(SECRETS, RECORD_NAMESPACE, recordName(id, at)), 'part'));
  return JSON.parse(gunzipSync(Buffer.concat(bytes)).toString());
}

export const unlessMissing = (error: unknown): undefined => {
  if (!isNotFound(error)) throw error;
  return undefined;
};

export interface StoredRecord {
  readonly secret: Stored<Secret>;
  readonly record: OperationRecord;
}

/** Undefined unless the operation was submitted for this very Project, and has not been over for long. */
export async function readRecord(
  client: Client,
  project: Stored<Project>,
  id: string,
): Promise<StoredRecord | undefined> {
  const secret = await client.get(SECRETS, RECORD_NAMESPACE, recordName(id)).catch(unlessMissing);
  const record = secret && recordIn(secret);
  return secret && record?.project === project.metadata.uid ? { secret, record } : undefined;
}

/** A restore has its BackupRestore in place of a record. Undefined if that was deleted. */
export async function restoreOf(client: Client, { id, user }: ProjectOperation) {
  const restore = await client.get(BACKUPRESTORES, '', user).catch(unlessMissing);
  return restore && restoreId(restore.metadata.uid) === id ? restore : undefined;
}

/** The Project's operation, with the outcome that its record may have a moment earlier. */
export async function operationOf(client: Client, project: Stored<Project>): Promise<ProjectOperation | undefined> {
  const operation = project.status?.operation;
  if (!operation || operation.outcome) return operation;
  if (operation.command === 'restore') {
    const restore = await restoreOf(client, operation);
    if (restore && !isFinished(restore)) return operation;
    return {
      ...operation,
      outcome: !restore ? 'Cancelled' : restore.status?.phase === 'Failed' ? 'Failed' : 'Succeeded',
    };
  }
  const stored = await readRecord(client, project, operation.id);
  return { ...operation, outcome: stored ? stored.record.outcome : 'Failed' };
}
