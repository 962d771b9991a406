/** Objects with the shape of their kind, whose values are mostly valid and sometimes hostile. */
import * as fc from 'fast-check';
import type { Secret } from '../../../src/api/types/core-v1.js';
import { base64, type Certificate } from '../ingress/harness.js';

/** Must never appear as a word of the configuration. */
export const MARKER = 'INJECTED';
export const VICTIM_HOST = 'shop.example.com';
export const SECRET_NAMES = ['o0', 'o1', 'o2', 'o3'];

const PIECES = [
  `\n${MARKER} `,
  `\r\n  ${MARKER} `,
  ` ${MARKER} `,
  `' ${MARKER} '`,
  `" ${MARKER} "`,
  `\t${MARKER}\t`,
  `;${MARKER} `,
  ...String.raw`' " \ # % %[src] %[ $HOME ${'$'}{HOME} $host $1 -f -- if || ! { } ( ) ) [ ] | * .* (?i) (*ACCEPT) \Q \1 << , / // ä 😀 a a{9999} (?<=a+)`.split(
    ' ',
  ),
  '\0',
  '\u2028',
  'x'.repeat(9000),
];
const hostile = fc.array(fc.constantFrom(...PIECES), { maxLength: 3 }).map((parts) => parts.join(''));

/** One of the valid values, alone or followed by hostile text. */
const text = (...valid: string[]) =>
  fc.oneof(
    { weight: 12, arbitrary: fc.constantFrom(...valid) },
    { weight: 2, arbitrary: fc.tuple(fc.constantFrom(...valid), hostile).map((parts) => parts.join('')) },
    { weight: 1, arbitrary: hostile },
  );
const number = (...valid: number[]) =>
  fc.oneof({ weight: 15, arbitrary: fc.constantFrom(...valid) }, fc.constantFrom(0, -1, 65_536, 2 ** 31, 1e21, 0.5));
const some = <T>(item: fc.Arbitrary<T>, maxLength = 2) => fc.array(item, { minLength: 1, maxLength });
const partial = (fields: Record<string, fc.Arbitrary<unknown>>) => fc.record(fields, { requiredKeys: [] });

const host = text(VICTIM_HOST, '*.example.com', 'shop.example', 'a.com', 'b.com', 'c.com', 'd.com', 'e.com');
const path = text('/', '/a', '/a/b/', '/c', '/d', '/e', '/x(/|$)(.*)', '/api|/', '.com/', '/[0-9]+');
const count = text('1', '5', '100', '0', '-1', '1e9', '9'.repeat(30));
const ranges = text('10.0.0.0/8', '192.0.2.1, 2001:db8::/32', '10.0.0.0/33', '010.0.0.1', 'abc');
const url = text(
  'https://new.example.com/$request_uri',
  'http://auth.a.svc:4180/x',
  'https://auth.example.com/',
  'http://$host/x',
  'https://[2001:db8::1]/',
);
const name = text('X-One', 'two', 'a.b');
const yes = fc.constant('true');

const ANNOTATION_GROUPS: Record<string, fc.Arbitrary<string>>[] = [
  { 'rewrite-target': text('/$1', '/'), 'use-regex': yes },
  { 'app-root': path, 'upstream-vhost': host, 'x-forwarded-prefix': path },
  { 'server-alias': host, 'from-to-www-redirect': yes, 'force-ssl-redirect': yes },
  { 'ssl-passthrough': yes },
  { 'permanent-redirect': url, 'permanent-redirect-code': count },
  { 'whitelist-source-range': ranges, 'denylist-source-range': ranges },
  { 'proxy-body-size': count, 'proxy-read-timeout': count, 'proxy-connect-timeout': count },
  {
    'limit-rps': count,
    'limit-rpm': count,
    'limit-connections': count,
    'limit-burst-multiplier': count,
    'limit-whitelist': ranges,
  },
  {
    affinity: text('cookie'),
    'session-cookie-name': name,
    'session-cookie-path': path,
    'session-cookie-domain': host,
    'session-cookie-max-age': count,
  },
  {
    'enable-cors': yes,
    'cors-allow-origin': text('*', 'https://*.a.com'),
    'cors-allow-headers': name,
    'cors-expose-headers': name,
    'cors-max-age': count,
  },
  { 'auth-type': text('basic'), 'auth-secret': text(...SECRET_NAMES), 'auth-realm': name },
  { 'auth-url': url, 'auth-signin': url, 'auth-response-headers': name, 'auth-request-redirect': url },
  { 'backend-protocol': text('HTTPS', 'GRPC', 'GRPCS'), 'upstream-hash-by': text('$request_uri', '$remote_addr') },
  {
    canary: yes,
    'canary-weight': count,
    'canary-by-header': name,
    'canary-by-header-pattern': path,
    'canary-by-cookie': name,
  },
  { canary: yes, 'canary-by-header': name, 'canary-by-header-value': name },
];
const annotations = fc
  .array(fc.oneof(...ANNOTATION_GROUPS.map((group) => fc.record(group))), { maxLength: 3 })
  .map((groups) =>
    Object.fromEntries(
      groups.flatMap(Object.entries).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]),
    ),
  );

