/** Events about a volume are recorded on its claim, where its users look for them. */
import type { PersistentVolume } from '../../api/types/core-v1.js';
import type { EventRecorder } from '../../client/event-recorder.js';

export function warnClaim(
  events: EventRecorder,
  volume: PersistentVolume | undefined,
  reason: string,
  text: string,
): void {
  if (!volume?.spec?.claimRef) return;
  const { namespace = '', name = '', uid } = volume.spec.claimRef;
  const claim = {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { namespace, name, ...(uid ? { uid } : {}) },
  };
  events.event(claim, 'Warning', reason, text);
}
