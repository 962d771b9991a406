/** Rules of the pod fields that came with Kubernetes 1.33 to 1.36, in pods and in templates. */
import { dns1123Label, dns1123Subdomain, envVarName } from '../names.js';
import type { DeepReadonly } from '../object.js';
import { amountsOf } from '../quota/amounts.js';
import { containersTotal } from '../quota/pod-resources.js';
import type { Container, ContainerResizePolicy, PodSpec } from '../types/core-v1.js';
import type { FieldErrors } from './field-errors.js';
import { validateResources } from './selectors.js';
import type { Sent } from './sent.js';

type Spec = DeepReadonly<PodSpec>;
type ReadContainer = DeepReadonly<Container>;

const LISTS = ['containers', 'initContainers', 'ephemeralContainers'] as const;
const RESTART_POLICIES = ['Always', 'Never', 'OnFailure'];
const MAX_RULES = 20;
const MAX_EXIT_CODES = 255;
const MAX_HOSTNAME = 64;

export function validatePodFeatures(errors: FieldErrors, at: string, spec: Spec): void {
  const emptyDirs = new Map(spec.volumes?.map(({ name, emptyDir }) => [name, emptyDir !== undefined]));
  for (const list of LISTS) {
    spec[list]?.forEach((container: ReadContainer, index) => {
      const field = `${at}.${list}[${index}]`;
      if (list !== 'ephemeralContainers') {
        validateResizePolicy(errors, `${field}.resizePolicy`, container, spec);
        validateRestartRules(errors, field, container);
      }
      validateReadOnlyMounts(errors, `${field}.volumeMounts`, container);
      validateEnvFiles(errors, `${field}.env`, container, emptyDirs);
      validateUserNamespaceOf(errors, field, container, spec);
    });
  }
  validateImageVolumes(errors, at, spec);
  validateSecurityPolicies(errors, at, spec);
  validateHostnameOverride(errors, at, spec);
  if (spec.resources !== undefined) validatePodResources(errors, at, spec);
}

function validateResizePolicy(
  errors: FieldErrors,
  field: string,
  { resizePolicy = [] }: ReadContainer,
  spec: Spec,
): void {
  const names = new Set<string>();
  resizePolicy.forEach(({ resourceName = '', restartPolicy = '' }: Sent<ContainerResizePolicy>, index) => {
    if (names.has(resourceName)) errors.duplicate(`${field}[${index}]`, resourceName);
    names.add(resourceName);
    errors.requiredOneOf(field, resourceName, ['cpu', 'memory']);
    errors.requiredOneOf(field, restartPolicy, ['NotRequired', 'RestartContainer']);
    if (spec.restartPolicy === 'Never' && restartPolicy !== 'NotRequired') {
      errors.invalid(field, restartPolicy, "must be 'NotRequired' when `restartPolicy` is 'Never'");
    }
  });
}

function validateRestartRules(errors: FieldErrors, at: string, container: ReadContainer): void {
  const { restartPolicy, restartPolicyRules: rules = [] } = container;
  const field = `${at}.restartPolicy`;
  if (restartPolicy === undefined && rules.length > 0) {
    errors.required(field, 'must specify restartPolicy when restart rules are used');
  }
  errors.oneOf(field, restartPolicy, RESTART_POLICIES);
  if (rules.length > MAX_RULES) errors.tooLong(`${at}.restartPolicyRules`, MAX_RULES);
  rules.forEach(({ action, exitCodes }, index) => {
    const rule = `${at}.restartPolicyRules[${index}]`;
    errors.oneOf(`${rule}.action`, action ?? '', ['Restart', 'RestartAllContainers']);
    if (!exitCodes) return errors.required(`${rule}.exitCodes`, 'must be specified');
    errors.oneOf(`${rule}.exitCodes.operator`, exitCodes.operator ?? '', ['In', 'NotIn']);
    if ((exitCodes.values?.length ?? 0) > MAX_EXIT_CODES) errors.tooLong(`${rule}.exitCodes.values`, MAX_EXIT_CODES);
    return undefined;
  });
}

function validateReadOnlyMounts(errors: FieldErrors, at: string, { volumeMounts = [] }: ReadContainer): void {
  volumeMounts.forEach(({ recursiveReadOnly, readOnly, mountPropagation = 'None' }) => {
    // Upstream names no index.
    const field = `${at}.recursiveReadOnly`;
    errors.oneOf(field, recursiveReadOnly, ['Disabled', 'Enabled', 'IfPossible']);
    if (recursiveReadOnly !== 'Enabled' && recursiveReadOnly !== 'IfPossible') return;
    if (readOnly !== true) errors.forbidden(field, 'may only be specified when readOnly is true');
    if (mountPropagation !== 'None')
      errors.forbidden(field, 'may only be specified when mountPropagation is None or not specified');
  });
}

