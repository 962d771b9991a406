import type { KubeObject } from '../../../api/object.js';
import { templateOf } from './changes.js';

const CONTROLLERS_OWN = ['deployment.kubernetes.io/revision', 'deprecated.daemonset.template.generation'];

/** A live object as something that can be applied again. */
export function restorable(live: KubeObject): KubeObject {
  const { apiVersion = '', kind = '', metadata, spec } = live;
  const { name = '', labels = {} } = metadata;
  const annotations = Object.fromEntries(
    Object.entries(metadata.annotations ?? {}).filter(([key]) => !CONTROLLERS_OWN.includes(key)),
  );
  const object = { apiVersion, kind, metadata: { name, labels, annotations }, spec };
  if (kind !== 'Job') return object;
  // A Job's selector and its pods' labels name its uid.
  const template = templateOf(live);
  const own = Object.entries(template?.metadata?.labels ?? {}).filter(
    ([key]) => !/(^|\/)(controller-uid|job-name)$/.test(key),
  );
  const pods = { ...template, metadata: { ...template?.metadata, labels: Object.fromEntries(own) } };
  return { ...object, spec: { ...(spec as object), selector: undefined, template: pods } };
}
