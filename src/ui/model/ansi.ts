/** Colours that programs write into their logs (ECMA-48, SGR); everything else that is for terminals is left out. */

export interface Span {
  readonly text: string;
  /** A colour from 0 to 7, as terminals number them. */
  readonly colour?: number | undefined;
  readonly bold?: boolean | undefined;
}

const SEQUENCE =
  // eslint-disable-next-line no-control-regex
  /\u001b(?:\[([\d;?]*)([@-~])|\][^\u0007\u001b]*(?:\u0007|\u001b\\)?|[@-Z\\^_])|[\u0000-\u0008\u000b-\u001f\u007f]/g;

export function spansOf(line: string): readonly Span[] {
  const spans: Span[] = [];
  let colour: number | undefined;
  let bold = false;
  let from = 0;
  const add = (text: string) => {
    if (text !== '') spans.push({ text, ...(colour === undefined ? {} : { colour }), ...(bold ? { bold } : {}) });
  };
  for (const match of line.matchAll(SEQUENCE)) {
    add(line.slice(from, match.index));
    from = match.index + match[0].length;
    if (match[2] !== 'm') continue;
    for (const code of (match[1] === '' ? '0' : (match[1] ?? '0')).split(';').map(Number)) {
      if (code === 0) [colour, bold] = [undefined, false];
      else if (code === 1) bold = true;
      else if (code === 22) bold = false;
      else if (code === 39) colour = undefined;
      else if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) colour = code % 10;
    }
  }
  add(line.slice(from));
  return spans;
}
