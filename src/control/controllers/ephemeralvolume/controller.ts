/**
 * Creates the claims of generic ephemeral volumes: `<pod>-<volume>`, owned by the pod, so that both are deleted
 * together. A claim of that name that the pod does not own is left alone, and reported on the pod.
 */
import { errorText } from '../../../base/log.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { PERSISTENTVOLUMECLAIMS, PODS } from '../../../api/resource.js';
import { claimNameOf, foreignClaimText } from '../../../api/storage/claims.js';
import type { Pod, Volume } from '../../../api/types/core-v1.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';

const ephemeralOf = (pod: Pod): Volume[] => (pod.spec?.volumes ?? []).filter(({ ephemeral }) => ephemeral);

export function ephemeralVolumeController(deps: SharedDeps): Controller {
  const pods = deps.informers.of(PODS);
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const events = deps.events('ephemeral_volume');
  const controller = new Controller(deps, { name: 'ephemeral-volume', waitFor: [pods, claims], reconcile });
  pods.addHandler({
    onUpsert: (pod, previous) => {
      if (previous?.metadata.uid !== pod.metadata.uid && ephemeralOf(pod).length > 0) controller.queue.add(keyOf(pod));
    },
  });
  claims.addHandler({
    onDelete: ({ metadata }) => {
      const owner = metadata.ownerReferences?.find(({ kind }) => kind === 'Pod');
      if (owner) controller.queue.add(`${metadata.namespace}/${owner.name}`);
    },
  });

  async function reconcile(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const pod = pods.get(namespace, name);
    if (!pod || pod.metadata.deletionTimestamp) return;
    for (const volume of ephemeralOf(pod)) {
      try {
        await ensure(pod, volume);
      } catch (error) {
        const text = `ephemeral volume ${volume.name}: ${errorText(error)}`;
        events.event({ apiVersion: 'v1', kind: 'Pod', ...pod }, 'Warning', 'FailedBinding', text);
        throw error;
      }
    }
  }

  async function ensure(pod: Stored<Pod>, volume: Volume): Promise<void> {
    const { namespace, name: owner, uid } = pod.metadata;
    const name = claimNameOf(pod, volume) ?? '';
    const template = volume.ephemeral?.volumeClaimTemplate;
    const present = claims.get(namespace, name);
    const foreign = present && foreignClaimText(pod, volume, present);
    if (foreign) throw new Error(foreign);
    if (present || !template) return;
    const { annotations, labels } = template.metadata ?? {};
    const reference = { apiVersion: 'v1', kind: 'Pod', name: owner, uid, controller: true, blockOwnerDeletion: true };
    try {
      await deps.client.create(PERSISTENTVOLUMECLAIMS, {
        apiVersion: 'v1',
        kind: 'PersistentVolumeClaim',
        metadata: {
          namespace,
          name,
          ...(annotations ? { annotations } : {}),
          ...(labels ? { labels } : {}),
          ownerReferences: [reference],
        },
        spec: template.spec,
      });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
    }
  }
  return controller;
}
