/**
 * Chooses which run of a container `kubectl logs` shows, from the pod's status; where there is none, the message is the
 * kubelet's.
 */
import type { Pod } from '../../api/types/core-v1.js';
import { statusOf } from './pod-model.js';

export type LogChoice =
  { readonly ok: true; /** The runtime's id. */ readonly id: string } | { readonly ok: false; readonly reason: string };

/** Why a container has never run, as reported to a client that requests its log. */
const WAITING: Readonly<Record<string, string>> = {
  ErrImagePull: "image can't be pulled",
  ImagePullBackOff: 'trying and failing to pull image',
};

/** `previous` is the run before the one that runs, or the last one while the container waits for its restart. */
export function chooseLog(pod: Pod, name: string, previous: boolean): LogChoice {
  const status = statusOf(pod, name);
  const where = `container "${name}" in pod "${pod.metadata.name}"`;
  const refuse = (reason: string): LogChoice => ({ ok: false, reason });
  const found = (id: string | undefined, otherwise: string): LogChoice =>
    id ? { ok: true, id: id.replace(/^.*:\/\//, '') } : refuse(otherwise);
  if (!status) return refuse(`${where} is not available`);
  const last = status.lastState?.terminated?.containerID;
  if (previous) return found(last, `previous terminated ${where} not found`);
  const { running, terminated, waiting } = status.state ?? {};
  if (running) return found(status.containerID, `${where} is not available`);
  if (terminated) return found(terminated.containerID || last, `${where} is terminated`);
  if (status.lastState?.terminated) return found(last, `${where} is terminated`);
  const why = waiting?.reason;
  return refuse(`${where} is waiting to start${why ? `: ${WAITING[why] ?? why}` : ' - no logs yet'}`);
}
