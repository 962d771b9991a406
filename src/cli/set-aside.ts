/**
 * `skein conflicts --restore` and `--dismiss`: what becomes of the objects that a merge has set aside. A restore
 * replaces no object that exists, and completes those that an interrupted one has created, so it can be repeated.
 */
import { ownersAmong, planAsNew, type PlannedObject } from '../api/backups/namespace-plan.js';
import { ApiError, isNotFound } from '../api/errors.js';
import type { KubeObject, Stored } from '../api/object.js';
import { CONFIGMAPS } from '../api/resource.js';
import type { ListedConflict } from '../api/skein/conflicts.js';
import { SET_ASIDE_NOTE } from '../api/skein/set-aside.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import type { ManagedFieldsEntry } from '../api/types/meta-v1.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';
import { printable } from './printers/printable.js';
import { ServedResources } from './resources.js';

/** The field manager that creates the objects. An object keeps it until it has its owners and its own managers. */
const CREATOR = 'skein-unfinished-restore';

const PLACEHOLDER = 'skein.dev/unfinished-restore';

/** A manager is recorded only if it has a field, which an empty object would not give it. */
const withField = (object: KubeObject): KubeObject =>
  Object.keys(object.metadata.annotations ?? {}).length > 0
    ? object
    : { ...object, metadata: { ...object.metadata, annotations: { [PLACEHOLDER]: 'true' } } };

const isUnfinished = ({ metadata }: KubeObject) => metadata.managedFields?.some(({ manager }) => manager === CREATOR);

function unlessNotFound(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
}

export const readNote = (client: HttpClient): Promise<Stored<ConfigMap> | undefined> =>
  client.get(CONFIGMAPS, SET_ASIDE_NOTE.namespace, SET_ASIDE_NOTE.name).catch(unlessNotFound);

/** Fails if another merge has set objects aside since the note was read. */
export async function removeNote(client: HttpClient, { metadata: { uid, resourceVersion } }: Stored): Promise<void> {
  const { namespace, name } = SET_ASIDE_NOTE;
  await client.delete(CONFIGMAPS, namespace, name, { preconditions: { uid, resourceVersion } });
}

const titleOf = ({ resource, object: { metadata } }: PlannedObject) =>
  `${resource.kind} ${metadata.namespace ? `${metadata.namespace}/` : ''}${metadata.name}`;

/**
 * Maps each owner's old uid to that of the object which has its name now. Owners that are gone or being deleted are
 * left out, because the garbage collector would delete the restored object with them.
 */
async function presentUids(
  client: HttpClient,
  served: ServedResources,
  namespace: string,
  owners: PlannedObject['owners'],
): Promise<Map<string, string>> {
  const uids = new Map<string, string>();
  for (const { apiVersion, kind, name, uid } of owners) {
    const resource = served.byKind(apiVersion, kind);
    const owner =
      resource && (await client.get(resource, resource.namespaced ? namespace : '', name).catch(unlessNotFound));
    if (owner && !owner.metadata.deletionTimestamp) uids.set(uid, owner.metadata.uid);
  }
  return uids;
}

/** Gives an object its owners and field managers in one write, and keeps those that it has got meanwhile. */
async function complete(client: HttpClient, served: ServedResources, planned: PlannedObject): Promise<void> {
  const { resource, object, owners, managers } = planned;
  const { namespace = '', name = '' } = object.metadata;
  const uids = await presentUids(client, served, namespace, owners);
  const present = await client.get(resource, namespace, name).catch(unlessNotFound);
  if (!present) return;
  const { uid, ownerReferences: adopters = [], managedFields = [] } = present.metadata;
  const hasController = adopters.some(({ controller }) => controller);
  const missing = ownersAmong(owners, uids).filter(
    (owner) => !(owner.controller && hasController) && !adopters.some((one) => one.uid === owner.uid),
  );
  const later = managedFields.filter(({ manager }) => manager !== CREATOR);
  const entries = [...managers.filter((one) => !later.some((other) => isSameManager(one, other))), ...later];
  const metadata = {
    uid,
    ...(present.metadata.annotations?.[PLACEHOLDER] !== undefined && { annotations: { [PLACEHOLDER]: null } }),
    ...(missing.length > 0 && { ownerReferences: [...adopters, ...missing] }),
    // One empty entry clears the list, and an empty list would leave it as it is.
    managedFields: entries.length > 0 ? entries : [{}],
  };
  await client.patch(resource, namespace, name, 'merge', { metadata }).catch(unlessNotFound);
}

const isSameManager = (a: ManagedFieldsEntry, b: ManagedFieldsEntry) =>
  a.manager === b.manager && a.operation === b.operation && a.subresource === b.subresource;

/** Returns how many objects were not created because their name is in use. Throws if any was refused. */
export async function restoreObjects(
  client: HttpClient,
  conflicts: readonly ListedConflict[],
  context: CliContext,
): Promise<number> {
  const planned = planAsNew(
    conflicts.map(({ group, resource, dropped }) => ({ group, resource, object: dropped[0]?.value as KubeObject })),
  );
  const served = await ServedResources.discover(client.connection);
  const created: PlannedObject[] = [];
  let refused = 0;
  for (const one of planned) {
    const { namespace = '', name = '' } = one.object.metadata;
    try {
      const present = await client.get(one.resource, namespace, name).catch(unlessNotFound);
      if (!present) await client.create(one.resource, withField(one.object), { fieldManager: CREATOR });
      const isOwn = !present || isUnfinished(present);
      if (isOwn) created.push(one);
      context.stdout.write(`${printable(titleOf(one))} ${isOwn ? 'restored' : 'exists, and was left as it is'}\n`);
    } catch (error) {
      if (!(error instanceof ApiError) || error.code >= 500) throw error;
      refused += 1;
      context.stderr.write(`Warning: ${printable(`${titleOf(one)} was refused: ${systemText(error)}`)}\n`);
    }
  }
  for (const one of created) await complete(client, served, one);
  if (refused > 0) throw new CliError('some objects were refused: remove the cause, and repeat the command');
  return planned.length - created.length;
}
