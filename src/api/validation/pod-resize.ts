/** Rules of a write to `pods/resize`. The strategy has already dropped all changes but those of resources. */
import type { DeepReadonly } from '../object.js';
import { semanticEqual } from '../strategy/equality.js';
import { qosClassOf } from '../strategy/qos.js';
import type { Pod, ResourceRequirements } from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';

type Resources = DeepReadonly<ResourceRequirements> | undefined;

const LISTS = ['containers', 'initContainers'] as const;

function validateKept(errors: FieldErrors, field: string, now: Resources, old: Resources, what = 'resource'): void {
  for (const which of ['requests', 'limits'] as const) {
    if (Object.keys(old?.[which] ?? {}).every((name) => now?.[which]?.[name] !== undefined)) continue;
    errors.forbidden(`${field}.${which}`, `${what} ${which} cannot be removed`);
  }
}

function fixedPart(resources: Resources): unknown {
  const others = (list: object = {}) =>
    Object.fromEntries(Object.entries(list).filter(([name]) => name !== 'cpu' && name !== 'memory'));
  return [others(resources?.requests), others(resources?.limits), resources?.claims ?? []];
}

/** A kubelet that can resize reports the resources of its running containers. */
const isSupported = ({ status }: DeepReadonly<Pod>): boolean =>
  !status?.containerStatuses?.some(({ state, resources }) => state?.running !== undefined && resources === undefined);

export function validatePodResize(errors: FieldErrors, pod: DeepReadonly<Pod>, before: DeepReadonly<Pod>): void {
  const [spec, old] = [pod.spec, before.spec];
  if (!spec || !old) return;
  if (before.metadata.annotations?.['kubernetes.io/config.mirror'] !== undefined) {
    errors.forbidden('[]', 'static pods cannot be resized');
    return;
  }
  if (old.os?.name === 'windows') {
    errors.forbidden('[]', 'windows pods cannot be resized');
    return;
  }
  const qosClass = before.status?.qosClass ?? qosClassOf(old);
  if (qosClassOf(spec) !== qosClass)
    errors.invalid('spec', qosClass, 'Pod QOS Class may not change as a result of resizing');
  if (!isSupported(before)) errors.forbidden('spec', 'Pod running on node without support for resize');
  validateKept(errors, 'spec.resources', spec.resources, old.resources, 'pod-level resource');
  let isMutable = semanticEqual(fixedPart(spec.resources), fixedPart(old.resources));
  for (const list of LISTS) {
    const [now = [], was = []] = [spec[list], old[list]];
    if (now.length !== was.length) errors.forbidden(`spec.${list}`, 'containers may not be added or removed on resize');
    now.forEach(({ name, resources, resizePolicy = [] }, index) => {
      const previous = now.length === was.length ? was[index] : undefined;
      if (!previous) return;
      const field = `spec.${list}[${index}]`;
      if (name !== previous.name)
        errors.forbidden(`${field}.name`, 'containers may not be renamed or reordered on resize');
      validateKept(errors, `${field}.resources`, resources, previous.resources);
      isMutable &&= semanticEqual(fixedPart(resources), fixedPart(previous.resources));
      isMutable &&= semanticEqual(resizePolicy, previous.resizePolicy ?? []);
    });
  }
  if (!isMutable) errors.forbidden('spec', 'only cpu and memory resources are mutable');
}
