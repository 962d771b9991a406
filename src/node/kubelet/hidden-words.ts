/**
 * A container carries the hidden words of its probes and hooks, because it can outlive their Secret: an update deletes
 * that while the old pod stops.
 */
import { handlerWordsOf, revealed, WORD_PREFIX, wordsSecretOf } from '../../api/skein/hidden-words.js';
import type { Container } from '../../api/types/core-v1.js';
import { ownValue } from '../../base/own-value.js';
import { NOTE } from './container-notes.js';
import type { Environment } from './environment.js';

export type Notes = Readonly<Record<string, string>>;

/** The variables that the container gets, and the notes that it carries. */
export function withoutWords(spec: Container, all: Environment): { env: Environment; notes: Notes } {
  if (wordsSecretOf(spec) === undefined) return { env: all, notes: {} };
  const keys = handlerWordsOf(spec);
  const values = new Map(all);
  const words = Object.fromEntries(keys.map((key) => [key, values.get(WORD_PREFIX + key)]));
  return {
    env: all.filter(([name]) => !name.startsWith(WORD_PREFIX)),
    notes: keys.length > 0 ? { [NOTE.words]: JSON.stringify(words) } : {},
  };
}

/** The command of a probe or a hook as it is run. */
export function commandIn(notes: Notes | undefined, command: readonly string[]): readonly string[] {
  const text = notes?.[NOTE.words];
  if (text === undefined) return command;
  const words = JSON.parse(text) as Record<string, string>;
  return revealed(command, (key) => ownValue(words, key));
}