const identity = { namespace: fc.constantFrom('a', 'b'), creationTimestamp: fc.constant('2030-01-01T00:00:00Z') };
const metadata = fc.record(identity);
const backend = fc.record({
  service: fc.record({
    name: text('web', 'api'),
    port: fc.oneof(fc.record({ number: number(80) }), fc.record({ name: text('http') })),
  }),
});

export const ingress = fc.record({
  metadata: fc.record({ ...identity, annotations }),
  spec: fc.record(
    {
      rules: some(
        fc.record({
          host,
          http: fc.record({ paths: some(fc.record({ path, pathType: text('Prefix', 'Exact'), backend })) }),
        }),
      ),
      tls: some(partial({ hosts: some(host), secretName: text(...SECRET_NAMES) })),
      defaultBackend: backend,
    },
    { requiredKeys: ['rules'] },
  ),
});

export const tlsSecret = ({ crt, key }: Certificate): Secret => ({
  metadata: {},
  data: { 'tls.crt': base64(crt), 'tls.key': base64(key) },
});

export const secret = ({ crt, key }: Certificate) =>
  fc.record({
    data: fc.record({
      'tls.crt': text(crt, crt + crt, crt + crt.slice(0, 200), crt + key, crt.repeat(40)).map(base64),
      'tls.key': text(key, key, key, key.slice(0, 100)).map(base64),
      auth: fc
        .tuple(
          name,
          text(
            '$6$salt$hash',
            `$2y$04$${'a'.repeat(53)}`,
            `$2y$31$${'a'.repeat(53)}`,
            '$6$rounds=999999999$a$b',
            '$2y$04$!',
          ),
        )
        .map((user) => base64(user.join(':'))),
    }),
  });

const allowedRoutes = fc.constant({ namespaces: { from: 'All' } });
const listener = (protocol: string, port: fc.Arbitrary<number>, tls?: fc.Arbitrary<unknown>) =>
  fc.record(
    {
      name: fc.constant(protocol),
      protocol: fc.constant(protocol),
      port,
      hostname: host,
      allowedRoutes,
      ...(tls ? { tls } : {}),
    },
    { requiredKeys: ['name', 'protocol', 'port', 'allowedRoutes'] },
  );

export const gateway = fc.record({
  metadata: fc.record({ ...identity, namespace: fc.constant('a') }),
  spec: fc.record({
    gatewayClassName: fc.constant('skein'),
    listeners: fc.tuple(
      listener('HTTP', number(80, 8080)),
      listener(
        'HTTPS',
        number(443, 8443),
        fc.record({ certificateRefs: some(fc.record({ name: text(...SECRET_NAMES) })) }),
      ),
      listener('TLS', number(443, 9443), fc.constant({ mode: 'Passthrough' })),
    ),
  }),
});

const backendRef = fc.record({ name: text('web', 'api'), port: number(80), weight: number(1, 3) });
const valueMatch = fc.record({ type: fc.constantFrom('Exact', 'RegularExpression'), name, value: text('one', 'a.*') });
const headers = some(fc.record({ name, value: text('value', '100%') }));
const modifier = partial({ set: headers, add: headers, remove: some(name) });
const newPath = fc.record({
  type: fc.constantFrom('ReplaceFullPath', 'ReplacePrefixMatch'),
  replaceFullPath: path,
  replacePrefixMatch: path,
});
const filterOf = (type: string, field: string, value: fc.Arbitrary<unknown>) =>
  fc.record({ type: fc.constant(type), [field]: value });
const filter = fc.oneof(
  filterOf('RequestHeaderModifier', 'requestHeaderModifier', modifier),
  filterOf('ResponseHeaderModifier', 'responseHeaderModifier', modifier),
  filterOf(
    'RequestRedirect',
    'requestRedirect',
    partial({ scheme: text('https'), hostname: host, port: number(443, 8443), path: newPath, statusCode: number(301) }),
  ),
  filterOf('URLRewrite', 'urlRewrite', partial({ hostname: host, path: newPath })),
  filterOf('RequestMirror', 'requestMirror', fc.record({ backendRef, percent: number(50) })),
  filterOf(
    'CORS',
    'cors',
    partial({
      allowOrigins: some(text('*', 'https://*.a.com')),
      allowHeaders: some(name),
      allowMethods: some(text('GET', '*')),
      maxAge: number(5),
    }),
  ),
);

const routeOf = (rule: Record<string, fc.Arbitrary<unknown>>) =>
  fc.record({
    metadata,
    spec: fc.record({
      parentRefs: some(fc.record({ namespace: fc.constant('a'), name: fc.constantFrom('o0', 'o1', 'o2') })),
      hostnames: some(host),
      rules: some(partial({ backendRefs: some(backendRef), ...rule })),
    }),
  });

export const httpRoute = routeOf({
  matches: some(
    partial({
      path: fc.record({ type: fc.constantFrom('Exact', 'PathPrefix', 'RegularExpression'), value: path }),
      method: text('GET'),
      headers: some(valueMatch),
      queryParams: some(valueMatch),
    }),
  ),
  filters: some(filter),
  timeouts: fc.record({ request: text('1m30s', '99999h') }),
});
export const grpcRoute = routeOf({
  matches: some(
    fc.record({
      method: partial({ type: fc.constantFrom('Exact', 'RegularExpression'), service: name, method: name }),
    }),
  ),
});
export const tlsRoute = routeOf({});
