/** JSON documents of any shape. */
export type Doc = Record<string, unknown>;
export type Path = readonly (string | number)[];

export const json = (value: unknown): string => JSON.stringify(value);
export const isContainer = (value: unknown): value is Doc => value !== null && typeof value === 'object';
export const isDoc = (value: unknown): value is Doc => isContainer(value) && !Array.isArray(value);

export const valueAt = (value: unknown, ...path: Path): unknown =>
  path.reduce((parent, key) => (isContainer(parent) ? parent[key] : undefined), value);

export function textAt(value: unknown, ...path: Path): string {
  const found = valueAt(value, ...path);
  return typeof found === 'string' ? found : '';
}

export function listAt(value: unknown, ...path: Path): unknown[] {
  const found = valueAt(value, ...path);
  return Array.isArray(found) ? found : [];
}

function merged(base: unknown, more: unknown): unknown {
  if (!isContainer(base) || !isContainer(more)) return more;
  const entries = Object.keys(more).map((key) => [key, merged(base[key], more[key])]);
  return Object.assign(Array.isArray(base) ? [...base] : { ...base }, Object.fromEntries(entries));
}

/** Lists are merged by position. */
export const merge = (base: Doc, more: Doc): Doc => merged(base, more) as Doc;

/** A copy with `value` at `path`, or without that field if `value` is undefined. */
export function changed(object: unknown, path: Path, value: unknown): Doc {
  const copy = JSON.parse(json(object)) as Doc;
  let parent = copy;
  path.slice(0, -1).forEach((key, i) => {
    parent = (parent[key] ??= typeof path[i + 1] === 'number' ? [] : {}) as Doc;
  });
  const last = path.at(-1) ?? '';
  if (value === undefined) delete parent[last];
  else parent[last] = value;
  return copy;
}
