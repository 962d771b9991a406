/** The kinds that have views of their own, and the paths of objects. */

export interface KindOf<T = unknown> {
  readonly group: string;
  readonly version: string;
  readonly resource: string;
  readonly kind: string;
  readonly namespaced: boolean;
  /** This field only carries the type. */
  readonly shape?: T;
}

export function pathOf(
  { group, version, resource, namespaced }: KindOf,
  namespace: string,
  name?: string,
  subresource?: string,
): string {
  const parts = [
    group === '' ? '/api' : `/apis/${group}`,
    version,
    ...(namespaced && namespace !== '' ? ['namespaces', encodeURIComponent(namespace)] : []),
    resource,
    ...(name === undefined ? [] : [encodeURIComponent(name)]),
    ...(subresource === undefined ? [] : [subresource]),
  ];
  return parts.join('/');
}

/** What the path of one object names. */
export function placeIn(path: string): { group: string; resource: string; namespace: string } {
  const parts = path.split('/').map(decodeURIComponent);
  const isCore = parts[1] === 'api';
  const rest = parts.slice(isCore ? 3 : 4);
  const namespace = rest.length > 2 ? (rest[1] ?? '') : '';
  return { group: isCore ? '' : (parts[2] ?? ''), resource: rest.at(-2) ?? '', namespace };
}
