/** Recognises the warnings about data in the output of `up` from one commit to the next. Pure. */
import { shortHash } from '../../api/skein/compose-names.js';

const [PREFIX, FURTHER_PLACE] = ['Warning about data: ', '    also '];

/** Line numbers and positions in lists change with unrelated edits. */
const withoutPositions = (text: string) => text.replace(/:\d{1,9}(?=: |$)/, '').replaceAll(/\[\d{1,9}\]/g, '');

/** Returns the text of each warning by its hash. Every further place of a warning counts as another. */
export function dataWarnings(namespace: string, lines: readonly string[]): Map<string, string> {
  const found = new Map<string, string>();
  let current: string | undefined;
  for (const line of lines) {
    const place = line.startsWith(FURTHER_PLACE) ? line : '';
    if (!place) current = line.startsWith(PREFIX) ? line.slice(PREFIX.length) : undefined;
    if (current) found.set(shortHash([namespace, current, place].map(withoutPositions)), current);
  }
  return found;
}
