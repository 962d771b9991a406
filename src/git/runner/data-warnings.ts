/** Recognises a warning about data from one commit to the next. Pure. */
import { shortHash } from '../../api/skein/compose-names.js';
import { printable } from '../../base/printable.js';
import type { DataWarning } from '../../compose/warnings.js';
import type { Mask } from './log.js';

/** Line numbers and positions in lists change with unrelated edits. */
const withoutPositions = (text: string) => text.replace(/:\d{1,9}(?=: |$)/, '').replaceAll(/\[\d{1,9}\]/g, '');

/**
 * Returns the text of each warning by its hash. Every further place of a warning counts as another. Accepted hashes are
 * stored, so what goes into them must stay as it is.
 */
export function dataWarnings(namespace: string, warnings: readonly DataWarning[], mask: Mask): Map<string, string> {
  const found = new Map<string, string>();
  for (const { text, furtherPlaces } of warnings) {
    for (const place of ['', ...furtherPlaces.map((one) => `    also ${one}`)]) {
      const [shown = '', at = ''] = [text, place].map((one) => mask(printable(one)));
      found.set(shortHash([namespace, shown, at].map(withoutPositions)), shown);
    }
  }
  return found;
}
