/** Rules of ResourceSlice. */
import { semverValue } from '../../cel/library/semver.js';
import { dns1123Label, dns1123Subdomain, labelValue, qualifiedName } from '../../names.js';
import { parseQuantity, type Quantity } from '../../quantity.js';
import type * as resource from '../../types/resource-v1.js';
import type { FieldErrors } from '../field-errors.js';
import { validateNodeSelector } from '../node-selector.js';
import type { Sent } from '../sent.js';
import {
  EFFECTS,
  validateAttributeName,
  validateBindingConditions,
  validateDriverName,
  validateList,
  validatePoolName,
} from './parts.js';

const MAX_DEVICES = 128;
const MAX_DEVICES_WITH_TAINTS_OR_COUNTERS = 64;
const MAX_ATTRIBUTES = 32;
const MAX_VALUE_BYTES = 64;
const MAX_TAINTS = 16;
const MAX_COUNTER_SETS = 8;
const MAX_CONSUMED_SETS = 2;
const MAX_COUNTERS = 32;
const MAX_VALID_VALUES = 10;

type Slice = Sent<resource.ResourceSlice>;
type Placement = Pick<
  Sent<resource.ResourceSliceSpec>,
  'nodeName' | 'nodeSelector' | 'allNodes' | 'perDeviceNodeSelection'
>;

