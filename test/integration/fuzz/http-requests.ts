/** HTTP requests that get past the parser of Node.js and are odd in every other way. */
import * as fc from 'fast-check';
import { mutated } from '../../unit/fuzz/fuzz.js';

export interface FuzzedRequest {
  readonly method: string;
  readonly target: string;
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Buffer;
}

const LONG = 'a'.repeat(5000);
const PREFIXES = ['/', '//', '/\\', '/./', '/../', '/%', '//[', 'http://[', 'https://a:b', 'https://a', '/metrics/..'];
const SEGMENTS = [
  '',
  '.',
  '..',
  '%',
  '%00',
  '%2f',
  '%2e%2e',
  '%ff',
  '%0d%0a',
  '__proto__',
  'constructor',
  'status',
  LONG,
];
const VALUES = ['', '0', '1', '-1', 'true', '1e99', '9'.repeat(30), '%', '%00', '%ff', 'a=b', 'a,,!', '(', 'All', LONG];
const PARAMETERS = (
  'watch limit continue resourceVersion resourceVersionMatch labelSelector fieldSelector timeoutSeconds dryRun force ' +
  'fieldManager fieldValidation sendInitialEvents includeObject gracePeriodSeconds propagationPolicy at from to since ' +
  'namespace container follow tailLines limitBytes sinceSeconds sinceTime command stdin stdout input output tty port ports ref'
).split(' ');

const HEADERS: Readonly<Record<string, readonly string[]>> = {
  accept: [
    'application/yaml',
    'application/vnd.kubernetes.protobuf',
    'application/json;as=Table;v=v1;g=meta.k8s.io',
    ';q=,',
  ],
  'accept-encoding': ['gzip', 'br'],
  'content-type': [
    'application/yaml',
    'application/vnd.kubernetes.protobuf',
    'application/apply-patch+yaml',
    'application/json-patch+json',
    'application/merge-patch+json',
    'application/strategic-merge-patch+json',
  ],
  authorization: ['Bearer a.b.c', 'Bearer e30.e30.', 'Bearer bnVsbA.bnVsbA.AA', 'Bearer ', 'Basic ='],
  'impersonate-user': ['system:serviceaccount::', 'system:anonymous', 'system:node:'],
  'impersonate-group': ['system:masters'],
  'impersonate-extra-%': ['x'],
  'impersonate-extra-__proto__': ['x'],
  'impersonate-extra-constructor': ['x'],
  'audit-id': ['a b'],
  'user-agent': ['/'],
  origin: ['null', 'https://['],
  traceparent: [`00-${'1'.repeat(32)}-${'1'.repeat(16)}-01`],
  'sec-websocket-protocol': [
    'v5.channel.k8s.io',
    'base64url.bearer.authorization.k8s.io.AA,x',
    ',',
    'SPDY/3.1+portforward.k8s.io',
  ],
  'x-stream-protocol-version': ['v4.channel.k8s.io', 'portforward.k8s.io'],
};

const BODIES = [
  '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"m","labels":{"a":"b"}},"data":{"a":"b"}}',
  'apiVersion: v1\nkind: ConfigMap\nmetadata: &m {name: m}\ndata:\n  <<: *m\n',
  '[{"op":"add","path":"/data/a","value":"c"}]',
  '{"spec":{"token":"a.b.c","resourceAttributes":{"verb":"get"},"expirationSeconds":600}}',
  '{"kind":{"toString":1},"metadata":null,"spec":[]}',
  '{"ttlSeconds":60,"action":"none","dryRun":["All"]}',
  '{"token":"a.b","nodeName":"n","peerId":"p","addresses":[],"csrPem":""}',
  '{"pod":{"namespace":"a","name":"b","uid":"c"},"addresses":[]}',
  'k8s\0\n\x0f\n\x02v1\x12\tConfigMap\x12\x05\n\x03\n\x01m',
  'null',
];

const rarely = <T>(odd: fc.Arbitrary<T>, usual: T) =>
  fc.oneof({ weight: 1, arbitrary: odd }, { weight: 3, arbitrary: fc.constant(usual) });

function targets(paths: readonly string[]): fc.Arbitrary<string> {
  const parameter = fc.tuple(fc.constantFrom(...PARAMETERS), fc.constantFrom(...VALUES)).map((pair) => pair.join('='));
  const replacement = rarely<[number, string] | undefined>(
    fc.tuple(fc.nat(9), fc.constantFrom(...SEGMENTS)),
    undefined,
  );
  return fc
    .tuple(
      rarely(fc.constantFrom(...PREFIXES), ''),
      fc.constantFrom(...paths),
      replacement,
      fc.array(parameter, { maxLength: 3 }),
    )
    .map(([prefix, path, replaced, query]) => {
      const segments = path.split('/');
      if (replaced) segments[1 + (replaced[0] % segments.length)] = replaced[1];
      const joined = prefix + segments.join('/');
      return query.length === 0 ? joined : `${joined}${joined.includes('?') ? '&' : '?'}${query.join('&')}`;
    });
}

const header = fc
  .constantFrom(...Object.entries(HEADERS))
  .chain(([name, values]) =>
    fc.tuple(fc.constant(name), fc.constantFrom(...values, ...values, '', 'constructor', '\xff', LONG)),
  );

export const requests = (paths: readonly string[]): fc.Arbitrary<FuzzedRequest> =>
  fc.record({
    method: fc.constantFrom('GET', 'GET', 'GET', 'POST', 'POST', 'PUT', 'PATCH', 'DELETE', 'HEAD', 'OPTIONS', 'TRACE'),
    target: targets(paths),
    headers: fc.uniqueArray(header, { maxLength: 2, selector: ([name]) => name }),
    body: mutated(BODIES),
  });

const WEBSOCKET = [
  ['upgrade', 'websocket'],
  ['sec-websocket-version', '13'],
  ['sec-websocket-key', 'AAAAAAAAAAAAAAAAAAAAAA=='],
] as const;

/** Requests for another protocol, and CONNECT. Their body is what follows the head. */
export const upgrades = (paths: readonly string[]): fc.Arbitrary<FuzzedRequest> =>
  fc
    .tuple(
      requests(paths),
      fc.constantFrom('GET', 'GET', 'GET', 'POST', 'CONNECT'),
      fc.constantFrom<FuzzedRequest['headers']>(
        WEBSOCKET,
        WEBSOCKET.slice(0, 1),
        [['upgrade', 'SPDY/3.1']],
        [['upgrade', 'h2c']],
      ),
    )
    .map(([request, method, headers]) => ({
      ...request,
      method,
      headers: [...request.headers, ['connection', 'Upgrade'], ...headers],
    }));

export const hasBody = ({ method }: FuzzedRequest) => ['POST', 'PUT', 'PATCH', 'DELETE'].includes(method);

export function http1Bytes(request: FuzzedRequest): Buffer {
  const { method, target, headers, body } = request;
  const isUpgrade = headers.some(([name]) => name === 'upgrade');
  const isSized = hasBody(request) && !isUpgrade;
  const lines = [`${method} ${target} HTTP/1.1`, 'host: a', ...headers.map(([name, value]) => `${name}: ${value}`)];
  if (isSized) lines.push(`content-length: ${body.length}`);
  const head = Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1');
  return isSized || isUpgrade ? Buffer.concat([head, body]) : head;
}
