/** A project's text files, read within the limits and named in messages relative to where the user is. */
import { posix } from 'node:path';
import { decodeText, TextEncodingError } from '../../base/text.js';
import type { Files } from '../files.js';
import { errorAt, type Place, type Warn } from '../problems.js';
import { Budget, MAX_FILE_BYTES } from './budget.js';
import { readEnvFile, readRawEnvFile } from './env-file.js';
import type { Lookup, Scope } from './interpolation.js';
import { ciphertextWarning, sopsFormatOf } from './sops-format.js';
import type { Tree } from './tree.js';
import { readYaml } from './yaml-tree.js';

export class Sources {
  readonly budget = new Budget();

  constructor(
    private readonly files: Files,
    private readonly cwd: string,
    readonly warn: Warn,
  ) {}

  shown(path: string): string {
    const relative = posix.relative(this.cwd, path);
    return relative.startsWith('../../') ? path : relative || '.';
  }

  isFile(path: string): boolean {
    return this.files.stat(path)?.kind === 'file';
  }

  scope(lookup: Lookup): Scope {
    return { lookup, warn: this.warn, budget: this.budget };
  }

  /** `from` is the line that names the file. */
  yaml(path: string, from?: Place): Tree[] {
    return readYaml(this.text(path, from), this.shown(path), this.budget);
  }

  /** Later files override earlier ones, and may use their variables. */
  variables(
    files: readonly { path: string; from?: Place | undefined; isRaw?: boolean }[],
    lookup: Lookup,
  ): Map<string, string> {
    const found = new Map<string, string>();
    const scope = this.scope((name) => lookup(name) ?? found.get(name));
    for (const { path, from, isRaw } of files) {
      const text = this.text(path, from);
      const shown = this.shown(path);
      const own = { ...scope, isSecret: this.files.isSecret?.(path) === true };
      if (sopsFormatOf(Buffer.from(text))) this.warn(from ?? { file: shown, line: 0 }, ciphertextWarning(shown));
      const read = isRaw ? readRawEnvFile(text, own) : readEnvFile(text, shown, own);
      this.budget.spend('values', read.size, { file: shown, line: 0 });
      for (const [name, value] of read) found.set(name, value);
    }
    return found;
  }

  private text(path: string, from: Place | undefined): string {
    const at = { file: this.shown(path), line: 0 };
    const kind = this.files.stat(path)?.kind;
    if (kind === undefined || kind === 'directory') {
      const why = kind ? 'is a directory' : 'does not exist';
      throw from ? errorAt(from, `${at.file} ${why}`) : errorAt(at, `it ${why}`);
    }
    const bytes = this.files.read(path, MAX_FILE_BYTES + 1);
    if (bytes.length > MAX_FILE_BYTES) throw errorAt(at, 'it is larger than 1 MiB');
    this.budget.spend('files', 1, from ?? at);
    this.budget.spend('characters', bytes.length, from ?? at);
    try {
      const text = decodeText(bytes);
      if (text.includes('\0')) throw errorAt(at, 'it is not a text file');
      return text;
    } catch (error) {
      throw error instanceof TextEncodingError ? errorAt(at, error.message) : error;
    }
  }
}