/** Exactly one field must specify which nodes reach a device; `rule` lists those fields. */
function validatePlacement(errors: FieldErrors, at: string, placement: Placement, rule: string): void {
  const { nodeName, nodeSelector } = placement;
  if (nodeName === '') errors.invalid(`${at}.nodeName`, nodeName, 'must be either unset or set to a non-empty string');
  errors.optionalName(`${at}.nodeName`, nodeName, dns1123Subdomain);
  if (nodeSelector) validateNodeSelector(errors, `${at}.nodeSelector`, nodeSelector);
  for (const flag of ['allNodes', 'perDeviceNodeSelection'] as const) {
    if (placement[flag] === false) errors.invalid(`${at}.${flag}`, false, 'must be either unset or set to true');
  }
  const set = (['nodeName', 'nodeSelector', 'allNodes', 'perDeviceNodeSelection'] as const).filter(
    (key) => placement[key],
  );
  if (set.length === 0) errors.required(at, rule);
  if (set.length > 1)
    errors.invalid(at, `{${set.map((key) => `\`${key}\``).join(', ')}}`, `${rule}, but multiple fields are set`);
}

function validateCounters(errors: FieldErrors, at: string, counters: object = {}): void {
  const names = Object.keys(counters);
  if (names.length === 0) return errors.required(`${at}.counters`);
  if (names.length > MAX_COUNTERS) return errors.tooMany(`${at}.counters`, names.length, MAX_COUNTERS);
  for (const name of names) errors.check(`${at}.counters[${name}]`, name, dns1123Label);
}

function validateAttribute(errors: FieldErrors, at: string, attribute: Sent<resource.DeviceAttribute>): void {
  const { bool, int, string, version } = attribute;
  if (version !== undefined && !semverValue(version)) {
    errors.invalid(`${at}.version`, version, 'must be a string compatible with semver.org spec 2.0.0');
  }
  for (const field of ['string', 'version'] as const) {
    if (Buffer.byteLength(attribute[field] ?? '') > MAX_VALUE_BYTES) errors.tooLong(`${at}.${field}`, MAX_VALUE_BYTES);
  }
  const count = [bool, int, string, version].filter((value) => value !== undefined).length;
  if (count === 0) errors.required(at, 'exactly one value must be specified');
  if (count > 1) errors.invalid(at, attribute, 'exactly one value must be specified');
}

function validateValidValues(
  errors: FieldErrors,
  at: string,
  values: readonly Quantity[],
  usual: Quantity,
  whole: Quantity,
) {
  values.forEach((value, index) => {
    if ((values[index - 1]?.compare(value) ?? 0) <= 0) return;
    errors.invalid(`${at}[${index}]`, value.toString(), 'values must be sorted in ascending order');
  });
  const check = (field: string, value: Quantity) => {
    if (value.compare(whole) > 0)
      errors.invalid(field, value.toString(), `option is larger than capacity value: ${whole.toString()}`);
  };
  validateList(errors, at, values, MAX_VALID_VALUES, check, (value) => value.toString());
  if (values.some((value) => value.equals(usual))) return;
  errors.invalid(at, usual.toString(), 'default value is not valid according to the requestPolicy');
}

function validateValidRange(
  errors: FieldErrors,
  at: string,
  range: Sent<resource.CapacityRequestPolicyRange>,
  usual: Quantity,
  whole: Quantity,
): void {
  const [min, max, step] = [range.min, range.max, range.step].map((one) =>
    one === undefined ? one : parseQuantity(one),
  );
  if (!min) return errors.required(`${at}.min`, 'required when validRange is defined');
  const refuse = (field: string, value: Quantity, detail: string, limit: Quantity) =>
    errors.invalid(`${at}.${field}`, value.toString(), `${detail}: ${limit.toString()}`);
  if (min.compare(whole) > 0) refuse('min', min, 'min is larger than capacity value', whole);
  if (usual.compare(min) < 0) refuse('min', usual, 'default is less than min', min);
  if (max && min.compare(max) > 0) refuse('max', min, 'min is larger than max', max);
  if (max && max.compare(whole) > 0) refuse('max', max, 'max is larger than capacity value', whole);
  if (max && usual.compare(max) > 0) refuse('max', usual, 'default is more than max', max);
  if (!step) return;
  if (step.nano <= 0n) return errors.invalid(`${at}.step`, step.toString(), 'must be greater than zero');
  const first = min.add(step);
  if (first.compare(whole) > 0)
    refuse('step', step, `one step ${first.toString()} is larger than capacity value`, whole);
  for (const value of max ? [usual, max] : [usual]) {
    if ((value.nano - min.nano) % step.nano === 0n) continue;
    const detail = `value is not a multiple of a given step (${step.toString()}) from (${min.toString()})`;
    errors.invalid(`${at}.step`, value.toString(), detail);
  }
}

function validateRequestPolicy(errors: FieldErrors, at: string, capacity: Sent<resource.DeviceCapacity>): void {
  const { default: usual, validValues = [], validRange } = capacity.requestPolicy ?? {};
  const whole = parseQuantity(capacity.value ?? 0);
  if (validValues.length > 0 && validRange) {
    errors.forbidden(
      at,
      'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time',
    );
  } else if (usual === undefined) {
    const kind = validRange ? 'validRange' : validValues.length > 0 ? 'validValues' : undefined;
    if (kind) errors.required(`${at}.default`, `required when ${kind} is defined`);
  } else if (validRange) validateValidRange(errors, `${at}.validRange`, validRange, parseQuantity(usual), whole);
  else if (validValues.length > 0) {
    const values = validValues.map((value) => parseQuantity(value));
    validateValidValues(errors, `${at}.validValues`, values, parseQuantity(usual), whole);
  }
}

function validateDevice(errors: FieldErrors, at: string, device: Sent<resource.Device>, isPlacedAlone: boolean): void {
  const [attributes, capacities] = [Object.entries(device.attributes ?? {}), Object.entries(device.capacity ?? {})];
  errors.check(`${at}.name`, device.name ?? '', dns1123Label);
  const count = attributes.length + capacities.length;
  if (count > MAX_ATTRIBUTES) {
    return errors.invalid(at, count, `the total number of attributes and capacities must not exceed ${MAX_ATTRIBUTES}`);
  }
  for (const [name, attribute = {}] of attributes) {
    validateAttributeName(errors, `${at}.attributes[${name}]`, name);
    validateAttribute(errors, `${at}.attributes[${name}]`, attribute);
  }
  for (const [name, capacity] of capacities) {
    validateAttributeName(errors, `${at}.capacity[${name}]`, name);
    const policy = `${at}.capacity[${name}].requestPolicy`;
    if (!capacity?.requestPolicy) continue;
    if (device.allowMultipleAllocations) validateRequestPolicy(errors, policy, capacity);
    else errors.forbidden(policy, 'allowMultipleAllocations must be true');
  }
  validateList(errors, `${at}.taints`, device.taints, MAX_TAINTS, (field, { key = '', value, effect }) => {
    errors.check(`${field}.key`, key, qualifiedName);
    errors.optionalName(`${field}.value`, value, labelValue);
    errors.requiredOneOf(`${field}.effect`, effect, EFFECTS);
  });
  const consumption = (field: string, { counterSet, counters }: Sent<resource.DeviceCounterConsumption>) => {
    errors.requiredName(`${field}.counterSet`, counterSet, dns1123Label);
    validateCounters(errors, field, counters);
  };
  validateList(
    errors,
    `${at}.consumesCounters`,
    device.consumesCounters,
    MAX_CONSUMED_SETS,
    consumption,
    (one) => one.counterSet,
  );
  const when = '`perDeviceNodeSelection` is set to true in the ResourceSlice spec';
  if (isPlacedAlone) {
    validatePlacement(
      errors,
      at,
      device,
      `exactly one of \`nodeName\`, \`nodeSelector\`, or \`allNodes\` is required when ${when}`,
    );
  } else if ((device.nodeName ?? device.nodeSelector ?? device.allNodes) !== undefined) {
    errors.invalid(at, null, `\`nodeName\`, \`nodeSelector\` and \`allNodes\` can only be set if ${when}`);
  }
  validateBindingConditions(errors, at, device);
}

