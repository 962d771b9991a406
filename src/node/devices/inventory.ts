/**
 * The extended resources of this node and the source of each. A device plugin takes a name over from the agent's own
 * offers, and keeps it for a while after it is gone, with nothing allocatable. A resource that no source offers any
 * more is reported as 0.
 */
import type { Clock } from '../../base/clock.js';
import type { DeviceCounts } from '../kubelet/pod-devices.js';
import type { Ledger, OfferedResource } from './ledger.js';
import type { DeviceSource } from './source.js';

/** After the agent's start, plugins have this long to register again before their devices stop being allocatable. */
const RETURN_MS = 30_000;
/** How long a resource is remembered after its source is gone, as in upstream's kubelet. */
const GRACE_MS = 300_000;

export class Inventory {
  sources: ReadonlyMap<string, DeviceSource> = new Map();
  private readonly missing = new Map<string, { readonly sinceMs: number; readonly sinceStart: boolean }>();
  private readonly withdrawn = new Set<string>();

  /** The ledger is loaded. */
  constructor(
    private readonly clock: Clock,
    private readonly ledger: Ledger,
  ) {
    for (const { name } of ledger.resources) this.missing.set(name, { sinceMs: clock.monotonicMs(), sinceStart: true });
  }

  update(local: ReadonlyMap<string, DeviceSource>, plugins: Iterable<[string, DeviceSource]>): void {
    const { ledger, missing } = this;
    const nowMs = this.clock.monotonicMs();
    const sources = new Map([...local, ...plugins]);
    const remembered: OfferedResource[] = [];
    for (const known of ledger.resources) {
      const source = sources.get(known.name);
      if (source && (source.isPlugin || !known.isPlugin)) continue;
      const { sinceMs, sinceStart } = missing.get(known.name) ?? { sinceMs: nowMs, sinceStart: false };
      missing.set(known.name, { sinceMs, sinceStart });
      if (nowMs - sinceMs >= GRACE_MS) {
        this.withdrawn.add(known.name);
        missing.delete(known.name);
        continue;
      }
      sources.delete(known.name);
      const isExpected = known.isPlugin && sinceStart && nowMs - sinceMs < RETURN_MS;
      remembered.push(isExpected ? known : { ...known, allocatable: 0, capacity: known.isPlugin ? known.capacity : 0 });
    }
    for (const name of sources.keys()) missing.delete(name);
    const offered = Array.from(sources, ([name, { devices, isPlugin }]) => ({
      name,
      isPlugin,
      capacity: devices.size,
      allocatable: [...devices.values()].filter(({ healthy }) => healthy).length,
    }));
    this.sources = sources;
    ledger.resources = [...offered, ...remembered];
  }

  counts(): DeviceCounts {
    return new Map([
      ...Array.from(this.withdrawn, (name) => [name, { capacity: 0, allocatable: 0 }] as const),
      ...this.ledger.resources.map(({ name, capacity, allocatable }) => [name, { capacity, allocatable }] as const),
    ]);
  }
}
