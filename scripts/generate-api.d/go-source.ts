/** Reads the type declarations of a Go package. It understands gofmt's layout of API types, not the language. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The `+name=value` comments of a declaration. A marker without a value has the empty string. */
export type Markers = ReadonlyMap<string, readonly string[]>;

export interface GoField {
  readonly name: string;
  /** As written: `*metav1.Time`, `[]string`, `map[string]Quantity`. */
  readonly type: string;
  /** Empty for an embedded struct whose fields belong to the parent. */
  readonly json: string;
  readonly options: readonly string[];
  readonly tags: ReadonlyMap<string, string>;
  readonly markers: Markers;
}

export interface GoType {
  readonly name: string;
  readonly markers: Markers;
  /** Of a struct. */
  readonly fields?: readonly GoField[];
  /** Of any other type. */
  readonly underlying?: string;
  /** Import paths by the name that the type's file uses. */
  readonly imports: ReadonlyMap<string, string>;
}

export interface GoPackage {
  /** `k8s.io/api/core/v1` */
  readonly path: string;
  readonly types: ReadonlyMap<string, GoType>;
  /** String constants by name. */
  readonly constants: ReadonlyMap<string, { readonly type: string; readonly value: string }>;
}

function markersOf(comments: readonly string[]): Markers {
  const markers = new Map<string, string[]>();
  for (const comment of comments) {
    const [, name, value = ''] = /^\+([\w:-]+)(?:=(.*))?$/.exec(comment) ?? [];
    if (name !== undefined) markers.set(name, [...(markers.get(name) ?? []), value]);
  }
  return markers;
}

function fieldOf(line: string, comments: readonly string[]): GoField | undefined {
  const [declaration = '', tagText = ''] = line.split('`');
  const tags = new Map([...tagText.matchAll(/\b(\w+):"([^"]*)"/g)].map(([, key = '', value = '']) => [key, value]));
  const [json, ...options] = tags.get('json')?.split(',') ?? [];
  if (json === undefined || json === '-') return undefined;
  const [name = '', type = name] = declaration.trim().split(/\s+/);
  return { name, type, json, options, tags, markers: markersOf(comments) };
}

function importsOf(text: string): ReadonlyMap<string, string> {
  const found = text.matchAll(/^(?:import |\t)(?:(\w+) )?"([^"\n]+)"$/gm);
  return new Map([...found].map(([, alias, path = '']) => [alias ?? path.slice(path.lastIndexOf('/') + 1), path]));
}

function* typesOf(text: string): Generator<GoType> {
  const imports = importsOf(text);
  let comments: string[] = [];
  let fields: GoField[] | undefined;
  for (const line of text.split('\n')) {
    const trimmed = line.trim();
    if (trimmed.startsWith('//')) comments.push(trimmed.slice(2).trim());
    // The markers of a type may stand in a paragraph of their own; those of a field may not.
    if (trimmed.startsWith('//') || (trimmed === '' && fields === undefined)) continue;
    const [, name, rest = ''] = /^type (\w+) (?:= )?(.+)$/.exec(line) ?? [];
    if (name !== undefined) {
      const markers = markersOf(comments);
      if (rest.startsWith('struct')) {
        const own: GoField[] = [];
        fields = rest.endsWith('}') ? undefined : own;
        yield { name, markers, fields: own, imports };
      } else yield { name, markers, underlying: rest.split(' ')[0] ?? '', imports };
    } else if (line === '}') fields = undefined;
    else if (fields !== undefined) {
      const field = fieldOf(trimmed, comments);
      if (field) fields.push(field);
    }
    comments = [];
  }
}

/** The address types are the only values of an enumeration that are not literals. */
const CONSTANT = /^(?:const |\t)(\w+) +(?:(\w+) +)?= (?:(\w+)\()?(?:"([^"\n]*)"|\w+\.(IPv[46])Protocol)/gm;

export function readPackage(root: string, path: string): GoPackage {
  const types = new Map<string, GoType>();
  const constants = new Map<string, { type: string; value: string }>();
  for (const file of readdirSync(join(root, path)).toSorted()) {
    if (!file.endsWith('.go') || file.endsWith('_test.go') || file.includes('generated')) continue;
    const text = readFileSync(join(root, path, file), 'utf8');
    for (const type of typesOf(text)) types.set(type.name, type);
    for (const [, name = '', declared, converted, literal, family] of text.matchAll(CONSTANT)) {
      constants.set(name, { type: declared ?? converted ?? '', value: literal ?? family ?? '' });
    }
  }
  return { path, types, constants };
}

/** The OpenAPI name of a type: `io.k8s.api.core.v1.Pod`. */
export const schemaNameOf = (path: string, type: string): string =>
  `io.k8s.${path.slice('k8s.io/'.length).replaceAll('/', '.')}.${type}`;

/** The API group of a package of `k8s.io/api`. */
export const groupOf = ({ constants }: GoPackage): string => constants.get('GroupName')?.value ?? '';
export const versionOf = ({ path }: GoPackage): string => path.slice(path.lastIndexOf('/') + 1);
