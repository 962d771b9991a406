/** A seed is an object whose fields are changed one at a time: the smallest of its kind, or that with more in it. */
import { merge, textAt, type Doc } from '../documents.js';

export interface SeedOptions {
  /** Tells apart kinds that have the same name. */
  readonly name?: string;
  /** Further values to try, by path; `~` stands for a dot in a key. */
  readonly also?: Readonly<Record<string, readonly unknown[]>>;
  /** Sent to the status subresource. */
  readonly status?: Doc;
  /** Paths that are not changed. */
  readonly skip?: RegExp;
  /** Paths of the answers that are not compared. */
  readonly ignore?: RegExp;
  /** False if only creation is tried. */
  readonly update?: boolean;
  /** The object's name follows from its spec. */
  readonly fixedName?: boolean;
}

export interface Seed extends SeedOptions {
  readonly id: string;
  readonly object: Doc;
  readonly base?: Doc;
}

const TRIED_ELSEWHERE =
  /^metadata\.(?!name)|emplate\.(spec\.containers\.0\.(?!name|image$)|metadata\.(?!labels|annot))/;

export function seedList() {
  const seeds: Seed[] = [];
  let base: Doc = {};
  return {
    seeds,
    kind: (apiVersion: string, kind: string, body: Doc, options: SeedOptions = {}): void => {
      base = { apiVersion, kind, metadata: { name: 'x' }, ...body };
      seeds.push({ id: `${kind}/${options.name ?? 'minimal'}`, object: base, skip: TRIED_ELSEWHERE, ...options });
    },
    /** Adds to the last kind's smallest object. */
    more: (name: string, body: Doc, options: SeedOptions = {}): void => {
      seeds.push({ id: `${textAt(base, 'kind')}/${name}`, object: merge(base, body), base, ...options });
    },
    /** Replaces fields of the object that `more` adds to. */
    rebase: (fields: Doc): void => {
      base = { ...base, ...fields };
    },
  };
}
