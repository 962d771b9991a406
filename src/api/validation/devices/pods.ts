/** Rules of how a pod names its ResourceClaims. */
import { dns1123Label, dns1123Subdomain } from '../../names.js';
import type { Pod, PodSpec } from '../../types/core-v1.js';
import type { FieldErrors } from '../field-errors.js';
import type { Sent } from '../sent.js';

/** Names shown in one message. */
const MAX_SHOWN = 16;

export function validatePodClaims(errors: FieldErrors, at: string, spec: Sent<PodSpec>): void {
  const names = new Set<string>();
  (spec.resourceClaims ?? []).forEach(({ name, resourceClaimName, resourceClaimTemplateName }, index) => {
    const field = `${at}.resourceClaims[${index}]`;
    if (name && names.has(name)) errors.duplicate(`${field}.name`, name);
    else errors.requiredName(`${field}.name`, name, dns1123Label);
    if (name) names.add(name);
    const sources = Object.entries({ resourceClaimName, resourceClaimTemplateName }).filter(
      ([, one]) => one !== undefined,
    );
    const claim = spec.resourceClaims?.[index];
    if (sources.length > 1)
      errors.invalid(
        field,
        claim,
        'at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified',
      );
    if (sources.length === 0)
      errors.invalid(field, claim, 'must specify one of: `resourceClaimName`, `resourceClaimTemplateName`');
    for (const [key, value = ''] of sources) errors.check(`${field}.${key}`, value, dns1123Subdomain);
  });
  const known = names.size === 0 ? ' which is empty' : `: ${[...names].sort().slice(0, MAX_SHOWN).join(', ')}`;
  for (const list of ['containers', 'initContainers', 'ephemeralContainers'] as const) {
    (spec[list] ?? []).forEach(({ resources }, container) => {
      const [whole, used] = [new Set<string>(), new Set<string>()];
      (resources?.claims ?? []).forEach(({ name, request }, index) => {
        const field = `${at}.${list}[${container}].resources.claims[${index}]`;
        if (!errors.present(field, name)) return;
        const key = request ? `${name}/${request}` : name;
        if (whole.has(name)) errors.duplicate(field, name);
        else if (used.has(key)) errors.duplicate(field, key);
        else errors.optionalName(`${field}.request`, request, dns1123Label);
        if (!request) whole.add(name);
        used.add(name).add(key);
        if (names.has(name)) return;
        const message = `Not found: ${JSON.stringify(name)}: must be one of the names in pod.spec.resourceClaims${known}`;
        errors.list.push({ type: 'FieldValueNotFound', field, message });
      });
    });
  }
}

export function validatePodClaimStatuses(errors: FieldErrors, { spec, status }: Sent<Pod>): void {
  const names = new Set((spec?.resourceClaims ?? []).map(({ name }) => name));
  const seen = new Set<string>();
  (status?.resourceClaimStatuses ?? []).forEach(({ name = '', resourceClaimName }, index) => {
    const at = `status.resourceClaimStatuses[${index}]`;
    if (!names.has(name))
      errors.invalid(`${at}.name`, name, 'must match the name of an entry in `spec.resourceClaims`');
    if (seen.has(name)) errors.duplicate(`${at}.name`, name);
    seen.add(name);
    if (resourceClaimName !== undefined) errors.check(`${at}.name`, resourceClaimName, dns1123Subdomain);
  });
  const extended = status?.extendedResourceClaimStatus;
  if (!extended) return;
  const at = 'status.extendedResourceClaimStatus';
  const { resourceClaimName = '', requestMappings = [] } = extended;
  const containers = new Map(
    [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].map((one) => [one.name, one]),
  );
  errors.requiredName(`${at}.resourceClaimName`, resourceClaimName, dns1123Subdomain);
  if (requestMappings.length === 0)
    errors.required(`${at}.requestMappings`, 'at least one request mapping is required');
  requestMappings.forEach(({ containerName = '', resourceName = '', requestName = '' }, index) => {
    const field = `${at}.requestMappings[${index}]`;
    const container = containers.get(containerName);
    if (!container)
      errors.invalid(`${field}.containerName`, containerName, 'must match the name of a container of the pod');
    else if (!Object.hasOwn(container.resources?.requests ?? {}, resourceName)) {
      errors.invalid(`${field}.resourceName`, resourceName, 'must match a resource that the container requests');
    }
    errors.check(`${field}.requestName`, requestName, dns1123Label);
  });
}

/** A container reports the health of resources that it requests, or of claims. */
export function validateDeviceHealthNames(errors: FieldErrors, { spec, status }: Sent<Pod>): void {
  const lists = [
    ['containerStatuses', spec?.containers],
    ['initContainerStatuses', spec?.initContainers],
  ] as const;
  for (const [list, containers = []] of lists) {
    const resources = new Map(containers.map((container) => [container.name, container.resources]));
    status?.[list]?.forEach(({ name: container, allocatedResourcesStatus = [] }, index) => {
      if (!resources.has(container)) return;
      const { requests = {}, limits = {} } = resources.get(container) ?? {};
      allocatedResourcesStatus.forEach(({ name = '' }, at) => {
        if (name.startsWith('claim:') || Object.hasOwn(requests, name) || Object.hasOwn(limits, name)) return;
        const field = `status.${list}[${index}].allocatedResourcesStatus[${at}].name`;
        errors.invalid(field, name, "must match one of the container's resource requests");
      });
    });
  }
}
