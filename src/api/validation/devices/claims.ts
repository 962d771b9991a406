/** Rules of DeviceClass, ResourceClaimTemplate and the spec of ResourceClaim. */
import { expandedLength } from '../../cel/pattern-costs.js';
import { MAX_ALLOCATED_DEVICES } from '../../devices/claims.js';
import { isExtendedResource } from '../../devices/extended-resources.js';
import { compileSelector, selectorCost } from '../../devices/selectors.js';
import { dns1123Label, dns1123Subdomain, labelValue, qualifiedName } from '../../names.js';
import { parseQuantity } from '../../quantity.js';
import { semanticEqual } from '../../strategy/equality.js';
import type * as resource from '../../types/resource-v1.js';
import type { FieldErrors } from '../field-errors.js';
import { validateAnnotations, validateLabels } from '../metadata.js';
import type { Sent } from '../sent.js';
import { EFFECTS, validateAttributeName, validateDriverName, validateJsonObject, validateList } from './parts.js';

/** The greatest number of selectors, constraints and configurations. */
export const MAX_ENTRIES = 32;
const MAX_ALTERNATIVES = 8;
const MAX_TOLERATIONS = 16;
const MAX_EXPRESSION_BYTES = 10 * 1024;
/**
 * The total length of all selectors of a claim. They are compiled inside the write, and any user of a namespace can
 * send them.
 */
const MAX_CLAIM_EXPRESSION_LENGTH = 32 * 1024;
const MAX_EXPRESSION_COST = 1_000_000;

type Spec = Sent<resource.ResourceClaimSpec> | undefined;

/** `request` and `request/subrequest`. */
export function requestNamesOf(spec: Spec): ReadonlySet<string> {
  return new Set(
    (spec?.devices?.requests ?? []).flatMap(({ name = '', firstAvailable = [] }) => [
      name,
      ...firstAvailable.map((one) => `${name}/${one.name ?? ''}`),
    ]),
  );
}

export function validateRequestName(errors: FieldErrors, at: string, name: string, names: ReadonlySet<string>): void {
  const parts = name.split('/', 3);
  if (parts.length < 3) for (const part of parts) errors.check(at, part, dns1123Label);
  if (names.has(name)) return;
  const detail =
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
  errors.invalid(at, name, detail);
}

function validateRequestNames(
  errors: FieldErrors,
  at: string,
  listed: readonly string[] | undefined,
  names: ReadonlySet<string>,
) {
  const check = (field: string, name: string) => validateRequestName(errors, field, name, names);
  validateList(errors, `${at}.requests`, listed, MAX_ALLOCATED_DEVICES, check, String);
}

export function validateConfiguration(
  errors: FieldErrors,
  at: string,
  { opaque, requests }: Sent<resource.DeviceClaimConfiguration>,
  names: ReadonlySet<string> = new Set(),
): void {
  validateRequestNames(errors, at, requests, names);
  if (!opaque) return errors.required(`${at}.opaque`);
  validateDriverName(errors, `${at}.opaque.driver`, opaque.driver);
  validateJsonObject(errors, `${at}.opaque.parameters`, opaque.parameters);
}

function validateSelectors(
  errors: FieldErrors,
  at: string,
  selectors: readonly Sent<resource.DeviceSelector>[] | undefined,
) {
  validateList(errors, `${at}.selectors`, selectors, MAX_ENTRIES, (field, { cel }) => {
    if (!cel) return errors.required(`${field}.cel`);
    const { expression = '' } = cel;
    const path = `${field}.cel.expression`;
    if (Buffer.byteLength(expression) > MAX_EXPRESSION_BYTES) return errors.tooLong(path, MAX_EXPRESSION_BYTES);
    const compiled = compileSelector(expression);
    if (!compiled.ok) {
      errors.invalid(
        path,
        expression,
        compiled.issues.length > 0 ? `compilation failed: ${compiled.message}` : compiled.message,
      );
    } else if (selectorCost(expression) > MAX_EXPRESSION_COST)
      errors.forbidden(path, 'too complex, exceeds cost limit');
  });
}

function validateToleration(errors: FieldErrors, at: string, toleration: Sent<resource.DeviceToleration>): void {
  const { key, operator, value = '', effect } = toleration;
  errors.optionalName(`${at}.key`, key, qualifiedName);
  errors.requiredOneOf(`${at}.operator`, operator, ['Equal', 'Exists']);
  if (operator === 'Exists' && value !== '')
    errors.invalid(`${at}.value`, value, 'must be empty for operator `Exists`');
  if (operator === 'Equal') errors.check(`${at}.value`, value, labelValue);
  errors.oneOf(`${at}.effect`, effect || undefined, EFFECTS);
}

function validateExactRequest(errors: FieldErrors, at: string, request: Sent<resource.ExactDeviceRequest>): void {
  const { allocationMode, count = 0 } = request;
  errors.requiredName(`${at}.deviceClassName`, request.deviceClassName, dns1123Subdomain);
  validateSelectors(errors, at, request.selectors);
  errors.oneOf(`${at}.allocationMode`, allocationMode, ['All', 'ExactCount']);
  if (allocationMode === 'All' && count !== 0) {
    errors.invalid(`${at}.count`, count, "must not be specified when allocationMode is 'All'");
  }
  if (allocationMode === 'ExactCount' && count <= 0) errors.invalid(`${at}.count`, count, 'must be greater than zero');
  validateList(errors, `${at}.tolerations`, request.tolerations, MAX_TOLERATIONS, (field, toleration) =>
    validateToleration(errors, field, toleration),
  );
  // A negative share would add to what is left of a device.
  for (const [name, amount = 0] of Object.entries(request.capacity?.requests ?? {})) {
    if (!parseQuantity(amount).isNegative) continue;
    errors.invalid(`${at}.capacity.requests[${name}]`, String(amount), 'must be greater than or equal to 0');
  }
}

