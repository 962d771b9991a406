/** Server-side tables (`meta.k8s.io/v1 Table`): what `kubectl get` prints. */
import type { KubeObject } from '../../../api/object.js';
import type { ResourceInfo } from '../../../api/schema/registry.js';
import { withZeroValues } from '../../../api/schema/zero-values.js';
import { COLUMNS } from './columns.js';
import { storageClassName } from './configuration-columns.js';
import { ageOf, sinceText, type Cell, type Column } from './cells.js';

export interface TableOptions {
  readonly metaVersion: 'v1' | 'v1beta1';
  /** `None`, `Metadata` or `Object`. */
  readonly includeObject: string;
  readonly nowMs: number;
}

const NAME_DESCRIPTION = 'Name must be unique within a namespace.';
const DEFAULT_COLUMNS: readonly Column[] = [{ name: 'Age', value: ({ object, nowMs }) => ageOf(object, nowMs) }];

/** Metadata alone, as `meta.k8s.io` shows it. */
export const partialOf = (object: KubeObject, metaVersion: string) => ({
  kind: 'PartialObjectMetadata',
  apiVersion: `meta.k8s.io/${metaVersion}`,
  metadata: object.metadata,
});

function definitionOf({ name, type, priority, format, description }: Column) {
  return {
    name,
    type: type ?? 'string',
    format: format ?? '',
    description: description ?? '',
    priority: priority ?? 0,
  };
}

function embedded(object: KubeObject, { includeObject, metaVersion }: TableOptions): object {
  if (includeObject === 'None') return { object: null };
  return { object: includeObject === 'Object' ? withZeroValues(object) : partialOf(object, metaVersion) };
}

/** A custom resource's columns come from its definition. */
function columnsFor(info: ResourceInfo): readonly Column[] {
  if (info.rules === undefined) return COLUMNS[`${info.group}/${info.resource}`] ?? DEFAULT_COLUMNS;
  return info.rules.columns.map((column) => ({
    ...column,
    value: ({ object, nowMs }) => {
      const value = column.value(object);
      return column.type === 'date' && typeof value === 'string' ? sinceText(value, nowMs) : value;
    },
  }));
}

/** Events are identified by their subject; their names come last, and only in wide output. */
const hasNameColumn = ({ kind, group }: ResourceInfo) =>
  kind !== 'Event' || (group !== '' && group !== 'events.k8s.io');

const NAME = { name: 'Name', type: 'string', format: 'name', description: NAME_DESCRIPTION, priority: 0 };

const nameOf = ({ group, resource }: ResourceInfo, object: KubeObject) =>
  group === 'storage.k8s.io' && resource === 'storageclasses' ? storageClassName(object) : (object.metadata.name ?? '');

/** Columns trust the types, but a required struct may be absent. Filling in every object would slow down all lists. */
function cellOf(column: Column, object: KubeObject, nowMs: number): Cell {
  try {
    return column.value({ object, nowMs });
  } catch {
    return column.value({ object: withZeroValues(object), nowMs });
  }
}

/** The rows are made as they are taken. */
export function* rowsFor(info: ResourceInfo, objects: readonly KubeObject[], options: TableOptions) {
  const columns = columnsFor(info);
  const named = hasNameColumn(info);
  for (const object of objects) {
    const cells: Cell[] = named ? [nameOf(info, object)] : [];
    // A bookmark's object has nothing to show.
    const bare = object.metadata.name === undefined;
    for (const column of columns) cells.push(bare ? '' : cellOf(column, object, options.nowMs));
    yield { cells, ...embedded(object, options) };
  }
}

export function tableFor(info: ResourceInfo, objects: readonly KubeObject[], options: TableOptions) {
  const only = objects.length === 1 ? objects[0]?.metadata.resourceVersion : undefined;
  return {
    kind: 'Table',
    apiVersion: `meta.k8s.io/${options.metaVersion}`,
    metadata: only === undefined ? {} : { resourceVersion: only },
    columnDefinitions: [...(hasNameColumn(info) ? [NAME] : []), ...columnsFor(info).map(definitionOf)],
    rows: [...rowsFor(info, objects, options)],
  };
}
