/**
 * The requests that skein is known to answer differently from kube-apiserver without meaning to. The list can only shrink: a
 * disagreement that it lacks fails a replay, and so does an entry that agrees now. No command adds to it.
 */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Disagreement } from './replay.js';

export const KNOWN_FILE = fileURLToPath(new URL('known-disagreements.txt', import.meta.url));

/** Both servers must accept the same requests and return the same objects, so the ranks e, a, b and c cannot be listed. */
const ENTRY = /^[wsfmzd] /;
const MAX_LABEL = 80;

const isComment = (line: string) => line === '' || line.startsWith('#');

/** Names a request in one line of printable text. A label that had to be changed for that ends in its hash. */
export function requestName(group: string, label: string): string {
  const shown = label
    .slice(0, MAX_LABEL)
    .replace(/[^ -~]/g, '?')
    .trimEnd();
  const hash = shown === label ? '' : ` #${createHash('sha256').update(label).digest('hex').slice(0, 8)}`;
  return `${group}: ${shown}${hash}`;
}

export const entryOf = ({ rank, group, label }: Pick<Disagreement, 'rank' | 'group' | 'label'>): string =>
  `${rank} ${requestName(group, label)}`;

export function readKnown(file = KNOWN_FILE): ReadonlySet<string> {
  const entries = readFileSync(file, 'utf8')
    .split('\n')
    .filter((line) => !isComment(line));
  const invalid = entries.find((entry) => !ENTRY.test(entry));
  if (invalid !== undefined) throw new Error(`${file} may list only the ranks w, s, f, m, z and d: ${invalid}`);
  return new Set(entries);
}

export interface Changes {
  /** Disagreements that are not listed, or are listed with another rank. */
  readonly unlisted: readonly Disagreement[];
  /** Entries that no longer describe a disagreement. */
  readonly outdated: readonly string[];
}

/** `wasReplayed` takes a {@link requestName}. Entries of other requests are not judged. */
export function compareWithKnown(
  known: ReadonlySet<string>,
  disagreements: readonly Disagreement[],
  wasReplayed: (request: string) => boolean,
): Changes {
  const found = new Set(disagreements.map(entryOf));
  return {
    unlisted: disagreements.filter((one) => !known.has(entryOf(one))),
    outdated: [...known].filter((entry) => !found.has(entry) && wasReplayed(entry.replace(ENTRY, ''))),
  };
}

export function removeKnown(entries: readonly string[], file = KNOWN_FILE): void {
  const lines = readFileSync(file, 'utf8').split('\n');
  writeFileSync(file, lines.filter((line) => !entries.includes(line)).join('\n'));
}
