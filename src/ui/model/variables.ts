/** The environment variables of a project's services. */
import { revealed, WORD_PREFIX, wordsSecretOf } from '../../api/skein/hidden-words.js';
import { templateOf, type WorkloadObject } from '../../api/summaries/workload-state.js';
import type { Secret } from '../../api/types/core-v1.js';

export interface Variable {
  readonly name: string;
  readonly value: string;
}

export const decoded = (base64: string): string =>
  new TextDecoder().decode(Uint8Array.from(atob(base64), (char) => char.charCodeAt(0)));

/** Returns the variables that `skein up` has set, by service. Those of the image are not known. */
export function variablesOf(workloads: readonly WorkloadObject[], secrets: readonly Secret[]): Map<string, Variable[]> {
  const dataOf = new Map(secrets.map(({ metadata, data }) => [metadata.name, data]));
  const services = new Map<string, Variable[]>();
  for (const workload of workloads) {
    const { initContainers = [], containers = [] } = templateOf(workload)?.spec ?? {};
    for (const { name: service, envFrom = [], env = [] } of [...initContainers, ...containers]) {
      const values = new Map<string, string>();
      const words = dataOf.get(wordsSecretOf({ envFrom }));
      const wordOf = (key: string) => words?.[key] && decoded(words[key]);
      for (const { secretRef, prefix = '' } of envFrom.filter((one) => one.prefix !== WORD_PREFIX))
        for (const [name, value] of Object.entries(dataOf.get(secretRef?.name) ?? {}))
          values.set(prefix + name, decoded(value));
      // A pod's own variables take precedence, and write a dollar sign as two.
      for (const { name, value = '', valueFrom } of env)
        if (!valueFrom) values.set(name, revealed([value.replaceAll('$$', '$')], wordOf).join());
      if (values.size > 0)
        services.set(
          service,
          Array.from(values, ([name, value]) => ({ name, value })),
        );
    }
  }
  return services;
}
