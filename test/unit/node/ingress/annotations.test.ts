import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { Secret } from '../../../../src/api/types/core-v1.js';
import type { Ingress } from '../../../../src/api/types/networking-v1.js';
import { routesOf } from '../../../../src/node/ingress/from-ingresses.js';

/** `works`: changes what is served; `named`: an Event says that it does not; `closed`: so, and nobody may pass; `nothing`: tunes only nginx. */
type Fate = 'works' | 'named' | 'closed' | 'nothing';

/** The annotations of ingress-nginx that are seen most, each with those that it needs. */
const TABLE: readonly (readonly [fate: Fate, annotation: string, value: string, also?: Record<string, string>])[] = [
  ['works', 'rewrite-target', '/$1'],
  ['works', 'use-regex', 'true'],
  ['works', 'app-root', '/app'],
  ['works', 'server-alias', 'other.com'],
  ['works', 'upstream-vhost', 'inner'],
  ['works', 'x-forwarded-prefix', '/x'],
  ['works', 'ssl-redirect', 'false'],
  ['works', 'force-ssl-redirect', 'true'],
  ['works', 'ssl-passthrough', 'true'],
  ['works', 'from-to-www-redirect', 'true'],
  ['works', 'permanent-redirect', 'https://new.com'],
  ['works', 'permanent-redirect-code', '308', { 'permanent-redirect': 'https://new.com' }],
  ['works', 'temporal-redirect', 'https://new.com'],
  ['works', 'temporal-redirect-code', '307', { 'temporal-redirect': 'https://new.com' }],
  ['works', 'whitelist-source-range', '10.0.0.0/8'],
  ['works', 'denylist-source-range', '10.0.0.0/8, fd00::/8'],
  ['closed', 'whitelist-source-range', 'everybody'],
  ['works', 'auth-type', 'basic', { 'auth-secret': 'users' }],
  ['works', 'auth-secret', 'users', { 'auth-type': 'basic' }],
  ['works', 'auth-secret-type', 'auth-map', { 'auth-secret': 'map', 'auth-type': 'basic' }],
  ['works', 'auth-realm', 'Staff', { 'auth-secret': 'users', 'auth-type': 'basic' }],
  ['closed', 'auth-type', 'digest', { 'auth-secret': 'users' }],
  ['works', 'auth-url', 'https://auth.com/check'],
  ['closed', 'auth-url', 'auth.com/check'],
  ...['127.0.0.1:4180', '0.0.0.0', '[::1]', '[::ffff:7f00:1]', '2130706433', '127.1', '$host:4180'].map(
    (host) => ['closed', 'auth-url', `http://${host}/`] as const,
  ),
  ['closed', 'auth-url', 'https://auth.$host/check'],
  ...(
    [
      ['works', 'auth-signin', 'https://auth.com/start'],
      ['works', 'auth-response-headers', 'X-User'],
      ['closed', 'auth-response-headers', 'X User'],
      ['works', 'auth-method', 'POST'],
      ['closed', 'auth-method', 'ANY'],
      ['works', 'auth-request-redirect', 'https://$host/app'],
      ['nothing', 'auth-cache-key', '$cookie_session'],
      ['closed', 'auth-snippet', 'proxy_set_header X-Role admin;'],
    ] as const
  ).map(([fate, name, value]) => [fate, name, value, { 'auth-url': 'https://auth.com/check' }] as const),
  ['named', 'auth-signin', 'https://auth.com/start'],
  ['closed', 'auth-tls-secret', 'ns/ca'],
  ['named', 'satisfy', 'any'],
  ['works', 'enable-cors', 'true'],
  ...(
    [
      ['cors-allow-origin', 'https://a.com'],
      ['cors-allow-methods', 'GET'],
      ['cors-allow-headers', 'X-Own'],
      ['cors-expose-headers', 'X-Own'],
      ['cors-allow-credentials', 'false'],
      ['cors-max-age', '5'],
    ] as const
  ).map(([name, value]) => ['works', name, value, { 'enable-cors': 'true' }] as const),
  ['works', 'proxy-body-size', '8m'],
  ['works', 'proxy-connect-timeout', '3'],
  ['works', 'proxy-read-timeout', '3600'],
  ['works', 'proxy-send-timeout', '3600'],
  ['works', 'limit-rps', '10'],
  ['works', 'limit-rpm', '600'],
  ['works', 'limit-connections', '5'],
  ['works', 'limit-whitelist', '10.0.0.0/8', { 'limit-rps': '1' }],
  ['works', 'limit-burst-multiplier', '2', { 'limit-rps': '1' }],
  ['works', 'backend-protocol', 'HTTPS'],
  ['named', 'backend-protocol', 'FCGI'],
  ['works', 'affinity', 'cookie'],
  ...(
    [
      ['session-cookie-name', 'route'],
      ['session-cookie-max-age', '3600'],
      ['session-cookie-expires', '3600'],
      ['session-cookie-samesite', 'Lax'],
      ['session-cookie-secure', 'true'],
      ['session-cookie-path', '/app'],
      ['session-cookie-domain', 'web.com'],
    ] as const
  ).map(([name, value]) => ['works', name, value, { affinity: 'cookie' }] as const),
  ['nothing', 'affinity-mode', 'persistent'],
  ['works', 'load-balance', 'ewma'],
  ['works', 'upstream-hash-by', '$remote_addr'],
  ['named', 'upstream-hash-by', '$http_x_user'],
  ['works', 'canary', 'true'],
  ['named', 'configuration-snippet', 'more_set_headers "a: b";'],
  ['named', 'server-snippet', 'gzip on;'],
  ['named', 'custom-http-errors', '404'],
  ['named', 'default-backend', 'errors'],
  ['named', 'mirror-target', 'https://copy.com'],
  ['named', 'enable-modsecurity', 'true'],
  ['named', 'proxy-cookie-path', '/ /app'],
  ['named', 'proxy-redirect-from', 'http://inner'],
  ['named', 'proxy-ssl-secret', 'ns/client'],
  ['named', 'proxy-ssl-verify', 'on'],
  ['nothing', 'proxy-ssl-verify', 'off'],
  ...[
    'proxy-buffering',
    'proxy-buffer-size',
    'proxy-buffers-number',
    'proxy-request-buffering',
    'proxy-http-version',
    'proxy-next-upstream',
    'client-body-buffer-size',
    'service-upstream',
    'enable-access-log',
  ].map((name) => ['nothing', name, '1'] as const),
];

