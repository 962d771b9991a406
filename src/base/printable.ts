/** Escapes control characters as `\x1b`, because terminals interpret them and the printed text comes from objects. */
export const printable = (text: string): string =>
  text.replaceAll(/\p{Cc}/gu, (char) =>
    char === '\n' ? '\\n' : `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
