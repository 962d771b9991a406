/** Stand-ins for pods of which only traces on this machine are known. They hold just enough to end the pod. */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { NOTE } from './container-notes.js';
import type { Observed } from './pod-model.js';

/** It has the uid of the pod that was stored, and an empty resourceVersion. */
export function orphan(
  uid: string,
  namespace: string,
  name: string,
  terminationGracePeriodSeconds: number,
): Stored<Pod> {
  return {
    metadata: { uid, namespace, name, resourceVersion: '' },
    spec: { containers: [], terminationGracePeriodSeconds },
  };
}

/** A stand-in, by uid, for each pod that the runtime lists or that holds volumes or devices. */
export function podsSeenIn({ sandboxes, containers }: Observed, holders: readonly string[]): Map<string, Stored<Pod>> {
  const known = new Map<string, Stored<Pod>>();
  for (const { uid, namespace, name } of sandboxes) known.set(uid, orphan(uid, namespace, name, 30));
  for (const { pod, annotations } of containers) {
    const grace = Number(annotations[NOTE.graceSeconds] ?? 30);
    known.set(pod.uid, orphan(pod.uid, pod.namespace, pod.name, Number.isFinite(grace) ? grace : 30));
  }
  for (const uid of holders) if (!known.has(uid)) known.set(uid, orphan(uid, '', '', 0));
  return known;
}
