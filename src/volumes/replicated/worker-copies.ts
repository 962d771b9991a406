/**
 * How large a copy that a worker sends may be: the size of its volume, which a worker cannot raise beyond its claim's.
 */
import { isNotFound } from '../../api/errors.js';
import { PERSISTENTVOLUMES } from '../../api/resource.js';
import { capacityOf } from '../../api/storage/claims.js';
import type { VolumeSnapshotContent } from '../../api/storage/snapshots.js';
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { Client } from '../../client/client.js';
import type { Lister } from '../../client/informer.js';
import { Refused } from './transfer.js';

export interface CopySizeDeps {
  readonly client: Pick<Client, 'get'>;
  readonly volumes: Pick<Lister<PersistentVolume>, 'get'>;
  readonly contents: Pick<Lister<VolumeSnapshotContent>, 'get'>;
}

/**
 * `name` is a volume's, or that of a snapshot that a user took. Throws {@link Refused} when the volume is not known.
 */
export async function sizeOfCopy({ client, volumes, contents }: CopySizeDeps, name: string): Promise<number> {
  const source = contents.get('', name)?.spec.source.volumeHandle ?? name;
  try {
    // A worker's feed has a volume only once the first copy has arrived.
    const volume = volumes.get('', source) ?? (await client.get(PERSISTENTVOLUMES, '', source));
    return capacityOf(volume).value;
  } catch (error) {
    throw isNotFound(error) ? new Refused(`this node takes no copies of ${source}`) : error;
  }
}
