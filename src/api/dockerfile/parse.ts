/**
 * Splits a Dockerfile into instructions, by the rules of the Dockerfile reference. It judges nothing: what is malformed
 * is left for the builder to report. Pure, and linear in the length of the text.
 */

export interface HereDocument {
  /** As written, such as `<<-"END"`. */
  readonly word: string;
  readonly lines: readonly string[];
}

export interface Instruction {
  /** In upper case. For `ONBUILD`, that of the instruction which it defers. */
  readonly keyword: string;
  readonly isDeferred: boolean;
  /** As written, such as `--chmod=755`. */
  readonly flags: readonly string[];
  /** What follows the flags, with continued lines joined. */
  readonly rest: string;
  readonly documents: readonly HereDocument[];
  /** The index of its first line. */
  readonly start: number;
}

export interface Dockerfile {
  readonly directives: ReadonlyMap<string, string>;
  readonly escape: string;
  readonly instructions: readonly Instruction[];
}

const DIRECTIVES = ['syntax', 'escape', 'check'];
const WITH_DOCUMENTS = ['RUN', 'COPY', 'ADD'];

function directivesIn(lines: readonly string[]): Map<string, string> {
  const directives = new Map<string, string>();
  for (const line of lines) {
    const at = line.indexOf('=');
    const name = line.slice(0, at).trim().slice(1).trim().toLowerCase();
    if (at < 0 || !line.trimStart().startsWith('#') || !DIRECTIVES.includes(name)) break;
    directives.set(name, line.slice(at + 1).trim());
  }
  return directives;
}

/** The words of a text with their quotes, each with the index at which it starts. */
export function wordsOf(text: string, escape: string): { readonly word: string; readonly at: number }[] {
  const words: { word: string; at: number }[] = [];
  let at = -1;
  let quote = '';
  for (let index = 0; index <= text.length; index++) {
    const character = text[index];
    if (character === undefined || (!quote && /\s/.test(character))) {
      if (at >= 0) words.push({ word: text.slice(at, index), at });
      at = -1;
      continue;
    }
    if (at < 0) at = index;
    if (character === escape && quote !== "'" && index + 1 < text.length) index++;
    else if (character === quote) quote = '';
    else if (!quote && (character === '"' || character === "'")) quote = character;
  }
  return words;
}

export const unquoted = (word: string): string => word.replaceAll(/["']/g, '');

/** The word that ends a here-document. */
export const delimiterOf = (word: string): string => unquoted(word.replace(/^\d*<<-?\s*/, '')).replaceAll('\\', '');

function openingsIn(rest: string): string[] {
  const words = wordsOf(rest, '\\').map(({ word }) => word);
  return words.flatMap((word, index) => {
    const whole = /^\d*<<-?$/.test(word) ? `${word} ${words[index + 1] ?? ''}` : word;
    return /^\d*<<[^<]+$/.test(whole) && delimiterOf(whole) !== '' ? whole : [];
  });
}

class Reader {
  private next = 0;
  /** The last line with each text, without leading tabs. */
  private readonly last = new Map<string, number>();

  constructor(
    private readonly lines: readonly string[],
    private readonly escape: string,
  ) {
    for (const [index, line] of lines.entries()) this.last.set(line, index).set(line.replace(/^\t+/, ''), index);
  }

  *instructions(): Generator<Instruction> {
    while (this.skipBlanks()) {
      const start = this.next;
      const text = this.joinedLines();
      const words = wordsOf(text, this.escape);
      const isDeferred = words[0]?.word.toUpperCase() === 'ONBUILD';
      const [first, ...others] = words.slice(Number(isDeferred));
      const keyword = first?.word.toUpperCase() ?? '';
      const operand = others.findIndex(({ word }) => !word.startsWith('--'));
      const flags = (operand < 0 ? others : others.slice(0, operand)).map(({ word }) => word);
      const rest = text.slice(others[operand]?.at ?? text.length);
      const openings = WITH_DOCUMENTS.includes(keyword) && !rest.startsWith('["') ? openingsIn(rest) : [];
      const documents = openings.flatMap((word) => this.document(word) ?? []);
      yield { keyword, isDeferred, flags, rest, documents, start };
    }
  }

  /** Returns whether a line is left. */
  private skipBlanks(): boolean {
    while (this.next < this.lines.length && /^(?:#|$)/.test(this.lines[this.next]?.trim() ?? '')) this.next++;
    return this.next < this.lines.length;
  }

  private joinedLines(): string {
    const parts: string[] = [];
    do {
      const line = (this.lines[this.next++] ?? '').trimEnd();
      if (!line.endsWith(this.escape) || line.endsWith(this.escape.repeat(2))) return [...parts, line].join('');
      parts.push(line.slice(0, -1));
    } while (this.skipBlanks());
    return parts.join('');
  }

  /** Without a line that ends it, `<<` is something else, such as a shift in the shell's arithmetic. */
  private document(word: string): HereDocument | undefined {
    const delimiter = delimiterOf(word);
    if ((this.last.get(delimiter) ?? -1) < this.next) return undefined;
    const stripsTabs = /^\d*<<-/.test(word);
    const lines: string[] = [];
    while (this.next < this.lines.length) {
      const written = this.lines[this.next++] ?? '';
      const line = stripsTabs ? written.replace(/^\t+/, '') : written;
      if (line === delimiter) break;
      lines.push(line);
    }
    return { word, lines };
  }
}

export function parseDockerfile(text: string): Dockerfile {
  const lines = text.replace(/^\uFEFF/, '').split(/\r?\n/);
  const directives = directivesIn(lines);
  const escape = directives.get('escape') === '`' ? '`' : '\\';
  return { directives, escape, instructions: [...new Reader(lines, escape).instructions()] };
}

export const nameOfFlag = (flag: string): string => flag.slice(2).split('=', 1)[0] ?? '';
export const valueOfFlag = (flag: string): string => (flag.includes('=') ? flag.slice(flag.indexOf('=') + 1) : '');

/** The line of an instruction, without its here-documents. */
const lineOf = ({ isDeferred, keyword, flags, rest }: Instruction): string =>
  [...(isDeferred ? ['ONBUILD'] : []), keyword, ...flags, rest].join(' ');

/** An instruction as it is written, with its here-documents. */
export const textOf = (one: Instruction): string =>
  [lineOf(one), ...one.documents.flatMap(({ word, lines }) => [...lines, delimiterOf(word)])].join('\n');
