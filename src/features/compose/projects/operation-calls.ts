/** The calls by which a client submits, follows and cancels an operation. The caller has been authorized. */
import type { Clock } from '../../../base/clock.js';
import { isRecord } from '../../../base/is-record.js';
import { poll } from '../../../base/poll.js';
import { rfc3339 } from '../../../base/rfc3339.js';
import { sameJson } from '../../../base/same-json.js';
import { BACKUPRESTORES } from '../../../api/backups/resources.js';
import { ApiError, badRequest, isAlreadyExists, isConflict, isNotFound } from '../../../api/errors.js';
import { keyOf, type Stored } from '../../../api/object.js';
import { interruptedRewindOf, operationRefusal } from '../../../api/previous-release.js';
import { CONFIGMAPS, CUSTOMRESOURCEDEFINITIONS, NAMESPACES, NODES, SECRETS } from '../../../api/resource.js';
import {
  OPERATIONS,
  PROJECT_DEFINITION,
  PROJECTS,
  statusWith,
  type Followed,
  type OperationCall,
  type Project,
  type ProjectOperation,
  type ProjectState,
  type Submission,
} from '../../../api/skein/projects.js';
import type { Secret } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { objectName } from '../../../compose/translate/names.js';
import type { UserInfo } from '../../../security/authn/user.js';
import {
  operationOf,
  orderSecrets,
  readRecord,
  RECORD_NAMESPACE,
  recordIn,
  recordSecret,
  restoreOf,
  unlessMissing,
  type StoredRecord,
} from './operation-record.js';
import { impersonating, type ConnectAs } from './own-api.js';

export interface Caller {
  readonly client: Client;
  readonly clock: Clock;
  readonly hasMajority: () => boolean;
  readonly namespace: string;
  /** As it is written in the files. */
  readonly project: string;
  readonly user: UserInfo;
}

export interface RoutedCaller extends Caller {
  readonly connectAs: ConnectAs;
  readonly mayReadSecrets: boolean;
}

type Body = Readonly<Record<string, unknown>>;

export const MAX_OPERATIONS_PER_NAMESPACE = 4;
/** How long `follow` waits for news. */
const FOLLOW_MS = 10_000;
/** How long a new definition may take to be served, and a write may keep losing to others. */
const SETTLE_MS = 10_000;
const RETRY_MS = 25;
const RESTORE_MS = 500;

export const find = ({ client, namespace, project }: Caller) =>
  client.get(PROJECTS, namespace, objectName(project)).catch(unlessMissing);

function idIn({ id }: Body): string {
  if (typeof id === 'string' && /^[a-z0-9]{16}$/.test(id)) return id;
  throw badRequest('the id of the operation is missing or malformed');
}

async function state(caller: Caller): Promise<ProjectState> {
  const project = await find(caller);
  return { operation: project && (await operationOf(caller.client, project)) };
}

async function ensureProject(caller: Caller): Promise<Stored<Project>> {
  const { client, clock, namespace, project } = caller;
  const wanted = { metadata: { namespace, name: objectName(project) }, spec: { name: project } };
  return poll(clock, RETRY_MS, SETTLE_MS, async (isLate) => {
    try {
      return (await find(caller)) ?? (await client.create(PROJECTS, wanted));
    } catch (error) {
      if (isLate() || !(isNotFound(error) || isAlreadyExists(error))) throw error;
      await client.get(NAMESPACES, '', namespace);
      await client.create(CUSTOMRESOURCEDEFINITIONS, PROJECT_DEFINITION).catch(unlessExists);
      return undefined;
    }
  });
}

const unlessExists = (error: unknown): undefined => {
  if (!isAlreadyExists(error)) throw error;
  return undefined;
};

async function checkRoom(caller: Caller, { command, replacesData }: Submission): Promise<void> {
  const { client, namespace, project } = caller;
  if (replacesData && !caller.hasMajority())
    throw new ApiError(409, 'Conflict', 'data is replaced only with a majority of the peers; nothing was changed');
  const { items } = await client.list(PROJECTS, { namespace });
  const others = items.filter(
    ({ metadata, status }) => status?.phase === 'Busy' && metadata.name !== objectName(project),
  );
  if (others.length >= MAX_OPERATIONS_PER_NAMESPACE)
    throw new ApiError(429, 'TooManyRequests', `${others.length} projects of this namespace are busy already`);
  const { name, advice } = interruptedRewindOf(objectName(project), namespace);
  if (command !== 'stop' && command !== 'down' && (await client.get(CONFIGMAPS, namespace, name).catch(unlessMissing)))
    throw new ApiError(409, 'Conflict', advice);
}

/** The record is written first, and counts once the Project points to it. A repeated call changes nothing. */
export async function submit(caller: Caller, body: Body): Promise<{ isAccepted: boolean }> {
  const { client, clock, user } = caller;
  const id = idIn(body);
  const { command, after, inputs, replacesData, order } = body as unknown as Submission;
  const isValid = OPERATIONS.includes(command) && typeof after === 'string' && isRecord(order);
  if (!isValid || typeof (inputs ?? '') !== 'string' || (inputs?.length ?? 0) > 128)
    throw badRequest('the operation is malformed');
  impersonating(user);
  let isStored = false;
  return poll(clock, RETRY_MS, SETTLE_MS, async (isLate) => {
    const project = await ensureProject(caller);
    const last = await operationOf(client, project);
    if (last?.id === id || (await readRecord(client, project, id))?.record.runs) return { isAccepted: true };
    if ((last?.id ?? '') !== after || (last && !last.outcome)) return { isAccepted: false };
    const operation = { id, command, inputs, user: user.name, startedAt: rfc3339(clock.nowMs()) };
    if (!isStored) {
      await checkRoom(caller, body as unknown as Submission);
      const parts = orderSecrets(id, order);
      const needsMajority = replacesData || caller.hasMajority();
      const start = {
        place: keyOf(project),
        name: project.spec.name,
        operation,
        runs: 0,
        progress: {},
        dropped: 0,
        log: [],
      };
      const record = { project: project.metadata.uid, user, needsMajority, parts: parts.length, ...start };
      await storeRecord(caller, project, id, [recordSecret(record), ...parts]);
      isStored = true;
    }
    try {
      await client.updateStatus(PROJECTS, {
        ...project,
        status: statusWith(project.status, operation, operation.startedAt),
      });
      return { isAccepted: true };
    } catch (error) {
      if (!isConflict(error) || isLate()) throw error;
      return undefined;
    }
  });
}

