/** The dotenv and INI formats, as SOPS writes them. Pure. */
import { Leaf, tampered, textOf, type Branch, type Format } from './values.js';

const PREFIX = 'sops_';

export const dotenv: Format = {
  read(text) {
    // A name may occur twice, so each line is a document.
    const documents: Branch[] = [];
    const metadata = new Map<string, string>();
    for (const line of text.split('\n')) {
      if (line.trim() === '' || line.startsWith('#')) continue;
      const equals = line.indexOf('=');
      if (equals < 0) throw tampered();
      const name = line.slice(0, equals);
      const value = line.slice(equals + 1).replaceAll('\\n', '\n');
      if (name.startsWith(PREFIX)) metadata.set(name.slice(PREFIX.length), value);
      else documents.push(new Map([[name, Leaf.of(value)]]));
    }
    return { documents, metadata };
  },
  write: (documents) =>
    documents
      .flatMap((one) => [...one])
      .map(([name, value]) => `${name}=${textOf(value).replaceAll('\n', '\\n')}\n`)
      .join(''),
};

/** The section of the keys that come before any heading. */
const DEFAULT = 'DEFAULT';

/** Returns the text between the quotes at `start` and the offset after them; undefined if none begin there. */
function quotedAt(text: string, start: number, marks: readonly string[]): [string, number] | undefined {
  const mark = marks.find((one) => text.startsWith(one, start));
  if (!mark) return undefined;
  const end = text.indexOf(mark, start + mark.length);
  if (end < 0) throw tampered();
  return [text.slice(start + mark.length, end), end + mark.length];
}

function lineEnd(text: string, start: number): number {
  const end = text.indexOf('\n', start);
  return end < 0 ? text.length : end;
}

function pairAt(text: string, start: number): { key: string; value: string; end: number } {
  const quotedKey = quotedAt(text, start, ['"""', '`']);
  const equals = text.indexOf('=', quotedKey?.[1] ?? start);
  if (equals < 0) throw tampered();
  const key = quotedKey?.[0] ?? text.slice(start, equals).trim();
  const quoted = quotedAt(text, equals + 2, ['"""', '`']);
  const end = lineEnd(text, quoted?.[1] ?? equals);
  const plain = text.slice(equals + 1, end).trim();
  const inner = plain.slice(1, -1);
  const isPadded = plain === `"${inner}"` && inner !== inner.trim();
  return { key, value: quoted?.[0] ?? (isPadded ? inner : plain), end };
}

function iniKey(key: string): string {
  if (/["=:]/.test(key)) return `\`${key}\``;
  return key.includes('`') ? `"""${key}"""` : key;
}

function iniValue(value: string): string {
  if (/[\n`]/.test(value)) return `"""${value}"""`;
  if (/[#;]/.test(value)) return `\`${value}\``;
  return value.trim() === value ? value : `"${value}"`;
}

function iniSection(name: string, section: Branch): string {
  const width = [...section.keys()].reduce((most, key) => Math.max(most, Math.min(iniKey(key).length, 80)), 0);
  const lines = [...section].map(([key, value]) => `${iniKey(key).padEnd(width)} = ${iniValue(textOf(value))}\n`);
  return (name === DEFAULT ? '' : `[${name}]\n`) + lines.join('');
}

export const ini: Format = {
  read(text) {
    let section: Branch = new Map();
    const sections = new Map([[DEFAULT, section]]);
    for (let start = 0; start < text.length; start++) {
      const line = text.slice(start, lineEnd(text, start));
      if (line.startsWith('[')) sections.set(line.slice(1, line.lastIndexOf(']')), (section = new Map()));
      if (line.trim() === '' || /^[[;#]/.test(line)) start += line.length;
      else {
        const { key, value, end } = pairAt(text, start);
        section.set(key, Leaf.of(value));
        start = end;
      }
    }
    const own = [...(sections.get('sops') ?? [])];
    sections.delete('sops');
    const metadata = new Map(own.map(([key, value]) => [key, textOf(value).replaceAll('\\n', '\n')]));
    return { documents: [sections], metadata };
  },
  write: (documents) =>
    documents
      .flatMap((one) => [...one])
      .map(([name, section]) => (section instanceof Map ? iniSection(name, section) : ''))
      .filter((text) => text !== '')
      .join('\n'),
};
