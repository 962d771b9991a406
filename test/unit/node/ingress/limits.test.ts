import assert from 'node:assert/strict';
import type { Ingress } from '../../../../src/api/types/networking-v1.js';
import { silentLogger } from '../../../../src/base/log.js';
import { Applier } from '../../../../src/node/ingress/applier.js';
import { routesOf } from '../../../../src/node/ingress/from-ingresses.js';
import { applyNamespaceLimits } from '../../../../src/node/ingress/namespace-limits.js';

const PORTS = { httpPort: 80, httpsPort: 443 };
const times = (count: number, make: (i: number) => string) => Array.from({ length: count }, (_, i) => make(i));

function ingress(name: string, paths: readonly string[], annotations: Record<string, string> = {}): Ingress {
  const backend = { service: { name, port: { number: 80 } } };
  const prefixed = Object.entries(annotations).map(([key, value]) => [`ingress.skein.dev/${key}`, value]);
  return {
    metadata: { namespace: 'ns', name, annotations: Object.fromEntries(prefixed) },
    spec: {
      rules: [{ host: `${name}.com`, http: { paths: paths.map((path) => ({ path, pathType: 'Prefix', backend })) } }],
    },
  };
}

function served(one: Ingress, htpasswd = '') {
  const secret = { metadata: {}, data: { auth: Buffer.from(htpasswd).toString('base64') } };
  const { routes, problems } = applyNamespaceLimits(routesOf([one], () => secret, PORTS));
  return { routes, problem: problems[0]?.message ?? '' };
}

describe('limits of Ingresses', () => {
  it('refuse aliases and paths that multiply to too many routes', () => {
    const aliases = times(5000, (i) => `a${i}.com`).join();
    const { routes, problem } = served(
      ingress(
        'web',
        times(5000, (i) => `/${i}`),
        { 'server-alias': aliases },
      ),
    );
    assert.deepEqual(routes, []);
    assert.match(problem, /more than 10000 routes/);
  });

  it('keep 200 patterns of a namespace on one host', () => {
    const { routes, problem } = served(
      ingress(
        'web',
        times(250, (i) => `/${i}/.*`),
        { 'use-regex': 'true' },
      ),
    );
    assert.equal(routes.length, 200);
    assert.match(problem, /more than 200 regular expressions/);
  });

  it('close an Ingress whose passwords take too long to hash', () => {
    const web = ingress('web', ['/'], { 'auth-type': 'basic', 'auth-secret': 'users' });
    const isClosed = (htpasswd: string) => served(web, htpasswd).routes[0]?.options.closed === true;
    const many = times(100, (i) => `u${i}:$2y$12$x`).join('\n');
    assert.deepEqual(['a:$2y$12$x', 'a:$2y$13$x', 'a:$6$rounds=999999999$x$y', many].map(isClosed), [
      false,
      true,
      true,
      true,
    ]);
  });
});

describe('an error of HAProxy that names no line', () => {
  const apply = (rejects: (configuration: string) => boolean) =>
    new Applier(
      {
        log: silentLogger,
        services: { endpointsOf: () => [], addressOf: () => undefined },
        haproxy: {
          hasLua: async () => true,
          check: async ({ files }) =>
            rejects(files.get('haproxy.cfg') ?? '') ? { ok: false, reason: 'no', owners: new Map() } : { ok: true },
          load: async () => undefined,
          update: async (_, wanted) => wanted,
        },
      },
      { ...PORTS, defaultCertificate: '' },
    ).apply(
      routesOf(
        times(9, (i) => `web${i}`).map((name) => ingress(name, ['/'])),
        () => undefined,
        PORTS,
      ),
    );

  it('is traced to the objects that cause it', async () => {
    const problems = await apply((text) => /backend ns_web[38]_/.test(text));
    assert.deepEqual(
      problems.map(({ owner }) => owner),
      ['ns/web3', 'ns/web8'],
    );
  });

  it('is blamed on no object if it happens without any', () =>
    assert.rejects(
      apply(() => true),
      { code: 'ERR_HAPROXY' },
    ));
});
