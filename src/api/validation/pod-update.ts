/** Rules of changes to pods (core/v1 `ValidatePodUpdate`): little may change once a pod exists. */
import type { DeepReadonly } from '../object.js';
import { strictEqual } from '../strategy/equality.js';
import type { NodeSelectorRequirement, Pod, PodSpec, Toleration } from '../types/core-v1.js';
import { lineDifference } from './difference.js';
import { validateDeviceHealthNames, validatePodClaimStatuses } from './devices/pods.js';
import type { FieldErrors } from './field-errors.js';
import { validatePodAnnotationsUpdate } from './pod-annotations.js';

type ReadSpec = DeepReadonly<PodSpec>;

const FROZEN_TEXT =
  'pod updates may not change fields other than `spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)';

const imagesOf = (list: ReadSpec['containers'] | undefined, before: ReadSpec['containers'] | undefined) =>
  list?.map((container, index) => {
    const image = before?.[index]?.image;
    return image === undefined ? container : { ...container, image };
  });

/** The spec with everything that may change taken from `old`. */
function withOldMutable(spec: ReadSpec, old: ReadSpec): Record<string, unknown> {
  const compared: Record<string, unknown> = { ...spec };
  const keep = (field: keyof PodSpec) => {
    if (old[field] === undefined) delete compared[field];
    else compared[field] = old[field];
  };
  compared['containers'] = imagesOf(spec.containers, old.containers);
  if (spec.initContainers !== undefined) {
    compared['initContainers'] = imagesOf(spec.initContainers, old.initContainers);
  }
  keep('activeDeadlineSeconds');
  keep('tolerations');
  keep('schedulingGates');
  if ((old.terminationGracePeriodSeconds ?? 0) < 0 && spec.terminationGracePeriodSeconds === 1) {
    keep('terminationGracePeriodSeconds');
  }
  if ((old.schedulingGates ?? []).length === 0) return compared;
  // The fields that may change while a pod has scheduling gates were validated separately.
  keep('nodeSelector');
  if (spec.affinity?.nodeAffinity !== undefined || old.affinity?.nodeAffinity !== undefined) {
    const { nodeAffinity: _now, ...affinity } = spec.affinity ?? {};
    const nodeAffinity = old.affinity?.nodeAffinity;
    compared['affinity'] = { ...affinity, ...(nodeAffinity === undefined ? {} : { nodeAffinity }) };
    if (strictEqual(compared['affinity'], old.affinity)) keep('affinity');
  }
  return compared;
}

type Required = NonNullable<ReadSpec['affinity']>['nodeAffinity'];
const policyOf = (affinity: Required) =>
  affinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [];

const requirementKey = ({ key, operator, values }: DeepReadonly<NodeSelectorRequirement>) =>
  JSON.stringify([key, operator, values ?? []]);

/** While a pod has scheduling gates, its placement can be narrowed, never widened. */
function validateGated(errors: FieldErrors, spec: ReadSpec, old: ReadSpec): void {
  for (const [key, value] of Object.entries(old.nodeSelector ?? {})) {
    if (spec.nodeSelector?.[key] === value) continue;
    const text = 'only additions to spec.nodeSelector are allowed (no mutations or deletions)';
    errors.invalid('spec.nodeSelector', spec.nodeSelector ?? {}, text);
    break;
  }
  const [now, before] = [policyOf(spec.affinity?.nodeAffinity), policyOf(old.affinity?.nodeAffinity)];
  if (before.length === 0) return;
  const at = 'spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms';
  if (now.length !== before.length) {
    errors.invalid(
      at,
      now.length > 0 ? now : null,
      'no additions/deletions to non-empty NodeSelectorTerms list are allowed',
    );
    return;
  }
  before.forEach((term, index) => {
    for (const list of ['matchExpressions', 'matchFields'] as const) {
      const present = new Set(now[index]?.[list]?.map(requirementKey));
      const kept = term[list]?.every((entry) => present.has(requirementKey(entry)));
      if (kept === false) {
        errors.invalid(`${at}[${index}]`, now[index], 'only additions are allowed (no mutations or deletions)');
      }
    }
  });
}

/** The key covers all fields except `tolerationSeconds`. */
const tolerationKey = ({ key, operator, value, effect }: DeepReadonly<Toleration>) =>
  JSON.stringify([key, operator, value, effect]);

export function validatePodUpdate(errors: FieldErrors, pod: DeepReadonly<Pod>, before: DeepReadonly<Pod>): void {
  const { spec } = pod;
  const old = before.spec;
  if (spec === undefined || old === undefined) return;
  validatePodAnnotationsUpdate(errors, pod.metadata?.annotations, before.metadata?.annotations);
  for (const list of ['containers', 'initContainers'] as const) {
    if ((spec[list] ?? []).length !== (old[list] ?? []).length) {
      errors.forbidden(`spec.${list}`, 'pod updates may not add or remove containers');
      return;
    }
  }
  const deadline = spec.activeDeadlineSeconds;
  if (old.activeDeadlineSeconds !== undefined) {
    if (deadline === undefined)
      errors.invalid('spec.activeDeadlineSeconds', null, 'must not update from a positive integer to nil value');
    else if (deadline > old.activeDeadlineSeconds) {
      errors.invalid('spec.activeDeadlineSeconds', deadline, 'must be less than or equal to previous value');
    }
  }
  const tolerations = new Set(spec.tolerations?.map(tolerationKey));
  for (const toleration of old.tolerations ?? []) {
    if (!tolerations.has(tolerationKey(toleration))) {
      errors.forbidden('spec.tolerations', 'existing toleration can not be modified except its tolerationSeconds');
      break;
    }
  }
  const gates = new Set((old.schedulingGates ?? []).map(({ name }) => name));
  spec.schedulingGates?.forEach(({ name }, index) => {
    if (gates.has(name)) return;
    const text = `only deletion is allowed, but found new scheduling gate '${name ?? ''}'`;
    errors.forbidden(`spec.schedulingGates[${index}].name`, text);
  });
  if (gates.size > 0) validateGated(errors, spec, old);
  const compared = withOldMutable(spec, old);
  if (strictEqual(compared, old) && !spec.resources === !old.resources) return;
  errors.forbidden('spec', `${FROZEN_TEXT}\n${lineDifference(compared, old)}`);
}

export function validatePodStatusUpdate(errors: FieldErrors, pod: DeepReadonly<Pod>, old: DeepReadonly<Pod>): void {
  validatePodAnnotationsUpdate(errors, pod.metadata?.annotations, old.metadata?.annotations);
  const [now, before] = [pod.status?.qosClass, old.status?.qosClass];
  if (now && before && now !== before) errors.immutable('status.qosClass', now);
  validatePodClaimStatuses(errors, pod);
  validateDeviceHealthNames(errors, pod);
}

/** Ephemeral containers are only ever added. */
export function validateEphemeralUpdate(errors: FieldErrors, pod: DeepReadonly<Pod>, old: DeepReadonly<Pod>): void {
  const now = new Map((pod.spec?.ephemeralContainers ?? []).map((container) => [container.name, container]));
  for (const container of old.spec?.ephemeralContainers ?? []) {
    const found = now.get(container.name);
    const name = JSON.stringify(container.name);
    if (found === undefined) {
      errors.forbidden('spec.ephemeralContainers', `existing ephemeral containers ${name} may not be removed\n`);
    } else if (!strictEqual(found, container)) {
      errors.forbidden('spec.ephemeralContainers', `existing ephemeral containers ${name} may not be changed\n`);
    }
  }
}
