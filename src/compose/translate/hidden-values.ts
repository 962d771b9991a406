/**
 * Whoever may view a project reads its pods and workloads, but no Secrets. Commands and labels often hold passwords,
 * so they go into a Secret of the service, as its variables and files do.
 */
import { WORD_PREFIX, wordReference } from '../../api/skein/hidden-words.js';
import { compareText } from '../../base/text-order.js';
import type { Draft } from './draft.js';
import { shortHash } from './names.js';

export const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** The words as the pod has them. `escape` protects a word from the kubelet in manifests, which hide nothing. */
export function hidden(draft: Draft, purpose: string, words: readonly string[], escape = (word: string) => word) {
  if (draft.context.options.isExported) return words.map(escape);
  return words.map((word, index) => {
    draft.words.set(`${purpose}.${index}`, word);
    return wordReference(`${purpose}.${index}`);
  });
}

/** A key with a prefix, such as `prometheus.io/scrape`, is meant for a program that reads it from the cluster. */
export const isShownLabel = ({ context }: Draft, key: string): boolean =>
  key.includes('/') || context.options.isExported === true;

/** Call this when the container has all its commands. */
export function addHiddenWords(draft: Draft): void {
  const { service, container, words } = draft;
  const labels = ['labels', 'annotations']
    .flatMap((section) => service.get(section).entries())
    .filter(([key]) => !isShownLabel(draft, key))
    .map(([key, field]) => [key, field.text() ?? ''] as const)
    .toSorted(([a], [b]) => compareText(a, b));
  // As in Docker, another label makes another container.
  if (labels.length > 0) words.set('labels', shortHash(labels));
  if (words.size === 0) return;
  const data = Object.fromEntries(Array.from(words, ([key, word]) => [key, base64(word)]));
  const secretRef = { name: draft.addData('words', data) };
  container.envFrom = [...(container.envFrom ?? []), { prefix: WORD_PREFIX, secretRef }];
}