const HASH = '$2y$05$abcdefghijklmnopqrstuuABCDEFGHIJKLMNOPQRSTUVWXYZ01234';
const data = (text: Record<string, string>) =>
  Object.fromEntries(Object.entries(text).map(([key, value]) => [key, Buffer.from(value).toString('base64')]));
const secrets: Readonly<Record<string, Secret>> = {
  users: { metadata: {}, data: data({ auth: `ann:${HASH}` }) },
  map: { metadata: {}, data: data({ ann: HASH, auth: `bob:${HASH}` }) },
};

function served(annotations: Readonly<Record<string, string>>, others = {}) {
  const ingress: Ingress = {
    metadata: {
      namespace: 'ns',
      name: 'web',
      annotations: {
        ...others,
        ...Object.fromEntries(
          Object.entries(annotations).map(([name, value]) => [`nginx.ingress.kubernetes.io/${name}`, value]),
        ),
      },
    },
    spec: {
      tls: [{ hosts: ['web.com'] }],
      rules: ['web.com', 'plain.com'].map((host) => ({
        host,
        http: {
          paths: [{ path: '/(x|y)', pathType: 'Prefix', backend: { service: { name: 'a', port: { number: 80 } } } }],
        },
      })),
    },
  };
  const { problems, routes, passthroughs } = routesOf([ingress], (_, name) => secrets[name], {
    httpPort: 80,
    httpsPort: 443,
  });
  return { routes, passthroughs, problems: problems.map(({ message }) => message).join('; ') };
}

function fateOf(name: string, value: string, also: Readonly<Record<string, string>>): Fate {
  const [before, after] = [served(also), served({ ...also, [name]: value })];
  if (after.problems.includes(name)) return after.routes.every(({ options }) => options.closed) ? 'closed' : 'named';
  return isDeepStrictEqual(before, after) ? 'nothing' : 'works';
}

describe('an Ingress with a middleware of Traefik', () => {
  it('lets nobody pass, because that may have asked for a password', () => {
    const { routes, problems } = served(
      {},
      { 'traefik.ingress.kubernetes.io/router.middlewares': 'ns-auth@kubernetescrd' },
    );
    assert.ok(routes.length > 0 && routes.every(({ options }) => options.closed));
    assert.match(problems, /router\.middlewares cannot be applied; all requests get 503/);
  });
});

describe('annotations of ingress-nginx', () => {
  it('work, or are named in an Event, unless they only tune nginx', () => {
    const found = TABLE.map(([, name, value, also = {}]) => [fateOf(name, value, also), name, value]);
    assert.deepEqual(
      found,
      TABLE.map(([fate, name, value]) => [fate, name, value]),
    );
  });
});
