/** Hands over the data of a Compose service's containers before the kubelet removes it. */
import type { Stored } from '../../api/object.js';
import { SERVICE_LABEL } from '../../api/skein/compose-labels.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Runtime } from '../runtime/runtime.js';
import type { LeavingContainer } from '../../volumes/trash/container-data.js';
import type { Action } from './plan.js';
import { instancesOf } from './pod-model.js';
import type { PodState } from './pod-state.js';

export type KeepData = (pod: Stored<Pod>, container: LeavingContainer) => Promise<void>;

/** The volumes of other pods' containers are scratch space, as in Kubernetes. */
export const keepsData = ({ metadata }: Pod): boolean => metadata.labels?.[SERVICE_LABEL] !== undefined;

export async function keepLeavingData(
  runtime: Runtime,
  keep: KeepData,
  state: PodState,
  action: Action,
): Promise<void> {
  const { pod, observed } = state;
  const endsPod =
    action.type === 'free' || action.type === 'clean' || (action.type === 'remove-container' && state.removed);
  const leaving = observed.containers.filter(
    ({ id }) => endsPod || (action.type === 'remove-container' && action.id === id),
  );
  for (const { id, name, attempt, state: condition } of leaving) {
    if (condition !== 'exited' || state.keptData?.has(id)) continue;
    const volumes = (await runtime.ownVolumes?.(id)) ?? [];
    const last = instancesOf(observed, name).find((one) => one.state === 'exited');
    await keep(pod, { name, attempt, volumes, isLast: endsPod && last?.id === id });
    if (endsPod) (state.keptData ??= new Set()).add(id);
  }
}
