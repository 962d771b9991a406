/** Rules of the kinds that make pods. */
import { isRecord } from '../../base/is-record.js';
import { dns1123Label } from '../names.js';
import { labelMatcher } from '../selectors/label.js';
import type { DeepReadonly, LabelSelector } from '../object.js';
import { sameField, semanticEqual, strictEqual } from '../strategy/equality.js';
import type { ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet } from '../types/apps-v1.js';
import type { PodTemplateSpec, ReplicationController } from '../types/core-v1.js';
import { validateClaimSpec } from './claims.js';
import type { FieldErrors } from './field-errors.js';
import { validateEndlessTemplate } from './pod-template.js';
import { isZeroAmount, validateAtMost100Percent, validateIntOrPercent, validateLabelSelector } from './selectors.js';

type Template = DeepReadonly<PodTemplateSpec> | undefined;

export function selectorMismatch(errors: FieldErrors, template: Template): void {
  const text = '`selector` does not match template `labels`';
  errors.invalid('spec.template.metadata.labels', template?.metadata?.labels, text);
}

/** The selector must be there, not be empty, and choose the template's pods. */
function validateSelector(
  errors: FieldErrors,
  selector: DeepReadonly<LabelSelector> | undefined,
  template: Template,
  kind: string,
): void {
  if (selector === undefined) {
    if (kind !== 'daemonset') errors.required('spec.selector');
    selectorMismatch(errors, template);
  } else if (errors.passes(() => validateLabelSelector(errors, 'spec.selector', selector))) {
    const matcher = labelMatcher(selector);
    if (matcher.empty) errors.invalid('spec.selector', selector, `empty selector is invalid for ${kind}`);
    if (!matcher.matches(template?.metadata?.labels)) selectorMismatch(errors, template);
  } else if (kind !== 'daemonset') errors.invalid('spec.selector', selector, 'invalid label selector');
}

export function validateDeployment(errors: FieldErrors, deployment: DeepReadonly<Deployment>): void {
  const spec: Partial<NonNullable<typeof deployment.spec>> = deployment.spec ?? {};
  errors.nonNegative('spec.replicas', spec.replicas);
  validateSelector(errors, spec.selector, spec.template, 'deployment');
  validateEndlessTemplate(errors, 'spec.template', spec.template, 'ReplicaSet');
  const { type, rollingUpdate } = spec.strategy ?? {};
  if (type === 'Recreate' && rollingUpdate !== undefined) {
    errors.forbidden('spec.strategy.rollingUpdate', "may not be specified when strategy `type` is 'Recreate'");
  } else if (type === 'RollingUpdate') {
    const at = 'spec.strategy.rollingUpdate';
    validateIntOrPercent(errors, `${at}.maxUnavailable`, rollingUpdate?.maxUnavailable);
    validateIntOrPercent(errors, `${at}.maxSurge`, rollingUpdate?.maxSurge);
    if (isZeroAmount(rollingUpdate?.maxUnavailable) && isZeroAmount(rollingUpdate?.maxSurge)) {
      errors.invalid(`${at}.maxUnavailable`, rollingUpdate?.maxUnavailable ?? 0, 'may not be 0 when `maxSurge` is 0');
    }
    validateAtMost100Percent(errors, `${at}.maxUnavailable`, rollingUpdate?.maxUnavailable);
  } else if (type !== undefined && type !== 'Recreate') {
    errors.notSupported('spec.strategy', spec.strategy, ['Recreate', 'RollingUpdate']);
  }
  errors.nonNegative('spec.minReadySeconds', spec.minReadySeconds);
  errors.nonNegative('spec.revisionHistoryLimit', spec.revisionHistoryLimit);
  const deadline = spec.progressDeadlineSeconds;
  errors.nonNegative('spec.progressDeadlineSeconds', deadline);
  if (deadline !== undefined && deadline <= (spec.minReadySeconds ?? 0)) {
    errors.invalid('spec.progressDeadlineSeconds', deadline, 'must be greater than minReadySeconds');
  }
}

