/**
 * Names what copying from a web page or a chat leaves in YAML. The parser's own message points elsewhere, and the
 * characters are invisible. Both are valid inside a string, so this only explains a failure and never causes one.
 */

/** Looks like a space, or like nothing, but is an ordinary character to YAML. */
const ODD_SPACE = /[\u00a0\u2000-\u200b\u202f\u205f\u3000]/;

/** The indentation with its dashes, and the character after the key's colon. */
const separatorsOf = (line: string): string =>
  (/^[\s\u200b-]*/.exec(line)?.[0] ?? '') + (/^[^:#]*:(.)/.exec(line)?.[1] ?? '');

export function pasteMistakeIn(text: string): string | undefined {
  for (const [i, line] of text.split('\n').entries()) {
    if (/^(```|~~~)/.test(line)) return `line ${i + 1} is a Markdown code fence: keep only the text between the fences`;
    const code = ODD_SPACE.exec(separatorsOf(line))?.[0].charCodeAt(0);
    if (code === undefined) continue;
    const name = `${code === 0xa0 ? 'no-break' : 'Unicode'} space (U+${code.toString(16).toUpperCase().padStart(4, '0')})`;
    return `line ${i + 1} has a ${name}: replace each with a plain space`;
  }
  return undefined;
}

/** The first line of the message about a text that could not be read, after the likely cause if there is one. */
export function yamlFailure(text: string, message: string): string {
  const [first = ''] = message.split('\n');
  const mistake = pasteMistakeIn(text);
  return mistake === undefined ? first : `${mistake} (${first.replace(/:$/, '')})`;
}

/** Whether a key begins with what was meant as indentation. Such a text parses, but not as it looks. */
export const isMisindented = (key: string): boolean => ODD_SPACE.test(key.charAt(0));
