import assert from 'node:assert/strict';
import type { Ingress } from '../../../../src/api/types/networking-v1.js';
import { routesOf } from '../../../../src/node/ingress/from-ingresses.js';

function ingress(name: string, path: string, annotations: Record<string, string>): Ingress {
  const backend = { service: { name, port: { number: 80 } } };
  const prefixed = Object.entries(annotations).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]);
  return {
    metadata: { namespace: 'ns', name, annotations: Object.fromEntries(prefixed) },
    spec: { rules: [{ host: 'web.com', http: { paths: [{ path, pathType: 'ImplementationSpecific', backend }] } }] },
  };
}

const table = (...ingresses: Ingress[]) => routesOf(ingresses, () => undefined, { httpPort: 80, httpsPort: 443 });
const optionsOf = (path: string, annotations: Record<string, string>) =>
  table(ingress('web', path, annotations)).routes[0]?.options;

describe('annotations that interact', () => {
  it('rewrite-target leaves requests alone if it equals the path', () => {
    for (const path of ['/', '/app'])
      assert.deepEqual(optionsOf(path, { 'rewrite-target': path }), optionsOf(path, {}));
    assert.deepEqual(optionsOf('/app', { 'rewrite-target': '/' })?.rewrite, { pattern: '/app', target: '/' });
  });

  it('upstream-hash-by takes precedence over load-balance in either order', () => {
    const [hash, balance] = [{ 'upstream-hash-by': '$request_uri' }, { 'load-balance': 'ewma' }];
    assert.equal(optionsOf('/', { ...hash, ...balance })?.balance, 'uri');
    assert.equal(optionsOf('/', { ...balance, ...hash })?.balance, 'uri');
  });

  it('a canary inherits the regular expression and the rewrite of the main Ingress', () => {
    const path = '/api(/|$)(.*)';
    const { routes, problems } = table(
      ingress('main', path, { 'rewrite-target': '/$2' }),
      ingress('next', path, { canary: 'true', 'canary-weight': '10' }),
    );
    assert.deepEqual(problems, []);
    assert.deepEqual(
      routes.map(({ match, options, canary }) => [match, options.rewrite?.target, canary?.targets[0]?.service]),
      [['regex', '/$2', 'ns/next']],
    );
  });
});
