/**
 * Words of a container's commands that are kept in a Secret, so that readers of its pod do not see them. The container
 * names that Secret in `envFrom` with {@link WORD_PREFIX}, and has references such as `$(skein.word.args.0)`. Every
 * kubelet expands those in commands and variables. skein's also replaces a whole word of a probe or a hook, and gives
 * the container none of these variables.
 */
import type { DeepReadonly } from '../object.js';
import type { Container } from '../types/core-v1.js';

export const WORD_PREFIX = 'skein.word.';

export const wordReference = (key: string): string => `$(${WORD_PREFIX}${key})`;

/** The name of the Secret. */
export const wordsSecretOf = ({ envFrom }: Pick<Container, 'envFrom'>): string | undefined =>
  envFrom?.find(({ prefix }) => prefix === WORD_PREFIX)?.secretRef?.name;

/** The name of the Secret with the variables that `skein up` gives the container. */
export const variablesSecretOf = ({ envFrom }: Pick<Container, 'envFrom'>): string | undefined =>
  envFrom?.find(({ prefix }) => prefix !== WORD_PREFIX)?.secretRef?.name;

/** Undefined for a word that is no reference. */
export const wordKeyOf = (word: string): string | undefined =>
  word.startsWith(`$(${WORD_PREFIX}`) && word.endsWith(')') ? word.slice(WORD_PREFIX.length + 2, -1) : undefined;

/** The keys of the words in probes and hooks, which only skein's kubelet replaces. */
export function handlerWordsOf(container: DeepReadonly<Container>): string[] {
  const { startupProbe, readinessProbe, livenessProbe, lifecycle } = container;
  const handlers = [startupProbe, readinessProbe, livenessProbe, lifecycle?.postStart, lifecycle?.preStop];
  return handlers.flatMap((one) => one?.exec?.command ?? []).flatMap((word) => wordKeyOf(word) ?? []);
}

export const revealed = (words: readonly string[], valueOf: (key: string) => string | undefined): string[] =>
  words.map((word) => {
    const key = wordKeyOf(word);
    return (key === undefined ? undefined : valueOf(key)) ?? word;
  });