async function submitByUser(caller: Caller, body: Body): Promise<{ isAccepted: boolean }> {
  const tooEarly = operationRefusal((await caller.client.list(NODES, { resourceVersion: '0' })).items);
  if (tooEarly !== undefined) throw new ApiError(409, 'Conflict', tooEarly);
  return submit(caller, body);
}

/** An id that is taken must be this caller's own, or the caller would start an order with another's rights. */
async function storeRecord({ client, user }: Caller, project: Stored<Project>, id: string, secrets: readonly Secret[]) {
  const [first, ...parts] = secrets;
  const isNew = first && (await client.create(SECRETS, first).catch(unlessExists));
  if (!isNew && !sameJson((await readRecord(client, project, id))?.record.user, user))
    throw badRequest('the id of the operation is taken');
  for (const part of parts) await client.create(SECRETS, part).catch(unlessExists);
}

async function untilNews({ client, clock }: Caller, { secret }: StoredRecord, from: number): Promise<void> {
  const end = new AbortController();
  const cancel = clock.timer(FOLLOW_MS, () => end.abort());
  const fieldSelector = `metadata.name=${secret.metadata.name}`;
  try {
    for await (const event of client.watch(SECRETS, {
      namespace: RECORD_NAMESPACE,
      fieldSelector,
      signal: end.signal,
    })) {
      if (event.type === 'BOOKMARK') continue;
      const { outcome, dropped, log } = recordIn(event.object);
      if (event.type === 'DELETED' || outcome || dropped + log.length > from) return;
    }
  } finally {
    cancel();
    end.abort();
  }
}

async function follow(caller: Caller, body: Body, hasWaited = false): Promise<Followed> {
  const id = idIn(body);
  const from = Number(body['from']) || 0;
  const project = await find(caller);
  const stored = project && (await readRecord(caller.client, project, id));
  const operation = project?.status?.operation?.id === id ? project.status.operation : undefined;
  if (operation?.command === 'restore') {
    const outcome = await poll(caller.clock, RESTORE_MS, FOLLOW_MS, async (isLate) => {
      const now = (await state(caller)).operation;
      return now?.id !== id ? 'Failed' : (now.outcome ?? (isLate() ? null : undefined));
    });
    return { lines: [], next: from, outcome: outcome ?? undefined };
  }
  // Only a merge takes the Project from an operation that has not begun, and then it never does.
  if (!stored || (!operation && stored.record.runs === 0 && !stored.record.outcome)) {
    const lines = operation?.outcome
      ? []
      : [{ type: 'failure', text: 'the end of the operation is not known' } as const];
    return { lines, next: from, outcome: operation?.outcome ?? 'Failed' };
  }
  const { dropped, log, needsMajority, runs, unaccepted } = stored.record;
  const outcome = stored.record.outcome ?? operation?.outcome;
  const lines = log.slice(Math.max(0, from - dropped));
  if (!hasWaited && lines.length === 0 && !outcome)
    return untilNews(caller, stored, from).then(() => follow(caller, body, true));
  const isStalled = (needsMajority && !caller.hasMajority()) || (runs === 0 && hasWaited);
  return { lines, next: dropped + log.length, outcome, unaccepted, isStalled };
}

/** A restore that is deleted turns back if it still can. That takes more rights than a project's user has. */
async function cancelRestore({ client, connectAs, user }: RoutedCaller, operation: ProjectOperation): Promise<void> {
  const { name, uid } = (await restoreOf(client, operation))?.metadata ?? {};
  if (name === undefined || uid === undefined) return;
  const http = await connectAs(user);
  await http
    .delete(BACKUPRESTORES, '', name, { preconditions: { uid } })
    .catch(unlessMissing)
    .finally(() => http.close());
}

async function cancel(caller: RoutedCaller, body: Body): Promise<ProjectState> {
  const { client, namespace, project, user } = caller;
  const path = '/status/operation';
  const patch = [
    { op: 'test', path: `${path}/id`, value: idIn(body) },
    { op: 'add', path: `${path}/cancel`, value: { user: user.name, force: body['force'] === true } },
  ];
  const { operation } = await state(caller);
  if (!operation || operation.id !== body['id'] || operation.outcome) return { operation };
  if (operation.command === 'restore') await cancelRestore(caller, operation);
  else await client.patch(PROJECTS, namespace, objectName(project), 'json', patch, { subresource: 'status' });
  return { operation };
}

export function answer(caller: RoutedCaller, call: Exclude<OperationCall, 'history'>, bytes: Buffer): Promise<unknown> {
  let body: unknown;
  try {
    body = JSON.parse(bytes.toString() || '{}');
  } catch (error) {
    throw badRequest('the body is not JSON', error);
  }
  if (!isRecord(body)) throw badRequest('the body is no object');
  return { state, submit: submitByUser, follow, cancel }[call](caller, body);
}