export function validateReplicaSet(errors: FieldErrors, { spec }: DeepReadonly<ReplicaSet>): void {
  errors.nonNegative('spec.replicas', spec?.replicas);
  errors.nonNegative('spec.minReadySeconds', spec?.minReadySeconds);
  validateSelector(errors, spec?.selector, spec?.template, 'deployment');
  validateEndlessTemplate(errors, 'spec.template', spec?.template, 'ReplicaSet');
}

export function validateReplicationController(
  errors: FieldErrors,
  { spec }: DeepReadonly<ReplicationController>,
): void {
  errors.nonNegative('spec.replicas', spec?.replicas);
  errors.nonNegative('spec.minReadySeconds', spec?.minReadySeconds);
  const selector = spec?.selector ?? {};
  if (Object.keys(selector).length === 0) errors.required('spec.selector');
  if (spec?.template === undefined) {
    errors.required('spec.template');
    return;
  }
  const { template } = spec;
  if (!labelMatcher({ matchLabels: selector }).matches(template.metadata?.labels)) selectorMismatch(errors, template);
  validateEndlessTemplate(errors, 'spec.template', spec.template, 'ReplicationController');
}

/** Validates the immutable fields, for which an update reports only that they changed. */
export function validateNewStatefulSet(errors: FieldErrors, { spec }: DeepReadonly<StatefulSet>): void {
  errors.optionalName('spec.serviceName', spec?.serviceName, dns1123Label);
  spec?.volumeClaimTemplates?.forEach((claim, index) =>
    validateClaimSpec(errors, `spec.volumeClaimTemplates[${index}].spec`, claim.spec ?? {}),
  );
}

export function validateStatefulSet(errors: FieldErrors, { spec }: DeepReadonly<StatefulSet>): void {
  errors.nonNegative('spec.replicas', spec?.replicas);
  errors.nonNegative('spec.minReadySeconds', spec?.minReadySeconds);
  errors.nonNegative('spec.updateStrategy.rollingUpdate.partition', spec?.updateStrategy?.rollingUpdate?.partition);
  if (spec?.updateStrategy?.type === 'OnDelete' && spec.updateStrategy.rollingUpdate !== undefined) {
    errors.invalid(
      'spec.updateStrategy.rollingUpdate',
      spec.updateStrategy.rollingUpdate,
      "only allowed for updateStrategy 'RollingUpdate'",
    );
  }
  validateSelector(errors, spec?.selector, spec?.template, 'statefulset');
  const policy = spec?.podManagementPolicy;
  if (!policy) errors.required('spec.podManagementPolicy');
  else if (policy !== 'OrderedReady' && policy !== 'Parallel') {
    errors.invalid('spec.podManagementPolicy', policy, "must be 'OrderedReady' or 'Parallel'");
  }
  const strategy = spec?.updateStrategy;
  if (!strategy?.type) errors.required('spec.updateStrategy');
  else if (strategy.type !== 'OnDelete' && strategy.type !== 'RollingUpdate') {
    errors.invalid('spec.updateStrategy', strategy, "must be 'RollingUpdate' or 'OnDelete'");
  }
  for (const when of ['whenDeleted', 'whenScaled'] as const) {
    const field = `spec.persistentVolumeClaimRetentionPolicy.${when}`;
    errors.oneOf(field, spec?.persistentVolumeClaimRetentionPolicy?.[when], ['Retain', 'Delete']);
  }
  errors.nonNegative('spec.ordinals.start', spec?.ordinals?.start);
  const templates = spec?.volumeClaimTemplates ?? [];
  // Claim templates become volumes of the same name in each pod.
  const names = new Set(templates.map(({ metadata }) => metadata?.name ?? ''));
  const claims = [...names].map((name) => ({ name, persistentVolumeClaim: { claimName: name } }));
  const template = spec?.template;
  const podSpec = template?.spec;
  const own = (podSpec?.volumes ?? []).filter(({ name }) => !names.has(name));
  const complete =
    claims.length === 0 || podSpec === undefined
      ? template
      : { ...template, spec: { ...podSpec, volumes: [...claims, ...own] } };
  validateEndlessTemplate(errors, 'spec.template', complete, 'StatefulSet');
}

