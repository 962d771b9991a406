/**
 * In which order the containers of a pod end: all at once, but sidecars after everything that may still need them, the
 * last one first (KEP-753).
 */
import type { Pod } from '../../api/types/core-v1.js';
import type { Container } from '../runtime/runtime.js';
import { podContainers } from './pod-model.js';

export interface Ending {
  readonly container: Container;
  /** Ids of those whose end it waits for before it is asked to stop, as long as there is grace left. */
  readonly after: readonly string[];
}

/** Those that wait come after those they wait for. Pure. */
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
