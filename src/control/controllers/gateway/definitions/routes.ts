/** Schemas of HTTPRoute, GRPCRoute and TLSRoute; their common parts are defined once. */
import { GATEWAY_GROUP } from '../../../../api/gateway/references.js';
import {
  conditions,
  controllerName,
  group,
  hostname,
  integer,
  keyed,
  kind,
  list,
  namespace,
  object,
  objectName,
  oneOf,
  port,
  preciseHostname,
  rules,
  sectionName,
  set,
  text,
  withDefault,
  type Schema,
} from './schema.js';

export const parentRef = object({
  group: withDefault(group, GATEWAY_GROUP),
  kind: withDefault(kind, 'Gateway'),
  'name!': objectName,
  namespace,
  port,
  sectionName,
});

const SAME_PARENT =
  'a.group == b.group && a.kind == b.kind && a.name == b.name && ' +
  '(has(a.__namespace__) ? a.__namespace__ : "") == (has(b.__namespace__) ? b.__namespace__ : "")';

const parentRefs = {
  ...list(parentRef, 32),
  ...rules(
    [
      `self.all(a, self.all(b, ${SAME_PARENT} ? has(a.sectionName) == has(b.sectionName) : true))`,
      'sectionName must be specified when parentRefs includes 2 or more references to the same parent',
    ],
    [
      `self.all(a, self.exists_one(b, ${SAME_PARENT} && ` +
        '(has(a.sectionName) ? a.sectionName : "") == (has(b.sectionName) ? b.sectionName : "")))',
      'sectionName must be unique when parentRefs includes 2 or more references to the same parent',
    ],
  ),
};

const status = object({
  'parents!': list(object({ conditions, 'controllerName!': controllerName, 'parentRef!': parentRef }), 32),
});

const backendFields = {
  group: withDefault(group, ''),
  kind: withDefault(kind, 'Service'),
  'name!': objectName,
  namespace,
  port,
};
const needsPort = rules([
  "(size(self.group) == 0 && self.kind == 'Service') ? has(self.port) : true",
  'Must have port for Service reference',
]);
const weight = withDefault(integer(0, 1_000_000), 1);

const headerName = text(256, { minLength: 1, pattern: String.raw`^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$` });
const header = object({ 'name!': headerName, 'value!': text(4096, { minLength: 1 }) });
const headerModifier = object({ add: keyed(header, 16), remove: set({ type: 'string' }, 16), set: keyed(header, 16) });

const matched = (maxLength: number): Schema =>
  object({
    'name!': headerName,
    type: withDefault(oneOf('Exact', 'RegularExpression'), 'Exact'),
    'value!': text(maxLength, { minLength: 1 }),
  });

const pathModifier = object(
  {
    replaceFullPath: text(1024),
    replacePrefixMatch: text(1024),
    'type!': oneOf('ReplaceFullPath', 'ReplacePrefixMatch'),
  },
  rules(
    ...(['FullPath', 'PrefixMatch'] as const).flatMap((what): (readonly [string, string])[] => [
      [
        `self.type == 'Replace${what}' ? has(self.replace${what}) : true`,
        `replace${what} must be specified when type is set to 'Replace${what}'`,
      ],
      [
        `has(self.replace${what}) ? self.type == 'Replace${what}' : true`,
        `type must be 'Replace${what}' when replace${what} is set`,
      ],
    ]),
  ),
);

const starAlone = (what: string, others: string): Schema =>
  rules(["!('*' in self && self.size() > 1)", `${what} cannot contain '*' alongside other ${others}`]);

