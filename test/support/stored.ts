import type { KubeObject, Stored } from '../../src/api/object.js';

/**
 * Gives a fixture the name and uid that it lacks; a namespace it must bring itself. The resourceVersion stays empty, so
 * that the fixture can also be created.
 */
export function stored<T extends KubeObject>(object: T): Stored<T> {
  const { namespace, name = 'unnamed', resourceVersion = '' } = object.metadata;
  const uid = object.metadata.uid ?? (namespace ? `uid-${namespace}-${name}` : `uid-${name}`);
  return { ...object, metadata: { ...object.metadata, name, uid, resourceVersion } } as Stored<T>;
}
