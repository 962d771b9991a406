/** Pure: what a request takes of a device's capacities (KEP-5075). */
import { qualify } from '../../../api/devices/selectors.js';
import { parseQuantity, Quantity } from '../../../api/quantity.js';
import type { CapacityRequirements, DeviceCapacity } from '../../../api/types/resource-v1.js';
import type { PoolDevice } from './pools.js';

export interface Share {
  /** The capacity's name as the device spells it. */
  readonly name: string;
  readonly amount: Quantity;
  readonly whole: Quantity;
}

/**
 * Returns one share for each capacity of a shared device, and none for other devices. Returns undefined if the device
 * can never satisfy the request.
 */
export function sharesOf({ driver, spec }: PoolDevice, wanted: CapacityRequirements | undefined): Share[] | undefined {
  const asked = new Map(
    Object.entries(wanted?.requests ?? {}).map(([name, amount]) => [qualify(driver, name), parseQuantity(amount)]),
  );
  const shares: Share[] = [];
  for (const [name, capacity] of Object.entries(spec.capacity ?? {})) {
    const whole = parseQuantity(capacity.value ?? 0);
    const amount = rounded(asked.get(qualify(driver, name)), capacity, whole);
    asked.delete(qualify(driver, name));
    if (!amount || amount.compare(whole) > 0) return undefined;
    shares.push({ name, amount, whole });
  }
  if (asked.size > 0) return undefined;
  return spec.allowMultipleAllocations ? shares : [];
}

/** Up to the next amount that the policy allows. Without a request: the policy's default, or all of it. */
function rounded(
  asked: Quantity | undefined,
  { requestPolicy = {} }: DeviceCapacity,
  whole: Quantity,
): Quantity | undefined {
  const { default: usual, validValues = [], validRange } = requestPolicy;
  if (!asked) return usual === undefined ? whole : parseQuantity(usual);
  if (validValues.length > 0)
    return validValues.map((one) => parseQuantity(one)).find((one) => one.compare(asked) >= 0);
  if (!validRange) return asked;
  const min = parseQuantity(validRange.min);
  const step = parseQuantity(validRange.step ?? 0).nano || 1n;
  const steps = asked.nano <= min.nano ? 0n : (asked.nano - min.nano + step - 1n) / step;
  const amount = new Quantity(min.nano + steps * step, asked.format);
  return validRange.max !== undefined && amount.compare(parseQuantity(validRange.max)) > 0 ? undefined : amount;
}
