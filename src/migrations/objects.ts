/** Carries out the object part of a migration. */
import { isAlreadyExists, isConflict, isNotFound } from '../api/errors.js';
import type { KubeObject, Stored } from '../api/object.js';
import { groupResourceOf, type ResourceRef } from '../api/resource.js';
import type { Client } from '../client/client.js';
import type { Change, ObjectPart, Objects } from './migration.js';

type Writer = Pick<Client, 'list' | 'create' | 'update' | 'delete'>;

/** Plans that others overtake this often are left to the next attempt. */
const MAX_ROUNDS = 20;

export async function readObjects(client: Pick<Client, 'list'>, { reads }: ObjectPart): Promise<Objects> {
  const found = new Map<string, Map<string, Stored<KubeObject>>>();
  for (const { resource, ...options } of reads) {
    const objects = found.getOrInsert(groupResourceOf(resource), new Map());
    const list = await client.list(resource, options).catch((error: unknown) => {
      // A custom resource whose definition is not installed has no objects.
      if (isNotFound(error)) return { items: [] };
      throw error;
    });
    for (const object of list.items) objects.set(object.metadata.uid, object);
  }
  return <T extends KubeObject>(resource: ResourceRef<T>) =>
    [...(found.get(groupResourceOf(resource))?.values() ?? [])] as Stored<T>[];
}

function write(client: Writer, { verb, resource, object }: Change): Promise<unknown> {
  if (verb !== 'delete') return client[verb](resource, object);
  const { namespace = '', name, uid, resourceVersion } = (object as Stored<KubeObject>).metadata;
  return client.delete(resource, namespace, name, { preconditions: { uid, resourceVersion } });
}

/** Resolves with the number of writes, once nothing is left to change. */
export async function migrateObjects(client: Writer, part: ObjectPart): Promise<number> {
  let writes = 0;
  for (let overtaken = 0; ;) {
    const changes = part.plan(await readObjects(client, part));
    if (changes.length === 0) return writes;
    try {
      for (const change of changes) {
        await write(client, change);
        writes++;
      }
    } catch (error) {
      if (!isConflict(error) && !isAlreadyExists(error) && !isNotFound(error)) throw error;
    }
    if (++overtaken === MAX_ROUNDS) throw new Error(`objects are still left to change after ${MAX_ROUNDS} rounds`);
  }
}