function validateEnvFiles(
  errors: FieldErrors,
  at: string,
  { env = [] }: ReadContainer,
  emptyDirs: ReadonlyMap<string, boolean>,
): void {
  env.forEach(({ valueFrom }, index) => {
    if (!valueFrom?.fileKeyRef) return;
    const field = `${at}[${index}].valueFrom.fileKeyRef`;
    const { key, path } = valueFrom.fileKeyRef;
    const volumeName = valueFrom.fileKeyRef.volumeName ?? '';
    errors.requiredName(`${field}.key`, key, envVarName);
    errors.requiredName(`${field}.volumeName`, volumeName, dns1123Label);
    if (errors.present(`${field}.path`, path) && path.split('/').includes('..')) {
      errors.invalid(`${field}.path`, path, "must not contain '..'");
    }
    if (!emptyDirs.has(volumeName)) errors.notFound(`${field}.volumeName`, volumeName);
    else if (!emptyDirs.get(volumeName))
      errors.invalid(`${field}.volumeName`, volumeName, 'referenced volume must be of type emptyDir');
  });
}

function validateUserNamespaceOf(errors: FieldErrors, at: string, container: ReadContainer, { hostUsers }: Spec): void {
  if (container.securityContext?.procMount === 'Unmasked' && hostUsers !== false) {
    errors.invalid(`${at}.securityContext.procMount`, 'Unmasked', '`hostUsers` must be false to use `Unmasked`');
  }
  if (hostUsers === false && (container.volumeDevices?.length ?? 0) > 0) {
    errors.forbidden(`${at}.volumeDevices`, 'when `hostUsers` is false');
  }
}

function validateSecurityPolicies(errors: FieldErrors, at: string, spec: Spec): void {
  const { supplementalGroupsPolicy, seLinuxChangePolicy } = spec.securityContext ?? {};
  errors.oneOf(`${at}.securityContext.supplementalGroupsPolicy`, supplementalGroupsPolicy, ['Merge', 'Strict']);
  errors.oneOf(`${at}.securityContext.seLinuxChangePolicy`, seLinuxChangePolicy, ['Recursive']);
}

function validateHostnameOverride(errors: FieldErrors, at: string, spec: Spec): void {
  const { hostnameOverride } = spec;
  if (hostnameOverride === undefined) return;
  const field = `${at}.hostnameOverride`;
  if (spec.setHostnameAsFQDN === true) errors.forbidden(field, 'may not be specified when setHostnameAsFQDN is true');
  if (spec.hostNetwork === true) errors.forbidden(field, 'may not be specified when hostNetwork is true');
  if (hostnameOverride.length > MAX_HOSTNAME) errors.tooLong(field, MAX_HOSTNAME);
  errors.check(field, hostnameOverride, dns1123Subdomain);
}

function validatePodResources(errors: FieldErrors, at: string, spec: Spec): void {
  const { resources = {} } = spec;
  const field = `${at}.resources`;
  if (spec.os?.name === 'windows') return errors.forbidden(field, 'may not be set for a windows pod');
  if (resources.claims !== undefined)
    errors.forbidden(`${field}.claims`, 'claims may not be set for Resources at pod-level');
  validateResources(errors, field, resources);
  for (const which of ['limits', 'requests'] as const) {
    for (const name of Object.keys(resources[which] ?? {})) {
      if (name === 'cpu' || name === 'memory' || name.startsWith('hugepages-')) continue;
      // Names that are no resource at all have their error already.
      if (name !== 'ephemeral-storage' && !name.includes('/')) continue;
      errors.notSupported(`${field}.${which}[${name}]`, name, ['cpu', 'hugepages-', 'memory']);
    }
  }
  const [requests, limits] = [amountsOf(resources.requests), amountsOf(resources.limits)];
  for (const [which, own] of [
    ['requests', requests],
    ['limits', limits],
  ] as const) {
    for (const [name, sum] of containersTotal(spec, which)) {
      const amount = own.get(name);
      // Containers may have more CPU and memory as limits together than their pod.
      if (!amount || amount.compare(sum) >= 0 || (which === 'limits' && !name.startsWith('hugepages-'))) continue;
      const text = `must be greater than or equal to aggregate container ${which} of ${sum.toString()}`;
      errors.invalid(`${field}.${which}[${name}]`, amount.toString(), text);
    }
  }
  spec.containers?.forEach((container, index) => {
    for (const [name, limit] of amountsOf(container.resources?.limits)) {
      const most = limits.get(name);
      if (!most || limit.compare(most) <= 0) continue;
      const text = `must be less than or equal to pod limits of ${most.toString()}`;
      errors.invalid(`${field}.containers[${index}][${name}].limits`, limit.toString(), text);
    }
  });
  return undefined;
}

/** A template may leave the reference to whatever completes it; a pod, whose spec is at `spec`, may not. */
function validateImageVolumes(errors: FieldErrors, at: string, { volumes = [] }: Spec): void {
  volumes.forEach(({ image }, index) => {
    if (!image) return;
    const field = `${at}.volumes[${index}].image`;
    if (at === 'spec' && !image.reference) errors.required(`${field}.reference`);
    errors.oneOf(`${field}.pullPolicy`, image.pullPolicy, ['Always', 'IfNotPresent', 'Never']);
  });
}