export function validateResourceSlice(errors: FieldErrors, { spec = {} }: Slice): void {
  const { driver, pool = {}, nodeSelector, devices = [], sharedCounters = [] } = spec;
  const { name, generation = 0, resourceSliceCount: count = 0 } = pool;
  validateDriverName(errors, 'spec.driver', driver);
  validatePoolName(errors, 'spec.pool.name', name);
  if (count <= 0) errors.invalid('spec.pool.resourceSliceCount', count, 'must be greater than zero');
  if (generation < 0) errors.invalid('spec.pool.generation', generation, 'must be greater than or equal to zero');
  const rule = 'exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required';
  validatePlacement(errors, 'spec', spec, rule);
  if (nodeSelector && nodeSelector.nodeSelectorTerms?.length !== 1) {
    const terms = nodeSelector.nodeSelectorTerms;
    errors.invalid('spec.nodeSelector.nodeSelectorTerms', terms, 'must have exactly one node selector term');
  }
  if (devices.length > 0 && sharedCounters.length > 0) {
    errors.invalid('spec', '', 'only one of `sharedCounters` or `devices` is allowed');
  }
  const isRich = devices.some(({ taints, consumesCounters }) => taints?.length || consumesCounters?.length);
  const device = (at: string, one: Sent<resource.Device>) =>
    validateDevice(errors, at, one, spec.perDeviceNodeSelection === true);
  const max = isRich ? MAX_DEVICES_WITH_TAINTS_OR_COUNTERS : MAX_DEVICES;
  validateList(errors, 'spec.devices', devices, max, device, (one) => one.name);
  const counterSet = (at: string, set: Sent<resource.CounterSet>) => {
    errors.requiredName(`${at}.name`, set.name, dns1123Label);
    validateCounters(errors, at, set.counters);
  };
  validateList(errors, 'spec.sharedCounters', sharedCounters, MAX_COUNTER_SETS, counterSet, (one) => one.name);
}

export function validateResourceSliceUpdate(errors: FieldErrors, { spec }: Slice, { spec: old }: Slice): void {
  if (spec?.pool?.name !== old?.pool?.name) errors.immutable('spec.pool.name', spec?.pool?.name ?? '');
  if (spec?.driver !== old?.driver) errors.immutable('spec.driver', spec?.driver ?? '');
  if (spec?.nodeName !== old?.nodeName) errors.immutable('spec.nodeName', spec?.nodeName);
}
