/**
 * `skein conflicts --restore` and `--dismiss`: what becomes of the objects that a merge has set aside. A restore
 * replaces no object that exists, so it can be repeated.
 */
import { laterMetadata, planAsNew, type PlannedObject } from '../api/backups/namespace-plan.js';
import { ApiError, isNotFound } from '../api/errors.js';
import type { KubeObject, Stored } from '../api/object.js';
import { CONFIGMAPS } from '../api/resource.js';
import type { ListedConflict } from '../api/skein/conflicts.js';
import { SET_ASIDE_NOTE } from '../api/skein/set-aside.js';
import type { ConfigMap } from '../api/types/core-v1.js';
import type { HttpClient } from '../client/http-client.js';
import type { CliContext } from './context.js';
import { CliError, systemText } from './failure.js';
import { printable } from './printers/printable.js';
import { ServedResources } from './resources.js';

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
      if (!present) {
        await client.create(one.resource, one.object);
        created.push(one);
      }
      context.stdout.write(`${printable(titleOf(one))} ${present ? 'exists, and was left as it is' : 'restored'}\n`);
    } catch (error) {
      if (!(error instanceof ApiError) || error.code >= 500) throw error;
      refused += 1;
      context.stderr.write(`Warning: ${printable(`${titleOf(one)} was refused: ${systemText(error)}`)}\n`);
    }
  }
  for (const { resource, object, owners, managers } of created) {
    const { namespace = '', name = '' } = object.metadata;
    const uids = await presentUids(client, served, namespace, owners);
    for (const metadata of laterMetadata(owners, managers, uids).toReversed())
      await client.patch(resource, namespace, name, 'merge', { metadata });
  }
  if (refused > 0) throw new CliError('some objects were refused: remove the cause, and repeat the command');
  return planned.length - created.length;
}
