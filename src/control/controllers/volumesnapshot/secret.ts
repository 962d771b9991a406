/**
 * The Secret that a class names for its driver. The driver's sidecar looks for it on the content, to take the snapshot
 * and to delete it. Pure.
 */
import { dns1123Label, dns1123Subdomain } from '../../../api/names.js';
import type { VolumeSnapshot, VolumeSnapshotClass } from '../../../api/storage/snapshots.js';

const PARAMETER = 'csi.storage.k8s.io/snapshotter-secret';
const ANNOTATION = 'snapshot.storage.kubernetes.io/deletion-secret';

/** What is unknown stays, and makes it no name. */
const filled = (template: string, values: ReadonlyMap<string, string | undefined>) =>
  template.replaceAll(/\$\{([^${}]*)\}/g, (whole, name: string) => values.get(name) ?? whole);

/**
 * Returns the annotations for the content, undefined if the class names no Secret, or an error message if the class is
 * invalid.
 */
export function secretAnnotations(
  { metadata, parameters = {} }: VolumeSnapshotClass,
  snapshot: VolumeSnapshot,
  contentName: string,
): Record<string, string> | string | undefined {
  const [ofName, ofNamespace] = [parameters[`${PARAMETER}-name`], parameters[`${PARAMETER}-namespace`]];
  if (ofName === undefined && ofNamespace === undefined) return undefined;
  const wrong = (text: string) => `the snapshot class ${metadata.name} names no Secret: ${text}`;
  if (!ofName || !ofNamespace) return wrong(`${PARAMETER}-name and ${PARAMETER}-namespace must both be given`);
  const values = new Map([
    ['volumesnapshotcontent.name', contentName],
    ['volumesnapshot.namespace', snapshot.metadata.namespace],
  ]);
  // Whoever names a snapshot does not choose the namespace by that.
  const namespace = filled(ofNamespace, values);
  const name = filled(ofName, values.set('volumesnapshot.name', snapshot.metadata.name));
  if (dns1123Label(namespace).length > 0) return wrong(`"${namespace}" is not a valid namespace name`);
  if (dns1123Subdomain(name).length > 0) return wrong(`"${name}" is not a valid secret name`);
  return { [`${ANNOTATION}-name`]: name, [`${ANNOTATION}-namespace`]: namespace };
}
