/** Reads the kernel's counters in `/proc` and `/sys`. What cannot be read is empty, or NaN. */
import { readFileSync } from 'node:fs';

/** The read is synchronous, because the thread pool may be waiting for the very disk that is overloaded. */
export function kernelText(path: string): string {
  try {
    // For any other encoding, Node.js allocates buffers at each read, which nearly doubles its CPU time.
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** The number with which the file begins. */
export const kernelNumber = (path: string): number => Number.parseInt(kernelText(path), 10);

export const rowsOf = (text: string): string[][] =>
  text.split('\n').flatMap((line) => (line === '' ? [] : [line.trim().split(/[ \t]+/)]));

/** The value in the line `name value`. */
export function fieldOf(text: string, name: string): number {
  const at = `\n${text}`.indexOf(`\n${name} `);
  return at < 0 ? NaN : Number.parseInt(text.slice(at + name.length, at + name.length + 40), 10);
}

export interface KernelMount {
  /** `MAJOR:MINOR` */
  readonly device: string;
  /** The directory of the file system that is mounted. */
  readonly root: string;
  readonly point: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}

const unescaped = (path: string) =>
  path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));

/** Parses a `mountinfo` file of proc(5). */
export const mountsIn = (path: string): KernelMount[] =>
  rowsOf(kernelText(path)).map((row) => {
    const [, , device = '', root = '', point = ''] = row;
    const [type = '', source = '', options = ''] = row.slice(row.indexOf('-') + 1);
    return { device, root: unescaped(root), point: unescaped(point), type, source, options: options.split(',') };
  });

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + (value || 0), 0);
