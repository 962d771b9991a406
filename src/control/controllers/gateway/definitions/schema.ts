/** Words for OpenAPI schemas, so that a definition reads like the object it describes. */

export type Schema = Readonly<Record<string, unknown>>;

/** Properties whose name ends with `!` are required. */
export function object(properties: Readonly<Record<string, Schema>>, more: Schema = {}): Schema {
  const names = Object.keys(properties);
  const required = names.filter((name) => name.endsWith('!')).map((name) => name.slice(0, -1));
  return {
    type: 'object',
    properties: Object.fromEntries(Object.entries(properties).map(([name, schema]) => [name.replace('!', ''), schema])),
    ...(required.length > 0 ? { required } : {}),
    ...more,
  };
}

export const list = (items: Schema, maxItems: number, more: Schema = {}): Schema => ({
  type: 'array',
  items,
  maxItems,
  'x-kubernetes-list-type': 'atomic',
  ...more,
});

/** Each element is found by its `key`, so that several clients can apply elements of one list. */
export const keyed = (items: Schema, maxItems: number, key = 'name'): Schema =>
  list(items, maxItems, { 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': [key] });

export const set = (items: Schema, maxItems: number, more: Schema = {}): Schema =>
  list(items, maxItems, { 'x-kubernetes-list-type': 'set', ...more });

export const text = (maxLength: number, more: Schema = {}): Schema => ({ type: 'string', maxLength, ...more });
export const oneOf = (...values: string[]): Schema => ({ type: 'string', enum: values });
export const integer = (minimum: number, maximum?: number, more: Schema = {}): Schema => ({
  type: 'integer',
  format: 'int32',
  minimum,
  ...(maximum === undefined ? {} : { maximum }),
  ...more,
});
export const withDefault = (schema: Schema, value: unknown): Schema => ({ ...schema, default: value });

/** Takes pairs of a CEL rule and the message for when it fails. */
export const rules = (...pairs: readonly (readonly [rule: string, message: string])[]): Schema => ({
  'x-kubernetes-validations': pairs.map(([rule, message]) => ({ rule, message })),
});

const LABEL = '[a-z0-9]([-a-z0-9]*[a-z0-9])?';
const SUBDOMAIN = String.raw`${LABEL}(\.${LABEL})*`;

export const group = text(253, { pattern: `^$|^${SUBDOMAIN}$` });
export const kind = text(63, { minLength: 1, pattern: '^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$' });
export const objectName = text(253, { minLength: 1 });
export const namespace = text(63, { minLength: 1, pattern: `^${LABEL}$` });
export const sectionName = text(253, { minLength: 1, pattern: `^${SUBDOMAIN}$` });
export const hostname = text(253, { minLength: 1, pattern: String.raw`^(\*\.)?${SUBDOMAIN}$` });
export const preciseHostname = sectionName;
export const port = integer(1, 65_535);
export const controllerName = text(253, {
  minLength: 1,
  pattern: String.raw`^${SUBDOMAIN}\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$`,
});

const condition = object({
  'lastTransitionTime!': { type: 'string', format: 'date-time' },
  'message!': text(32_768),
  observedGeneration: { type: 'integer', format: 'int64', minimum: 0 },
  'reason!': text(1024, { minLength: 1, pattern: '^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$' }),
  'status!': oneOf('True', 'False', 'Unknown'),
  'type!': text(316, {
    pattern: String.raw`^(${SUBDOMAIN}/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$`,
  }),
});
export const conditions = keyed(condition, 8, 'type');

/** The conditions of a new object until a controller has seen it. */
export const waiting = (...types: string[]): Schema[] =>
  types.map((type) => ({
    type,
    status: 'Unknown',
    reason: 'Pending',
    message: 'Waiting for controller',
    lastTransitionTime: '1970-01-01T00:00:00Z',
  }));

export const selector = object(
  {
    matchExpressions: {
      type: 'array',
      'x-kubernetes-list-type': 'atomic',
      items: object({
        'key!': { type: 'string' },
        'operator!': { type: 'string' },
        values: { type: 'array', items: { type: 'string' }, 'x-kubernetes-list-type': 'atomic' },
      }),
    },
    matchLabels: { type: 'object', additionalProperties: { type: 'string' } },
  },
  { 'x-kubernetes-map-type': 'atomic' },
);
