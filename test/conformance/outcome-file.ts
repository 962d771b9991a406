/** Outcomes on disk, one a line: a run that was interrupted can go on where it was. They count for one commit and kind of cluster. */
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Outcome } from './run.js';

type Line =
  | { readonly id: string; readonly kind: 'passed'; readonly tookMs: number }
  | { readonly id: string; readonly kind: 'failed'; readonly tookMs: number; readonly message: string }
  | { readonly id: string; readonly kind: 'not run'; readonly why: string };

export class OutcomeFile {
  /** What an earlier run found, by row id. */
  readonly earlier = new Map<string, Outcome>();

  /** `of` says what was tried. Only when that is the same, and `goOn` is true, is anything kept. */
  constructor(
    private readonly path: string,
    of: string,
    goOn: boolean,
  ) {
    const [head, ...lines] = goOn && existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n') : [];
    if (head !== of) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, `${of}\n`);
      return;
    }
    for (const line of lines) {
      const { id, ...found } = JSON.parse(line) as Line;
      this.earlier.set(id, found.kind === 'failed' ? { ...found, error: new Error(found.message) } : found);
    }
  }

  add(id: string, outcome: Outcome): void {
    const { error, ...rest } = { error: undefined, ...outcome };
    appendFileSync(this.path, `${JSON.stringify({ id, ...rest, ...(error ? { message: error.message } : {}) })}\n`);
  }
}
