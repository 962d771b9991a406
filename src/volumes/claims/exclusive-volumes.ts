/**
 * Enforces ReadWriteOncePod on the node, for pods that bypass the scheduler with `nodeName`. A volume's user is
 * recorded in a file in the pod's directory, so the record outlives the agent and is removed with the pod's volumes.
 */
import { KeyedMutex } from '../../base/keyed-mutex.js';
import { VolumeBusyError } from '../mounts/payloads.js';
import { recordUse, volumeUsers } from '../replicated/volume-users.js';

const FILE = 'exclusive';

export class ExclusiveVolumes {
  private readonly turns = new KeyedMutex();

  constructor(private readonly dataDir: string) {}

  /**
   * Idempotent. Throws {@link VolumeBusyError} while another pod has the volume.
   * @param directory of the pod's volume.
   */
  take(volume: string, podUid: string, directory: string): Promise<void> {
    return this.turns.take(volume, async () => {
      const users = (await volumeUsers(this.dataDir, FILE)).get(volume) ?? [];
      if (users.includes(podUid)) return;
      if (users.length > 0) {
        throw new VolumeBusyError('volume uses the ReadWriteOncePod access mode and is already in use by another pod');
      }
      await recordUse(directory, volume, FILE);
    });
  }
}
