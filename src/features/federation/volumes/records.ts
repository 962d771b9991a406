/**
 * What a cluster remembers about a protected namespace's volumes: one ConfigMap in kube-system, which the namespace's
 * users cannot change.
 */
import { isDeepStrictEqual } from 'node:util';
import { isNotFound } from '../../../api/errors.js';
import { CONFIGMAPS } from '../../../api/resource.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import type { Client } from '../../../client/client.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';

const NAMESPACE = 'kube-system';
const KEY = 'volumes';

export interface Offer {
  /** The id of the standby. */
  readonly clusterId: string;
  readonly epoch: number;
  /** The id of each claim's last snapshot, during a planned move. */
  readonly final?: string;
  /** Names of PersistentVolumes, by claim. */
  readonly volumes: Readonly<Record<string, string>>;
}

/** Where a complete copy is. */
export interface Placement {
  readonly node: string;
  /** The epoch in which the copy was last received. */
  readonly epoch: number;
}

export interface VolumeRecord {
  /** Set while this cluster is the home. */
  readonly offer?: Offer;
  /** Placements by claim. Empty while this cluster is the home. */
  readonly copies?: Readonly<Record<string, Placement>>;
  /** PersistentVolumes that were last offered here: a newer copy may replace them. */
  readonly replaceable?: readonly string[];
}

const nameOf = (namespace: string) => `protected-volumes-${namespace}`;

export class VolumeRecords {
  private readonly turns = new KeyedMutex();

  constructor(private readonly client: Client) {}

  async read(namespace: string): Promise<VolumeRecord> {
    return recordIn(await this.stored(namespace));
  }

  /** Writes only what differs. Resolves with the new record. */
  change(namespace: string, edit: (record: VolumeRecord) => VolumeRecord): Promise<VolumeRecord> {
    return this.turns.take(namespace, async () => {
      const stored = await this.stored(namespace);
      const record = edit(recordIn(stored));
      if (isDeepStrictEqual(record, recordIn(stored))) return record;
      const data = { [KEY]: JSON.stringify(record) };
      const metadata = { namespace: NAMESPACE, name: nameOf(namespace) };
      if (stored) await this.client.update(CONFIGMAPS, { ...stored, data });
      else await this.client.create(CONFIGMAPS, { metadata, data });
      return record;
    });
  }

  remove(namespace: string): Promise<void> {
    return this.turns.take(namespace, () =>
      this.client.delete(CONFIGMAPS, NAMESPACE, nameOf(namespace)).catch(unlessAbsent),
    );
  }

  private stored(namespace: string): Promise<ConfigMap | undefined> {
    return this.client.get(CONFIGMAPS, NAMESPACE, nameOf(namespace)).catch(unlessAbsent);
  }
}

const recordIn = (stored: ConfigMap | undefined): VolumeRecord => ({
  ...(JSON.parse(stored?.data?.[KEY] ?? '{}') as VolumeRecord),
});

export function unlessAbsent(error: unknown): undefined {
  if (!isNotFound(error)) throw error;
  return undefined;
}
