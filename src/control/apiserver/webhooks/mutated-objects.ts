/**
 * What mutating admission policies need to know of kinds: the form in which they see an object, and the way back to
 * what is stored.
 */
import { notFoundPath } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import { MutationError } from '../../../api/patch/policy-patches.js';
import type { KindRegistry, ResourceInfo } from '../../../api/schema/registry.js';
import { fromScale } from '../../../api/strategy/scale.js';
import { prepareForCreate, prepareForUpdate } from '../../../api/strategy/strategy.js';
import type { ResourceVersion } from '../../../security/admission/policy/matching.js';
import type { MutatingPolicyDeps } from '../../../security/admission/policy/mutating-admission-policy.js';

export function mutatedObjects(registry: KindRegistry): Pick<MutatingPolicyDeps, 'kindAs' | 'prepare'> {
  const infoOf = ({ group, version, resource }: ResourceVersion): ResourceInfo => {
    const info = registry.find(group, version, resource);
    if (info === undefined) throw notFoundPath();
    return info;
  };
  return {
    kindAs(attributes, as) {
      const [own, other] = [infoOf(attributes), infoOf(as)];
      if (attributes.subresource === 'scale') return registry.kindInfo('autoscaling', 'v1', 'Scale') ?? own;
      if (own !== other && (own.view?.remote || other.view?.remote)) {
        throw new MutationError(`version ${own.version} needs a conversion webhook: name it in the policy's rules`);
      }
      return other;
    },
    prepare(attributes, view, nowMs) {
      const { subresource, oldObject } = attributes;
      const info = infoOf(attributes);
      const object = attributes.object as KubeObject;
      const isScale = subresource === 'scale';
      const whole = isScale ? structuredClone(fromScale(info, object, view as Parameters<typeof fromScale>[2])) : view;
      const prepared = oldObject
        ? prepareForUpdate(info, whole, oldObject, isScale ? '' : subresource)
        : prepareForCreate(info, whole, { nowMs, uid: object.metadata.uid ?? '', nameSuffix: '' });
      const metadata: Record<string, unknown> = { ...prepared.metadata };
      for (const field of ['uid', 'creationTimestamp', 'resourceVersion', 'managedFields'] as const) {
        if (object.metadata[field] === undefined) delete metadata[field];
        else metadata[field] = object.metadata[field];
      }
      return { ...prepared, metadata };
    },
  };
}
