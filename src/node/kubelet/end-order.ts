/**
 * The order in which a pod's containers stop: all at once, but sidecars after everything that may still need them, in
 * reverse order (KEP-753).
 */
import type { Pod } from '../../api/types/core-v1.js';
import type { Container } from '../runtime/runtime.js';
import { podContainers } from './pod-model.js';

export interface Ending {
  readonly container: Container;
  /** The ids of the containers that must exit before this one is asked to stop, as long as the grace period lasts. */
  readonly after: readonly string[];
}

/** Each container is listed after those that it waits for. Pure. */
export function endOrder(pod: Pod, alive: readonly Container[]): Ending[] {
  const kinds = podContainers(pod);
  const named = (kind: 'app' | 'sidecar') => kinds.filter((one) => one.kind === kind).map(({ spec }) => spec.name);
  const sidecars = named('sidecar').toReversed();
  const before = alive.filter(({ name }) => named('app').includes(name)).map(({ id }) => id);
  const endings = alive
    .filter(({ name }) => !sidecars.includes(name))
    .map((container): Ending => ({ container, after: [] }));
  for (const name of sidecars) {
    for (const container of alive.filter((one) => one.name === name)) {
      endings.push({ container, after: [...before] });
      before.push(container.id);
    }
  }
  return endings;
}
