/** Semantic equality of JSON as Kubernetes compares objects: an absent field equals an empty list or map. */

const isEmpty = (value: unknown): boolean =>
  value === undefined ||
  value === null ||
  (typeof value === 'object' && (Array.isArray(value) ? value.length === 0 : Object.keys(value).length === 0));

/** Optional structs, which Go holds by pointer: `affinity: {}` is not the same as no affinity. */
const OPTIONAL_STRUCTS: ReadonlySet<string> = new Set(
  [
    'affinity nodeAffinity podAffinity podAntiAffinity dnsConfig os lifecycle securityContext valueFrom',
    'selector labelSelector namespaceSelector nodeTopology ordinals podFailurePolicy successPolicy',
    'targetRef related dataSource dataSourceRef inlineVolumeSpec tcpSocket',
    'controllerPublishSecretRef controllerExpandSecretRef nodePublishSecretRef nodeExpandSecretRef',
  ].flatMap((names) => names.split(' ')),
);

function equal(a: unknown, b: unknown, optional?: ReadonlySet<string>): boolean {
  if (a === b) return true;
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return isEmpty(a) && isEmpty(b);
  if (Array.isArray(a)) {
    return Array.isArray(b) && a.length === b.length && a.every((item, index) => equal(item, b[index], optional));
  }
  if (Array.isArray(b)) return false;
  const left = a as Readonly<Record<string, unknown>>;
  const right = b as Readonly<Record<string, unknown>>;
  const sameAt = (key: string) =>
    equal(left[key], right[key], optional) && !(optional?.has(key) && !left[key] !== !right[key]);
  return Object.keys(left).every(sameAt) && Object.keys(right).every((key) => Object.hasOwn(left, key) || sameAt(key));
}

/** Whether two JSON values mean the same. Quantities are expected in canonical form (as decoding leaves them). */
export const semanticEqual = (a: unknown, b: unknown): boolean => equal(a, b);

/** Like `semanticEqual`, but an optional struct that is empty differs from an absent one: for immutable fields. */
export const strictEqual = (a: unknown, b: unknown): boolean => equal(a, b, OPTIONAL_STRUCTS);

/** `strictEqual` of one field of two objects. */
export const sameField = <T extends object>(a: T | undefined, b: T | undefined, field: keyof T): boolean =>
  strictEqual({ [field]: a?.[field] }, { [field]: b?.[field] });
