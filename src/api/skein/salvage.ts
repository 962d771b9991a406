/**
 * The note that a salvaged store begins with. Objects may be missing from such a store that nobody deleted, so
 * controllers collect nothing until an administrator removes the note. It is a ConfigMap, so that it reaches every peer
 * and backup that the salvaged state reaches. Pure.
 */
import type { KubeObject } from '../object.js';
import type { ConfigMap } from '../types/core-v1.js';

export const SALVAGE_NOTE = Object.freeze({ namespace: 'kube-system', name: 'skein-salvaged' });

export const salvageNote = (uid: string, creationTimestamp: string): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { ...SALVAGE_NOTE, uid, creationTimestamp },
  data: { message: 'A damaged store was salvaged. Garbage collection is suspended until `skein store confirm`.' },
});

/** The absent namespaces and owners, each with the number of objects that would be collected for lack of it. */
export function absentParents(objects: readonly KubeObject[]): Map<string, number> {
  const uids = new Set(objects.map(({ metadata }) => metadata.uid));
  const isNamespace = ({ apiVersion, kind }: KubeObject) => apiVersion === 'v1' && kind === 'Namespace';
  const namespaces = new Set(objects.filter(isNamespace).map(({ metadata }) => metadata.name));
  const absent = new Map<string, number>();
  const count = (parent: string) => absent.set(parent, (absent.get(parent) ?? 0) + 1);
  for (const { metadata } of objects) {
    const { namespace, ownerReferences: owners = [] } = metadata;
    const [owner] = owners;
    if (namespace && !namespaces.has(namespace)) count(`Namespace ${namespace}`);
    else if (owner && !owners.some(({ uid }) => uids.has(uid)))
      count(`${owner.kind} ${namespace ? `${namespace}/` : ''}${owner.name}`);
  }
  return absent;
}
