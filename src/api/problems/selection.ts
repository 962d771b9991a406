/** Answers whether any pod matches a Service's selector, without comparing every Service with every pod. Pure. */
import type { KubeObject } from '../object.js';

type Selector = readonly (readonly [key: string, value: string])[];

/** With more candidates than this for each of its labels, a selector is assumed to match. */
const MAX_COMPARED = 200;

export function podSelection(pods: readonly KubeObject[]): (namespace: string, selector: Selector) => boolean {
  const byNamespace = Map.groupBy(pods, ({ metadata }) => metadata.namespace);
  const indexes = new Map<string, Index>();
  return (namespace, selector) => {
    const index = indexes.get(namespace) ?? indexOf(byNamespace.get(namespace) ?? []);
    indexes.set(namespace, index);
    const fewest = selector
      .map(([key, value]) => index.get(key)?.get(value) ?? [])
      .reduce((a, b) => (b.length < a.length ? b : a));
    return (
      fewest.length > MAX_COMPARED ||
      fewest.some(({ metadata }) => selector.every(([key, value]) => metadata.labels?.[key] === value))
    );
  };
}

/** Pods by the key and the value of each label. */
type Index = Map<string, Map<string | undefined, KubeObject[]>>;

function indexOf(pods: readonly KubeObject[]): Index {
  const index: Index = new Map();
  for (const pod of pods) {
    const { labels = {} } = pod.metadata;
    for (const key of Object.keys(labels)) {
      let values = index.get(key);
      if (!values) index.set(key, (values = new Map()));
      const known = values.get(labels[key]);
      if (known) known.push(pod);
      else values.set(labels[key], [pod]);
    }
  }
  return index;
}
