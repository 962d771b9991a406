/**
 * Resource arithmetic of the scheduler: CPU in millicores, memory and ephemeral storage in bytes, the rest in units.
 */
import { parseQuantity, type Quantity } from '../../api/quantity.js';
import type { PodSpec } from '../../api/types/core-v1.js';
import { amountsOf, type Amounts } from '../../api/quota/amounts.js';
import { podRequests as requestedBy } from '../../api/quota/pod-resources.js';

type QuantityMap = Readonly<Record<string, string | number>> | undefined;

/**
 * The value of a quantity in its base unit, rounded up. What is not a quantity counts as 0: the API refuses it earlier.
 */
export function quantityValue(quantity: string | number | undefined): number {
  return read(quantity)?.value ?? 0;
}

function read(quantity: string | number | undefined): Quantity | undefined {
  if (quantity === undefined) return undefined;
  try {
    return parseQuantity(quantity);
  } catch {
    return undefined;
  }
}

/** What upstream's scoring assumes for a container that requests nothing (`NonZeroRequested`). */
const ASSUMED = amountsOf({ cpu: '100m', memory: '200Mi' });

/** An amount of every resource. Mutable on purpose: nodes keep running sums. */
export class Resources {
  cpu = 0;
  memory = 0;
  ephemeralStorage = 0;
  /** Extended resources, huge pages and attachable volumes by name. */
  scalars: Map<string, number> | undefined;
  /** For a pod that is being placed: the scalars that a ResourceClaim provides on nodes that have none of their own. */
  claimable: { has(name: string): boolean } | undefined;
  /** CPU and memory with assumed values for containers that request none: for scoring only. */
  scoredCpu = 0;
  scoredMemory = 0;

  static of(quantities: QuantityMap): Resources {
    return Resources.from(amountsOf(quantities));
  }

  static from(amounts: Amounts): Resources {
    const out = new Resources();
    for (const [name, amount] of amounts) {
      if (name === 'cpu') out.cpu = amount.milliValue;
      else if (name === 'memory') out.memory = amount.value;
      else if (name === 'ephemeral-storage') out.ephemeralStorage = amount.value;
      else if (name !== 'pods') (out.scalars ??= new Map()).set(name, amount.value);
    }
    out.scoredCpu = out.cpu;
    out.scoredMemory = out.memory;
    return out;
  }

  /** Adds (`sign` 1) or takes away (-1). */
  add(other: Resources, sign: 1 | -1 = 1): this {
    this.cpu += sign * other.cpu;
    this.memory += sign * other.memory;
    this.ephemeralStorage += sign * other.ephemeralStorage;
    this.scoredCpu += sign * other.scoredCpu;
    this.scoredMemory += sign * other.scoredMemory;
    if (!other.scalars) return this;
    this.scalars ??= new Map();
    for (const [name, value] of other.scalars) {
      const sum = (this.scalars.get(name) ?? 0) + sign * value;
      // A node would otherwise remember every name that any of its pods ever requested.
      if (sum === 0 && sign < 0) this.scalars.delete(name);
      else this.scalars.set(name, sum);
    }
    return this;
  }
}

/** The effective requests of a pod, as quotas and the kubelet count them. */
export function podRequests(spec: PodSpec | undefined): Resources {
  const [total, scored] = [Resources.from(requestedBy(spec)), requestedBy(spec, true, ASSUMED)];
  total.scoredCpu = scored.get('cpu')?.milliValue ?? 0;
  total.scoredMemory = scored.get('memory')?.value ?? 0;
  return total;
}
