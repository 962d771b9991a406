/**
 * What the scheduler knows of devices: classes, slices and claims, and the allocations that it has decided and not yet
 * seen.
 */
import { compareText } from '../../../base/text-order.js';
import { CLASS_RESOURCE_PREFIX, EXTENDED_CLAIM_ANNOTATION } from '../../../api/devices/claims.js';
import { controllerOf, keyOf, type Stored } from '../../../api/object.js';
import { DEVICECLASSES, RESOURCECLAIMS, RESOURCESLICES } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { AllocationResult, DeviceClass, ResourceClaim, ResourceSlice } from '../../../api/types/resource-v1.js';
import { Informer, type InformerDeps } from '../../../client/informer.js';
import { DeviceUsage } from './device-usage.js';
import { Pools } from './pools.js';

export class DeviceView {
  readonly claims: Informer<ResourceClaim>;
  readonly classes: Informer<DeviceClass>;
  readonly usage = new DeviceUsage();
  private readonly slices: Informer<ResourceSlice>;
  private known: Pools | undefined;
  /** Assumed allocations by `namespace/name`, with the number of pods that wait for each. */
  private readonly assumed = new Map<string, { readonly allocation: AllocationResult; holders: number }>();
  private readonly listeners = new Set<() => void>();

  constructor(deps: InformerDeps) {
    const extendedOf = (claim: ResourceClaim) => {
      const owner = controllerOf(claim);
      return owner && claim.metadata.annotations?.[EXTENDED_CLAIM_ANNOTATION] ? [owner.uid] : [];
    };
    const resource = ({ spec }: DeviceClass) => (spec?.extendedResourceName ? [spec.extendedResourceName] : []);
    this.claims = new Informer(deps, RESOURCECLAIMS, { indexes: { extendedOf } });
    this.classes = new Informer(deps, DEVICECLASSES, { indexes: { resource } });
    this.slices = new Informer(deps, RESOURCESLICES);
    const claimChanged = (claim: ResourceClaim) => {
      this.count(keyOf(claim));
      this.changed();
    };
    const sliceChanged = () => {
      this.known = undefined;
      this.changed();
    };
    this.claims.addHandler({ onUpsert: claimChanged, onDelete: claimChanged });
    this.slices.addHandler({ onUpsert: sliceChanged, onDelete: sliceChanged });
    this.classes.addHandler({ onUpsert: () => this.changed(), onDelete: () => this.changed() });
  }

  get informers() {
    return [this.claims, this.classes, this.slices];
  }

  get pools(): Pools {
    return (this.known ??= new Pools(this.slices.list()));
  }

  readonly classOf = (name: string): DeviceClass | undefined => this.classes.get('', name);

  /** The class that provides an extended resource; of several, the newest. */
  classFor(resource: string): DeviceClass | undefined {
    if (resource.startsWith(CLASS_RESOURCE_PREFIX)) return this.classOf(resource.slice(CLASS_RESOURCE_PREFIX.length));
    return this.classes
      .byIndex('resource', resource)
      .sort(
        ({ metadata: a }, { metadata: b }) =>
          compareText(b.creationTimestamp, a.creationTimestamp) || compareText(a.name, b.name),
      )[0];
  }

  /** What earlier attempts made for the pod's extended resources. */
  extendedClaimsOf({ metadata }: Stored<Pod>): Stored<ResourceClaim>[] {
    return this.claims
      .byIndex('extendedOf', metadata.uid)
      .filter((one) => one.metadata.namespace === metadata.namespace);
  }

  allocationOf(claim: ResourceClaim): AllocationResult | undefined {
    return claim.status?.allocation ?? this.assumed.get(keyOf(claim))?.allocation;
  }

  isAssumed(claim: ResourceClaim): boolean {
    return this.assumed.has(keyOf(claim));
  }

  /** The devices count as allocated until the returned function is called. */
  assume(key: string, allocation: AllocationResult): () => void {
    const entry = this.assumed.get(key) ?? { allocation, holders: 0 };
    entry.holders++;
    this.assumed.set(key, entry);
    this.count(key);
    return () => {
      if (--entry.holders > 0) return;
      this.assumed.delete(key);
      this.count(key);
      this.changed();
    };
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  private count(key: string): void {
    const [namespace = '', name = ''] = key.split('/');
    const allocation = this.claims.get(namespace, name)?.status?.allocation ?? this.assumed.get(key)?.allocation;
    this.usage.set(key, allocation?.devices?.results ?? []);
  }

  private changed(): void {
    for (const listener of this.listeners) listener();
  }
}
