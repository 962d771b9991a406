/** Answers whether any pod matches a Service's selector, without comparing every Service with every pod. Pure. */
import type { Pod } from '../types/core-v1.js';

type Selector = readonly (readonly [key: string, value: string])[];

/** With more candidates than this for each of its labels, a selector is assumed to match. */
const MAX_COMPARED = 200;

export function podSelection(pods: readonly Pod[]): (namespace: string, selector: Selector) => boolean {
  let index: Map<string, Pod[]> | undefined;
  return (namespace, selector) => {
    const byLabel = (index ??= indexOf(pods));
    const fewest = selector
      .map(([key, value]) => byLabel.get(`${namespace} ${key}=${value}`) ?? [])
      .reduce((a, b) => (b.length < a.length ? b : a));
    return (
      fewest.length > MAX_COMPARED ||
      fewest.some(({ metadata }) => selector.every(([key, value]) => metadata.labels?.[key] === value))
    );
  };
}

function indexOf(pods: readonly Pod[]): Map<string, Pod[]> {
  const index = new Map<string, Pod[]>();
  for (const pod of pods) {
    const { namespace = '', labels = {} } = pod.metadata;
    for (const [key, value] of Object.entries(labels)) {
      const label = `${namespace} ${key}=${value}`;
      const known = index.get(label);
      if (known) known.push(pod);
      else index.set(label, [pod]);
    }
  }
  return index;
}
