/** The machines that a pod's placement names. Pure. */
import type { PodSpec } from '../types/core-v1.js';

export const HOSTNAME_LABEL = 'kubernetes.io/hostname';

const requirementsOf = (spec: PodSpec | undefined) =>
  (spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [])
    .flatMap(({ matchExpressions = [], matchFields = [] }) => [...matchExpressions, ...matchFields])
    .filter(({ key }) => key === HOSTNAME_LABEL || key === 'metadata.name');

/** Empty if the pod is not tied to a machine by its name. */
export function namedMachines(spec: PodSpec | undefined): string[] {
  const only = spec?.nodeName || spec?.nodeSelector?.[HOSTNAME_LABEL];
  return only ? [only] : requirementsOf(spec).flatMap(({ operator, values = [] }) => (operator === 'In' ? values : []));
}

/** Changes `spec` in place. */
export function renameMachines(spec: PodSpec, renamed: (name: string) => string): void {
  if (spec.nodeName) spec.nodeName = renamed(spec.nodeName);
  if (spec.nodeSelector?.[HOSTNAME_LABEL])
    spec.nodeSelector[HOSTNAME_LABEL] = renamed(spec.nodeSelector[HOSTNAME_LABEL]);
  for (const one of requirementsOf(spec)) if (one.values) one.values = one.values.map(renamed);
}
