/** Pure: the devices that ResourceSlices publish, by pool and by the nodes that reach them. */
import { compareText } from '../../../base/text-order.js';
import { deviceIdOf, selectsNode } from '../../../api/devices/claims.js';
import { parseQuantity } from '../../../api/quantity.js';
import type { SelectableNode } from '../../../api/selectors/node.js';
import type { NodeSelector } from '../../../api/types/core-v1.js';
import type { Device, ResourceSlice } from '../../../api/types/resource-v1.js';

export interface Pool {
  readonly name: string;
  /** Why none of its devices is allocated: the driver is still writing its slices, or they contradict each other. */
  readonly problem: string | undefined;
  /** Counters by `set/counter`, in units of 10⁻⁹. */
  readonly counters: ReadonlyMap<string, bigint>;
  readonly devices: readonly PoolDevice[];
}

export interface PoolDevice {
  readonly id: string;
  readonly driver: string;
  readonly pool: Pool;
  readonly spec: Device;
  readonly nodeName: string | undefined;
  readonly nodeSelector: NodeSelector | undefined;
  /** What it takes of the pool's counters while it is allocated. */
  readonly consumes: ReadonlyMap<string, bigint>;
}

const countersOf = (set: string, counters: Readonly<Record<string, { value?: string | number }>> = {}) =>
  Object.entries(counters).map(([name, { value = 0 }]) => [`${set}/${name}`, parseQuantity(value).nano] as const);

function poolOf(all: readonly ResourceSlice[]): Pool {
  const generation = all.reduce((newest, { spec }) => Math.max(newest, Number(spec.pool.generation ?? 0)), 0);
  const slices = all.filter(({ spec }) => Number(spec.pool.generation ?? 0) === generation);
  const sets = slices.flatMap(({ spec }) => spec.sharedCounters ?? []);
  const counters = new Map<string, bigint>(sets.flatMap((set) => countersOf(set.name, set.counters)));
  const devices: PoolDevice[] = [];
  const pool = { name: all[0]?.spec.pool.name ?? '', problem: undefined as string | undefined, counters, devices };
  for (const { spec: slice } of slices) {
    for (const spec of slice.devices ?? []) {
      const { nodeName, nodeSelector } = slice.perDeviceNodeSelection ? spec : slice;
      const { driver } = slice;
      const consumes = new Map(
        (spec.consumesCounters ?? []).flatMap((one) => countersOf(one.counterSet, one.counters)),
      );
      const id = deviceIdOf({ driver, pool: pool.name, device: spec.name });
      devices.push({ id, driver, pool, spec, nodeName, nodeSelector, consumes });
    }
  }
  const hasDuplicates = (names: readonly string[]) => new Set(names).size < names.length;
  if (slices.some(({ spec }) => spec.pool.resourceSliceCount !== slices.length)) pool.problem = 'is being updated';
  else if (hasDuplicates(devices.map(({ id }) => id))) pool.problem = 'has a device name twice';
  else if (hasDuplicates(sets.map(({ name }) => name))) pool.problem = 'has a counter set twice';
  else if (devices.some(({ consumes }) => [...consumes.keys()].some((key) => !counters.has(key)))) {
    pool.problem = 'has a device that consumes an unknown counter';
  }
  return pool;
}

const waitsForBinding = ({ spec }: PoolDevice) => Number((spec.bindingConditions ?? []).length > 0);

export class Pools {
  private readonly byNode = new Map<string, PoolDevice[]>();
  private readonly elsewhere: PoolDevice[] = [];

  constructor(slices: readonly ResourceSlice[]) {
    const grouped = new Map<string, ResourceSlice[]>();
    for (const slice of slices.toSorted((a, b) => compareText(a.metadata.name, b.metadata.name))) {
      append(grouped, `${slice.spec.driver}/${slice.spec.pool.name}`, slice);
    }
    for (const key of [...grouped.keys()].sort()) {
      for (const device of poolOf(grouped.get(key) ?? []).devices) {
        if (device.nodeName) append(this.byNode, device.nodeName, device);
        else this.elsewhere.push(device);
      }
    }
  }

  /** Returns the devices in the order in which they are tried: those that are ready without waiting come first. */
  reachedBy(node: SelectableNode): PoolDevice[] {
    const verdicts = new Map<NodeSelector | undefined, boolean>();
    const reached = this.elsewhere.filter(({ nodeSelector }) => {
      if (!verdicts.has(nodeSelector)) verdicts.set(nodeSelector, selectsNode(nodeSelector, node));
      return verdicts.get(nodeSelector);
    });
    return [...(this.byNode.get(node.name) ?? []), ...reached].sort((a, b) => waitsForBinding(a) - waitsForBinding(b));
  }
}

function append<T>(lists: Map<string, T[]>, key: string, item: T): void {
  const list = lists.get(key);
  if (list) list.push(item);
  else lists.set(key, [item]);
}
