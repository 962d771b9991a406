/**
 * `POST /skein/v1/backup`: everything that the store shows at one revision, as a stream
 * (`store/backup/backup-file.ts`); `POST /skein/v1/backup/keys`: with the cluster's keys. Any peer answers, once all
 * that was acknowledged before is applied there. Two paths, so that RBAC can grant the one without the other; a POST,
 * because who may read every path is not meant by it.
 */
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { ADMIN_ROOT } from '../../../control/apiserver/http/admin-routes.js';
import { bodyOf } from '../../../control/apiserver/http/exchange.js';
import type { Route } from '../../../control/apiserver/http/routes.js';
import { writeBackup, type BackupHeader, type ClusterKeys } from '../../../store/backup/backup-file.js';
import { belongsInBackup } from '../../../store/backup/restored-store.js';
import { recordOf } from '../../../store/packed-record.js';
import { levelOf, REGISTRY_KEY, registryOf } from '../../../store/replication/peer-registry.js';
import type { StoreSnapshot } from '../../../store/replication/replica.js';
import type { ApiResponse } from '../../../control/apiserver/http/messages.js';

export interface BackupDeps {
  /** Waits until all writes acknowledged before the request are applied here. */
  fresh(): Promise<unknown>;
  /** All records as of one revision. */
  snapshot(): StoreSnapshot;
  readonly facts: Pick<BackupHeader, 'clusterId' | 'clusterCidr' | 'serviceCidr' | 'version'>;
  /** Throws an `ApiError` when they may not be handed out now. */
  keys(): ClusterKeys;
  nowMs(): number;
}

export async function takeBackup(deps: BackupDeps, withKeys: boolean) {
  await deps.fresh();
  const { revision, epoch, records } = deps.snapshot();
  // Records are immutable: what is written meanwhile makes new ones.
  const chosen = records.filter(belongsInBackup);
  const registry = records.find(({ key }) => key === REGISTRY_KEY);
  const header: BackupHeader = {
    ...deps.facts,
    revision,
    epoch,
    createdMs: deps.nowMs(),
    records: chosen.length,
    level: levelOf(registryOf(registry && recordOf(registry))),
    ...(withKeys ? { keys: deps.keys() } : {}),
  };
  return { header, records: chosen };
}

async function sendBackup(deps: BackupDeps, response: ApiResponse, withKeys: boolean): Promise<void> {
  const { header, records } = await takeBackup(deps, withKeys);
  response.writeHead(200, { 'Content-Type': 'application/octet-stream' });
  // Only one chunk is buffered, so the reader sets the pace.
  await pipeline(Readable.from(writeBackup(header, records), { highWaterMark: 1 }), bodyOf(response));
}

export function backupRoutes(deps: BackupDeps): Route[] {
  const backup = (path: string, withKeys: boolean): Route => ({
    methods: ['POST'],
    path: ADMIN_ROOT + path,
    access: 'path',
    body: 'none',
    deadlineMs: 6 * 3_600_000,
    longRunning: true,
    serve: ({ response }) => sendBackup(deps, response, withKeys),
  });
  return [backup('backup', false), backup('backup/keys', true)];
}