export function validateDaemonSet(errors: FieldErrors, { spec }: DeepReadonly<DaemonSet>): void {
  validateSelector(errors, spec?.selector, spec?.template, 'daemonset');
  validateEndlessTemplate(errors, 'spec.template', spec?.template, 'DaemonSet');
  errors.nonNegative('spec.minReadySeconds', spec?.minReadySeconds);
  errors.nonNegative('spec.revisionHistoryLimit', spec?.revisionHistoryLimit);
  if (spec?.updateStrategy === undefined || spec.updateStrategy.type === 'OnDelete') return;
  if (spec.updateStrategy.type !== 'RollingUpdate') {
    errors.notSupported('spec.updateStrategy', spec.updateStrategy, ['RollingUpdate', 'OnDelete']);
    return;
  }
  const { maxUnavailable, maxSurge } = spec.updateStrategy.rollingUpdate ?? {};
  const at = 'spec.updateStrategy.rollingUpdate';
  validateIntOrPercent(errors, `${at}.maxUnavailable`, maxUnavailable);
  validateIntOrPercent(errors, `${at}.maxSurge`, maxSurge);
  validateAtMost100Percent(errors, `${at}.maxUnavailable`, maxUnavailable);
  validateAtMost100Percent(errors, `${at}.maxSurge`, maxSurge);
  if (isZeroAmount(maxUnavailable) && isZeroAmount(maxSurge)) {
    errors.required(`${at}.maxUnavailable`, 'cannot be 0 when maxSurge is 0');
  }
  if (!isZeroAmount(maxUnavailable) && !isZeroAmount(maxSurge)) {
    errors.invalid(`${at}.maxSurge`, maxSurge, 'may not be set when maxUnavailable is non-zero');
  }
}

type Selecting = DeepReadonly<{ spec?: { selector?: LabelSelector } }>;

export function validateSelectorUpdate(errors: FieldErrors, { spec }: Selecting, old: Selecting): void {
  if (!sameField(spec, old.spec, 'selector')) errors.immutable('spec.selector', spec?.selector);
}

/** What may change in a StatefulSet's spec. */
const STATEFULSET_MUTABLE = [
  'replicas',
  'ordinals',
  'template',
  'updateStrategy',
  'revisionHistoryLimit',
  'persistentVolumeClaimRetentionPolicy',
  'minReadySeconds',
];

export function validateStatefulSetUpdate(
  errors: FieldErrors,
  object: DeepReadonly<StatefulSet>,
  old: DeepReadonly<StatefulSet>,
): void {
  const frozen = (spec: object | undefined) =>
    Object.fromEntries(
      Object.entries(spec ?? {}).filter(([name, value]) => !STATEFULSET_MUTABLE.includes(name) && value !== ''),
    );
  if (strictEqual(frozen(object.spec), frozen(old.spec))) return;
  const names = STATEFULSET_MUTABLE.map((name) => `'${name}'`);
  errors.forbidden(
    'spec',
    `updates to statefulset spec for fields other than ${names.slice(0, -1).join(', ')} and ${names.at(-1)} are forbidden`,
  );
}

export function validateRevision(errors: FieldErrors, revision: DeepReadonly<ControllerRevision>): void {
  if (revision.data === undefined || revision.data === null) errors.required('data', 'data is mandatory');
  else if (!isRecord(revision.data)) errors.required('data', 'data must be a valid JSON object');
  errors.nonNegative('revision', revision.revision);
}

export function validateRevisionUpdate(
  errors: FieldErrors,
  revision: DeepReadonly<ControllerRevision>,
  old: DeepReadonly<ControllerRevision>,
): void {
  if (!semanticEqual(revision.data, old.data)) errors.immutable('data', revision.data);
}
