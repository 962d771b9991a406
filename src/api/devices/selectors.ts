/** The CEL expressions by which classes and claims select devices: one variable, `device`, and a boolean result. */
import type { SizedType } from '../cel/cost-sizes.js';
import { compile, maxCost, type CompileResult } from '../cel/environment.js';
import { quantityValue } from '../cel/library/quantity.js';
import { semverValue } from '../cel/library/semver.js';
import { FunctionsWithPatternCosts } from '../cel/pattern-costs.js';
import { BOOL, DYN, mapOf, objectType, STRING } from '../cel/types.js';
import { CelObject, LiteralMap, type Value } from '../cel/values.js';
import { parseQuantity } from '../quantity.js';
import type { Device, DeviceAttribute } from '../types/resource-v1.js';

const DEVICE = objectType('kubernetes.DRADevice', {
  driver: STRING,
  allowMultipleAllocations: BOOL,
  attributes: mapOf(STRING, mapOf(STRING, DYN)),
  capacity: mapOf(STRING, mapOf(STRING, { kind: 'opaque', name: 'kubernetes.Quantity' })),
});
const VARIABLES = new Map([['device', DEVICE]]);
const FUNCTIONS = new FunctionsWithPatternCosts();

const text = (max: number): SizedType => ({ max, min: 2 });
const map = (key: SizedType, item: SizedType): SizedType => ({ max: 32, min: 2, key, item });
const BY_DOMAIN = map(text(63), map(text(32), text(64)));
const DEVICE_SIZE: SizedType = {
  max: 0,
  min: 2,
  fields: new Map([
    ['driver', text(63)],
    ['attributes', BY_DOMAIN],
    ['capacity', BY_DOMAIN],
  ]),
};

export const compileSelector = (expression: string): CompileResult =>
  compile(expression, { variables: VARIABLES, results: [BOOL], functions: FUNCTIONS });

export const selectorCost = (expression: string): number => maxCost(expression, VARIABLES, DEVICE_SIZE);

/** A name without a domain has the driver's. */
export const qualify = (driver: string, name: string): string => (name.includes('/') ? name : `${driver}/${name}`);

const EMPTY = new LiteralMap();

/** An unknown domain is an empty map, so that `has(device.attributes["a.com"].x)` is false and no error. */
class Domains extends LiteralMap {
  override find(key: Value): Value {
    return super.find(key) ?? EMPTY;
  }
}

function byDomain<T>(driver: string, values: Readonly<Record<string, T>> = {}, convert: (value: T) => Value): Domains {
  const domains = new Map<string, LiteralMap>();
  for (const [name, value] of Object.entries(values)) {
    const [domain = '', ...rest] = qualify(driver, name).split('/');
    const id = rest.join('/');
    if (!domains.has(domain)) domains.set(domain, new LiteralMap());
    domains.get(domain)?.add(id, convert(value));
  }
  const all = new Domains();
  for (const [domain, own] of domains) all.add(domain, own);
  return all;
}

function attributeValue({ bool, int, string, version }: DeviceAttribute): Value {
  if (int !== undefined) return BigInt(int);
  return bool ?? string ?? (version === undefined ? undefined : semverValue(version)) ?? null;
}

export function deviceValue(driver: string, device: Device): Value {
  const fields = {
    driver,
    allowMultipleAllocations: device.allowMultipleAllocations ?? false,
    attributes: byDomain(driver, device.attributes, attributeValue),
    capacity: byDomain(driver, device.capacity, ({ value }) => quantityValue(parseQuantity(value ?? 0))),
  };
  return new CelObject(fields, DEVICE);
}
