/** Objects as YAML, and what differs between two texts. Loaded when first needed. */
import { diffLines } from 'diff';
import { parseAllDocuments, stringify } from 'yaml';
import type { KubeObject } from '../api/object.js';
import { yamlFailure } from '../base/pasted-yaml.js';
import { LAST_APPLIED } from './model/annotations.js';

export interface DiffLine {
  readonly sign: ' ' | '+' | '-';
  readonly text: string;
}

/** The object as YAML, without the fields that change on every write or are meant for programs. */
export function yamlOf({ apiVersion, kind, metadata, ...rest }: KubeObject): string {
  const { managedFields: _, resourceVersion: __, generation: ___, annotations, ...shown } = metadata;
  const { [LAST_APPLIED]: ____, ...notes } = annotations ?? {};
  const metadataShown = Object.keys(notes).length > 0 ? { ...shown, annotations: notes } : shown;
  return yamlText({ apiVersion, kind, metadata: metadataShown, ...rest });
}

/** The object as users write it, without the status that its controllers report. */
export const draftOf = (object: KubeObject): string => yamlOf({ ...object, status: undefined } as KubeObject);

export const yamlText = (value: unknown): string => stringify(value, { lineWidth: 0, version: '1.1' });

export function differences(before: string, after: string): DiffLine[] {
  return diffLines(before, after).flatMap(({ value, added, removed }) =>
    value
      .replace(/\n$/, '')
      .split('\n')
      .map((text): DiffLine => ({ sign: added ? '+' : removed ? '-' : ' ', text })),
  );
}

/** Keeps `around` unchanged lines around each change; `undefined` marks omitted lines. */
export function shortened(lines: readonly DiffLine[], around = 3): (DiffLine | undefined)[] {
  const near = lines.map(() => false);
  for (const [i, { sign }] of lines.entries()) {
    if (sign === ' ') continue;
    for (let at = Math.max(0, i - around); at <= Math.min(lines.length - 1, i + around); at++) near[at] = true;
  }
  return lines.flatMap((line, i) => {
    if (near[i]) return [line];
    return i === 0 || near[i - 1] ? [undefined] : [];
  });
}

/** The objects of a text of several documents. Throws with the line of what is no YAML. */
export function objectsOf(text: string): KubeObject[] {
  return parseAllDocuments(text, { version: '1.1', uniqueKeys: true }).flatMap((document) => {
    const [error] = document.errors;
    if (error) throw new Error(yamlFailure(text, error.message));
    const value = document.toJS() as unknown;
    if (value === null || value === undefined) return [];
    const { apiVersion, kind, metadata, items } = value as Partial<KubeObject> & { items?: KubeObject[] };
    if (kind === 'List' && Array.isArray(items)) return items;
    if (typeof apiVersion !== 'string' || typeof kind !== 'string' || typeof metadata?.name !== 'string')
      throw new Error(yamlFailure(text, 'each object needs apiVersion, kind and metadata.name'));
    return [value as KubeObject];
  });
}