function validateRequest(errors: FieldErrors, at: string, request: Sent<resource.DeviceRequest>): void {
  const { name = '', exactly, firstAvailable = [] } = request;
  const one = 'exactly one of `exactly` or `firstAvailable` is required';
  errors.check(`${at}.name`, name, dns1123Label);
  if (!exactly && firstAvailable.length === 0) return errors.required(at, one);
  if (exactly && firstAvailable.length > 0) return errors.invalid(at, null, `${one}, but multiple fields are set`);
  if (exactly) return validateExactRequest(errors, `${at}.exactly`, exactly);
  const check = (field: string, alternative: Sent<resource.DeviceSubRequest>) => {
    errors.check(`${field}.name`, alternative.name ?? '', dns1123Label);
    validateExactRequest(errors, field, alternative);
  };
  validateList(errors, `${at}.firstAvailable`, firstAvailable, MAX_ALTERNATIVES, check, (each) => each.name);
}

function validateConstraint(errors: FieldErrors, at: string, constraint: Sent<resource.DeviceConstraint>): void {
  const kind = constraint.matchAttribute === undefined ? 'distinctAttribute' : 'matchAttribute';
  const name = constraint[kind];
  if (name === undefined)
    return errors.required(at, 'exactly one of "matchAttribute" or "distinctAttribute" is required');
  validateAttributeName(errors, `${at}.${kind}`, name);
  if (name !== '' && !name.includes('/')) errors.invalid(`${at}.${kind}`, name, 'must include a domain');
}

function hasTooLongSelectors(requests: readonly Sent<resource.DeviceRequest>[] = []): boolean {
  const selectors = requests
    .flatMap(({ exactly, firstAvailable = [] }) => [exactly, ...firstAvailable])
    .flatMap((request) => request?.selectors ?? []);
  let left = MAX_CLAIM_EXPRESSION_LENGTH;
  // An expression that is too long by itself gets its own error, and is not compiled.
  return selectors.some(({ cel: { expression = '' } = {} }) => {
    if (expression.length <= MAX_EXPRESSION_BYTES) left -= expandedLength(expression);
    return !(left >= 0);
  });
}

function validateSpec(errors: FieldErrors, at: string, spec: Spec): void {
  const { requests, constraints, config } = spec?.devices ?? {};
  if (hasTooLongSelectors(requests)) {
    const detail = `the selectors may not have more than ${MAX_CLAIM_EXPRESSION_LENGTH} characters together, with the repetitions of regular expressions written out`;
    errors.forbidden(`${at}.devices.requests`, detail);
    return;
  }
  const names = requestNamesOf(spec);
  const request = (field: string, one: Sent<resource.DeviceRequest>) => validateRequest(errors, field, one);
  validateList(errors, `${at}.devices.requests`, requests, MAX_ALLOCATED_DEVICES, request, ({ name }) => name);
  validateList(errors, `${at}.devices.constraints`, constraints, MAX_ENTRIES, (field, constraint) => {
    validateRequestNames(errors, field, constraint.requests, names);
    validateConstraint(errors, field, constraint);
  });
  validateList(errors, `${at}.devices.config`, config, MAX_ENTRIES, (field, one) =>
    validateConfiguration(errors, field, one, names),
  );
}

export function validateResourceClaim(errors: FieldErrors, { spec }: Sent<resource.ResourceClaim>): void {
  validateSpec(errors, 'spec', spec);
}

export function validateResourceClaimTemplate(
  errors: FieldErrors,
  { spec }: Sent<resource.ResourceClaimTemplate>,
): void {
  const { labels, annotations, ...others } = (spec?.metadata ?? {}) as resource.ResourceClaim['metadata'];
  validateAnnotations(errors, 'spec.metadata.annotations', annotations);
  validateLabels(errors, 'spec.metadata.labels', labels);
  for (const [field, value] of Object.entries(others)) {
    if (value || field === 'deletionGracePeriodSeconds') errors.forbidden(`spec.metadata.${field}`, 'cannot be set');
  }
  validateSpec(errors, 'spec.spec', spec?.spec);
}

export function validateSameSpec(errors: FieldErrors, { spec }: { spec?: unknown }, old: { spec?: unknown }): void {
  if (!semanticEqual(spec, old.spec)) errors.immutable('spec', spec);
}

export function validateDeviceClass(errors: FieldErrors, { spec = {} }: Sent<resource.DeviceClass>): void {
  validateSelectors(errors, 'spec', spec.selectors);
  validateList(errors, 'spec.config', spec.config, MAX_ENTRIES, (field, one) =>
    validateConfiguration(errors, field, one),
  );
  const name = spec.extendedResourceName;
  if (name !== undefined && !isExtendedResource(name)) {
    errors.invalid('spec.extendedResourceName', name, 'must be a valid extended resource name');
  }
}