/** Schemas by filter type, each for the field of the same name. */
const FILTERS: Readonly<Record<string, Schema>> = {
  RequestHeaderModifier: headerModifier,
  ResponseHeaderModifier: headerModifier,
  RequestMirror: object(
    {
      'backendRef!': object(backendFields, needsPort),
      fraction: object(
        { denominator: withDefault(integer(1), 100), 'numerator!': integer(0) },
        rules(['self.numerator <= self.denominator', 'numerator must be less than or equal to denominator']),
      ),
      percent: integer(0, 100),
    },
    rules([
      '!(has(self.percent) && has(self.fraction))',
      'Only one of percent or fraction may be specified in HTTPRequestMirrorFilter',
    ]),
  ),
  RequestRedirect: object({
    hostname: preciseHostname,
    path: pathModifier,
    port,
    scheme: oneOf('http', 'https'),
    statusCode: { type: 'integer', enum: [301, 302, 303, 307, 308], default: 302 },
  }),
  URLRewrite: object({ hostname: preciseHostname, path: pathModifier }),
  CORS: object({
    allowCredentials: { type: 'boolean' },
    allowHeaders: set(headerName, 64, starAlone('AllowHeaders', 'methods')),
    allowMethods: set(
      oneOf('GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'CONNECT', 'OPTIONS', 'TRACE', 'PATCH', '*'),
      9,
      starAlone('AllowMethods', 'methods'),
    ),
    allowOrigins: set(
      text(253, {
        minLength: 1,
        pattern: String.raw`^\*$|^https?:\/\/(\*|(\*\.)?([a-zA-Z0-9-]+\.)*[a-zA-Z0-9-]+)(:[0-9]{1,5})?$`,
      }),
      64,
      starAlone('AllowOrigins', 'origins'),
    ),
    exposeHeaders: set(headerName, 64),
    maxAge: withDefault(integer(1), 5),
  }),
  ExtensionRef: object({ 'group!': group, 'kind!': kind, 'name!': objectName }),
};

/** `RequestMirror` is in `requestMirror`, and `CORS` in `cors`. */
const fieldOf = (type: string) => type.replace(/^([A-Z]+)(?=[A-Z][a-z]|$)|^[A-Z]/, (first) => first.toLowerCase());

function filters(types: readonly string[], once: readonly string[]): Schema {
  const fields = Object.fromEntries(types.map((type) => [fieldOf(type), FILTERS[type] ?? {}]));
  const filter = object(
    { ...fields, 'type!': oneOf(...types) },
    rules(
      ...types.flatMap((type): (readonly [string, string])[] => {
        const field = fieldOf(type);
        return [
          [
            `!(has(self.${field}) && self.type != '${type}')`,
            `filter.${field} must be nil if the filter.type is not ${type}`,
          ],
          [
            `!(!has(self.${field}) && self.type == '${type}')`,
            `filter.${field} must be specified for ${type} filter.type`,
          ],
        ];
      }),
    ),
  );
  const repeated = once.map(
    (type) => [`self.filter(f, f.type == '${type}').size() <= 1`, `${type} filter cannot be repeated`] as const,
  );
  const either = [
    "!(self.exists(f, f.type == 'RequestRedirect') && self.exists(f, f.type == 'URLRewrite'))",
    'May specify either httpRouteFilterRequestRedirect or httpRouteFilterRequestRewrite, but not both',
  ] as const;
  return list(filter, 16, rules(...(types.includes('URLRewrite') ? [either] : []), ...repeated));
}

const MODIFIERS = ['RequestHeaderModifier', 'ResponseHeaderModifier'] as const;
const httpFilters = filters(Object.keys(FILTERS), ['CORS', ...MODIFIERS, 'RequestRedirect', 'URLRewrite']);
const grpcFilters = filters([...MODIFIERS, 'RequestMirror', 'ExtensionRef'], MODIFIERS);

const backendRefs = (own: Schema): Schema => list(object({ ...backendFields, filters: own, weight }, needsPort), 16);

const LITERAL = "self.type in ['Exact','PathPrefix']";
const ANYWHERE = ['//', '/./', '/../', '%2f', '%2F', '#'] as const;
const path = withDefault(
  object(
    {
      type: withDefault(oneOf('Exact', 'PathPrefix', 'RegularExpression'), 'PathPrefix'),
      value: withDefault(text(1024), '/'),
    },
    rules(
      [
        `${LITERAL} ? self.value.startsWith('/') : true`,
        "value must be an absolute path and start with '/' when type one of ['Exact', 'PathPrefix']",
      ],
      ...ANYWHERE.map(
        (part) =>
          [
            `${LITERAL} ? !self.value.contains('${part}') : true`,
            `must not contain '${part}' when type one of ['Exact', 'PathPrefix']`,
          ] as const,
      ),
      ...['/..', '/.'].map(
        (part) =>
          [
            `${LITERAL} ? !self.value.endsWith('${part}') : true`,
            `must not end with '${part}' when type one of ['Exact', 'PathPrefix']`,
          ] as const,
      ),
      [
        `${LITERAL} ? self.value.matches(r"""^(?:[-A-Za-z0-9/._~!$&'()*+,;=:@]|[%][0-9a-fA-F]{2})+$""") : true`,
        "must only contain valid characters (matching ^(?:[-A-Za-z0-9/._~!$&'()*+,;=:@]|[%][0-9a-fA-F]{2})+$) " +
          "for types ['Exact', 'PathPrefix']",
      ],
    ),
  ),
  { type: 'PathPrefix', value: '/' },
);

const EVERYTHING = [{ path: { type: 'PathPrefix', value: '/' } }];
const duration = { type: 'string', pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$' };

/** A prefix can only be replaced where one is matched. */
const replacesPrefix = (type: string): readonly [string, string] => {
  const field = fieldOf(type);
  const replaces = `has(f.${field}) && has(f.${field}.path) && f.${field}.path.type == 'ReplacePrefixMatch'`;
  return [
    `has(self.filters) && self.filters.exists(f, ${replaces}) ? ` +
      "size(self.matches) == 1 && has(self.matches[0].path) && self.matches[0].path.type == 'PathPrefix' : true",
    `When using ${type} filter with path.replacePrefixMatch, exactly one PathPrefix match must be specified`,
  ];
};

const httpRule = object(
  {
    backendRefs: backendRefs(httpFilters),
    filters: httpFilters,
    matches: withDefault(
      list(
        object({
          headers: keyed(matched(4096), 16),
          method: oneOf('GET', 'HEAD', 'POST', 'PUT', 'DELETE', 'CONNECT', 'OPTIONS', 'TRACE', 'PATCH'),
          path,
          queryParams: keyed(matched(1024), 16),
        }),
        64,
      ),
      EVERYTHING,
    ),
    name: sectionName,
    timeouts: object(
      { backendRequest: duration, request: duration },
      rules([
        "!(has(self.request) && has(self.backendRequest) && duration(self.request) != duration('0s') && " +
          'duration(self.backendRequest) > duration(self.request))',
        'backendRequest timeout cannot be longer than request timeout',
      ]),
    ),
  },
  rules(
    [
      'has(self.backendRefs) && size(self.backendRefs) > 0 && has(self.filters) ? ' +
        'self.filters.all(f, !has(f.requestRedirect)) : true',
      'RequestRedirect filter must not be used together with backendRefs',
    ],
    replacesPrefix('RequestRedirect'),
    replacesPrefix('URLRewrite'),
  ),
);

const hostnames = list(hostname, 16);

export const httpRoute: Schema = {
  spec: object({
    hostnames,
    parentRefs,
    rules: withDefault(list(httpRule, 16, { minItems: 1 }), [{ matches: EVERYTHING }]),
  }),
  status,
};

const grpcMethod = object(
  {
    method: text(1024),
    service: text(1024),
    type: withDefault(oneOf('Exact', 'RegularExpression'), 'Exact'),
  },
  rules(
    ['has(self.service) || has(self.method)', "One or both of 'service' or 'method' must be specified"],
    [
      "self.type == 'Exact' && has(self.service) ? " +
        String.raw`self.service.matches(r"""^(?i)\.?[a-z_][a-z_0-9]*(\.[a-z_][a-z_0-9]*)*$""") : true`,
      String.raw`service must only contain valid characters (matching ^(?i)\.?[a-z_][a-z_0-9]*(\.[a-z_][a-z_0-9]*)*$)`,
    ],
    [
      `self.type == 'Exact' && has(self.method) ? self.method.matches(r"""^[A-Za-z_][A-Za-z_0-9]*$""") : true`,
      'method must only contain valid characters (matching ^[A-Za-z_][A-Za-z_0-9]*$)',
    ],
  ),
);

export const grpcRoute: Schema = {
  spec: object({
    hostnames,
    parentRefs,
    rules: list(
      object({
        backendRefs: backendRefs(grpcFilters),
        filters: grpcFilters,
        matches: list(object({ headers: keyed(matched(4096), 16), method: grpcMethod }), 64),
        name: sectionName,
      }),
      16,
    ),
  }),
  status,
};

export const tlsRoute: Schema = {
  spec: object({
    'hostnames!': list(hostname, 1024, {
      minItems: 1,
      ...rules(['self.all(h, !isIP(h))', 'Hostnames cannot contain an IP']),
    }),
    parentRefs,
    'rules!': list(
      object({
        'backendRefs!': list(object({ ...backendFields, weight }, needsPort), 16, { minItems: 1 }),
        name: sectionName,
      }),
      1,
      { minItems: 1 },
    ),
  }),
  status,
};
