/**
 * What the scheduler knows of claims and volumes: the API's objects, and its own choices that these do not show yet. A
 * choice lives until its binding is over, one way or the other.
 */
import type { Service } from '../../../base/lifecycle.js';
import type { Stored } from '../../../api/object.js';
import {
  CSIDRIVERS,
  CSINODES,
  CSISTORAGECAPACITIES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  STORAGECLASSES,
} from '../../../api/resource.js';
import type { PersistentVolume, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import type { CSIDriver, CSINode, CSIStorageCapacity, StorageClass } from '../../../api/types/storage-v1.js';
import { Informer, type Lister } from '../../../client/informer.js';

export interface VolumeLister {
  readonly claims: Pick<Lister<Stored<PersistentVolumeClaim>>, 'get'>;
  readonly volumes: Pick<Lister<Stored<PersistentVolume>>, 'get' | 'list'>;
  readonly classes: Pick<Lister<StorageClass>, 'get'>;
  /** Absent where no drivers of others count. */
  readonly csiNodes?: Pick<Lister<CSINode>, 'get'>;
  readonly csiDrivers?: Pick<Lister<CSIDriver>, 'get'>;
  readonly capacities?: Pick<Lister<CSIStorageCapacity>, 'list'>;
  /** Volumes chosen for claims that do not show it yet. */
  readonly taken: ReadonlySet<string>;
}

export class VolumeView implements VolumeLister {
  readonly claims: Informer<PersistentVolumeClaim>;
  readonly volumes: Informer<PersistentVolume>;
  readonly classes: Informer<StorageClass>;
  readonly csiNodes: Informer<CSINode>;
  readonly csiDrivers: Informer<CSIDriver>;
  readonly capacities: Informer<CSIStorageCapacity>;
  readonly taken = new Set<string>();
  private readonly listeners = new Set<() => void>();

  constructor(deps: ConstructorParameters<typeof Informer>[0]) {
    this.claims = new Informer(deps, PERSISTENTVOLUMECLAIMS);
    this.volumes = new Informer(deps, PERSISTENTVOLUMES);
    this.classes = new Informer(deps, STORAGECLASSES);
    this.csiNodes = new Informer(deps, CSINODES);
    this.csiDrivers = new Informer(deps, CSIDRIVERS);
    this.capacities = new Informer(deps, CSISTORAGECAPACITIES);
    const tell = () => {
      for (const listener of this.listeners) listener();
    };
    for (const informer of [this.claims, this.volumes, this.classes, this.csiNodes, this.csiDrivers, this.capacities]) {
      informer.addHandler({ onUpsert: tell, onDelete: tell });
    }
  }

  get informers(): readonly (Service & { readonly synced: Promise<void> })[] {
    return [this.claims, this.volumes, this.classes, this.csiNodes, this.csiDrivers, this.capacities];
  }

  /** Calls back on every change; the result ends that. */
  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}
