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
