/**
 * A peer saves its own volumes, so that only what has changed leaves its machine. The peer that runs the backup asks for that with a POST
 * on the kubelet port. The answer is a newline every few seconds and then one JSON value; closing the connection interrupts the work.
 *
 * The request names a schedule and not a target, so a caller can send neither a volume nor credentials anywhere else.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isPart, timeOfBackup, type BackupName } from '../../api/backups/catalog.js';
import {
  BackupError,
  BACKUPSCHEDULES,
  DELEGATION_PATH,
  hasBackupCode,
  type BackupSchedule,
  type BackupTarget,
  type Part,
} from '../../api/backups/resources.js';
import { dns1123Label, dns1123Subdomain } from '../../api/names.js';
import type { Clock } from '../../base/clock.js';
import { isRecord } from '../../base/is-record.js';
import { errorText } from '../../base/log.js';
import type { Client } from '../../client/client.js';
import type { VolumeJob } from '../controllers/actions.js';
import { requestTo, responseTo, type KubeletOf } from '../node/node-archives.js';
import { isVolumeName } from '../../node/volumes/pool/volume-pool.js';

export interface Delegated {
  readonly target: BackupTarget;
  readonly name: BackupName;
  readonly job: VolumeJob;
}

const HEARTBEAT_MS = 15_000;
const SILENCE_MS = 120_000;
const MAX_MESSAGE_LENGTH = 8_192;

async function jsonOf(message: IncomingMessage): Promise<Record<string, unknown>> {
  let text = '';
  for await (const chunk of message) {
    text = (text + String(chunk)).trimStart();
    if (text.length > MAX_MESSAGE_LENGTH) throw new BackupError('the message is too long');
  }
  const value: unknown = JSON.parse(text);
  if (!isRecord(value)) throw new BackupError('the message is not an object');
  return value;
}

/** Undefined if that peer cannot do it: it has an earlier release, or no restic. */
export async function delegate(
  kubeletOf: KubeletOf,
  { name, job }: Delegated,
  signal: AbortSignal,
): Promise<Part | undefined> {
  const request = requestTo(kubeletOf, job.node, {
    method: 'POST',
    path: DELEGATION_PATH,
    timeout: SILENCE_MS,
    signal,
  });
  try {
    const { namespace, claim, volume, orOutdated } = job;
    const response = await responseTo(
      request.end(JSON.stringify({ id: name.id, schedule: name.schedule, namespace, claim, volume, orOutdated })),
    );
    if (response.statusCode !== 200) return undefined;
    const { part, error, unable } = await jsonOf(response);
    if (unable === true) return undefined;
    if (!isPart(part)) throw new BackupError(String(error));
    return { snapshot: part.snapshot, file: part.file, bytes: part.bytes, sha256: part.sha256 };
  } finally {
    request.destroy();
  }
}

export interface DelegateDeps {
  readonly client: Client;
  readonly clock: Clock;
  readonly cluster: string;
  save(work: Delegated, signal: AbortSignal): Promise<Part>;
}

/** Never rejects. */
export async function serveDelegated(
  deps: DelegateDeps,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  if (request.method !== 'POST') return void response.writeHead(405).end();
  const closed = new AbortController();
  response.writeHead(200, { 'content-type': 'application/json' }).once('close', () => closed.abort());
  const cancel = deps.clock.interval(HEARTBEAT_MS, () => response.write('\n'));
  try {
    response.end(JSON.stringify({ part: await deps.save(await workIn(deps, await jsonOf(request)), closed.signal) }));
  } catch (error) {
    response.end(JSON.stringify({ error: errorText(error), unable: hasBackupCode(error, 'ERR_RESTIC_MISSING') }));
  } finally {
    cancel();
  }
}

async function workIn({ client, cluster }: DelegateDeps, body: Record<string, unknown>): Promise<Delegated> {
  const text = (key: string) => (typeof body[key] === 'string' ? body[key] : '');
  const [id, schedule, namespace, claim, volume] = [
    text('id'),
    text('schedule'),
    text('namespace'),
    text('claim'),
    text('volume'),
  ];
  const errors = [...dns1123Subdomain(schedule), ...dns1123Label(namespace), ...dns1123Subdomain(claim)];
  if (errors.length > 0 || !isVolumeName(volume) || Number.isNaN(timeOfBackup(id)))
    throw new BackupError('the request is malformed');
  const { spec, status } = await client.get<BackupSchedule>(BACKUPSCHEDULES, '', schedule);
  if (status?.lastRun?.result !== 'Running' || status.lastRun.backup !== id)
    throw new BackupError(`backup ${id} is not running`);
  return {
    target: spec.target,
    name: { id, cluster, schedule },
    job: { namespace, claim, volume, node: '', capacityBytes: 0, orOutdated: body['orOutdated'] === true },
  };
}
