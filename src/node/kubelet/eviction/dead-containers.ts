/** Chooses the exited containers that a node can remove when its disk is short. Only their files and logs are lost. */
import type { Container } from '../../runtime/runtime.js';
import { keepsData } from '../leaving-data.js';
import { isTerminalPhase } from '../pod-model.js';
import type { PodState } from '../pod-state.js';

export function deadContainers({ pod, known, verdict, freed, removed, observed }: PodState): Container[] {
  if (removed) return [];
  const exited = observed.containers.filter(({ state }) => state === 'exited');
  // Until the API knows that a pod has ended, only its containers keep it from running again. An evicted pod does not
  // wait for that, because a full disk may be what keeps the status from being written.
  if (freed && (verdict !== undefined || isTerminalPhase(known.status?.phase))) return exited;
  // Its worker moves the data of such a container to the trash first.
  if (keepsData(pod)) return [];
  return exited.filter(({ name, attempt }) =>
    observed.containers.some((other) => other.name === name && other.attempt > attempt && other.startedAtMs > 0),
  );
}
