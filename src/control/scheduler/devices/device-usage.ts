/** Which devices are allocated, and how much of those that are shared. Admin access takes nothing. */
import { deviceIdOf, isExclusive } from '../../../api/devices/claims.js';
import { qualify } from '../../../api/devices/selectors.js';
import { parseQuantity } from '../../../api/quantity.js';
import type { DeviceRequestAllocationResult as Result } from '../../../api/types/resource-v1.js';

export class DeviceUsage {
  private readonly byClaim = new Map<string, readonly Result[]>();
  /** A list: two claims may hold one and the same result object. */
  private readonly byDevice = new Map<string, Result[]>();

  /** Replaces what the claim has. */
  set(claim: string, results: readonly Result[]): void {
    for (const result of this.byClaim.get(claim) ?? []) {
      const holders = this.byDevice.get(deviceIdOf(result)) ?? [];
      holders.splice(holders.indexOf(result), 1);
      if (holders.length === 0) this.byDevice.delete(deviceIdOf(result));
    }
    const held = results.filter(({ adminAccess }) => adminAccess !== true);
    if (held.length > 0) this.byClaim.set(claim, held);
    else this.byClaim.delete(claim);
    for (const result of held)
      this.byDevice.set(deviceIdOf(result), [...(this.byDevice.get(deviceIdOf(result)) ?? []), result]);
  }

  isAllocated(device: string): boolean {
    return this.byDevice.has(device);
  }

  isTakenWhole(device: string): boolean {
    return this.byDevice.get(device)?.some(isExclusive) ?? false;
  }

  /** The consumed amount of a capacity with its domain, in units of 10⁻⁹. */
  consumed(device: string, capacity: string): bigint {
    let sum = 0n;
    for (const { driver, consumedCapacity = {} } of this.byDevice.get(device) ?? []) {
      for (const [name, amount] of Object.entries(consumedCapacity)) {
        if (qualify(driver, name) === capacity) sum += parseQuantity(amount).nano;
      }
    }
    return sum;
  }
}
