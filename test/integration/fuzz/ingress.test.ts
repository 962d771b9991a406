/**
 * Extreme Ingresses, Gateways, routes and Secrets, as a store may hold them, go through translation and the emitter to the real
 * `haproxy -c`. No proxy is started. SKEIN_FUZZ_SCALE multiplies the rounds; SKEIN_PROPERTY_SEED chooses others.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmod, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import type { Stored } from '../../../src/api/object.js';
import { attach } from '../../../src/api/gateway/attachment.js';
import type { Secret } from '../../../src/api/types/core-v1.js';
import type { Gateway, GRPCRoute, HTTPRoute, TLSRoute } from '../../../src/api/types/gateway-v1.js';
import type { Ingress } from '../../../src/api/types/networking-v1.js';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { atOnce } from '../../../src/base/steps.js';
import { launchedCommand } from '../../../src/platform/host/launcher.js';
import { Applier } from '../../../src/node/ingress/applier.js';
import type { Configuration } from '../../../src/node/ingress/configuration.js';
import { gatewayRoutes } from '../../../src/node/ingress/from-gateways.js';
import { routesOf } from '../../../src/node/ingress/from-ingresses.js';
import { Haproxy } from '../../../src/node/ingress/haproxy.js';
import type { RoutingTable } from '../../../src/node/ingress/routes.js';
import { mergeSteps } from '../../../src/node/ingress/sources.js';
import { makeCertificate, type Certificate } from '../ingress/harness.js';
import * as objects from './ingress-objects.js';

const SCALE = Number(process.env['SKEIN_FUZZ_SCALE'] ?? 1);
const FIRST_SEED = Number(process.env['SKEIN_PROPERTY_SEED'] ?? 1) * 1_000_000;
const ROUNDS = Math.ceil(20 * SCALE);
const PORTS = { httpPort: 80, httpsPort: 443 };

const VICTIM: Ingress = {
  metadata: { namespace: 'victim', name: 'shop', creationTimestamp: '2020-01-01T00:00:00Z' },
  spec: {
    tls: [{ hosts: [objects.VICTIM_HOST], secretName: 'own' }],
    rules: [
      {
        host: objects.VICTIM_HOST,
        http: {
          paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'shop', port: { number: 80 } } } }],
        },
      },
    ],
  },
};

const mergeTables = (ingresses: RoutingTable, gateways: RoutingTable) =>
  atOnce(mergeSteps(ingresses, gateways, { owners: new Map(), webPorts: [80, 443] }));

describe('fuzzing of Ingresses, routes and Secrets', function () {
  this.timeout(120_000 * Math.max(1, SCALE));
  let directory: string;
  let certificate: Certificate;
  let haproxy: Haproxy;

  before(async function () {
    if (spawnSync('haproxy', ['-v']).status !== 0) {
      process.stdout.write('      !! SKIPPED: haproxy is not installed\n');
      return this.skip();
    }
    directory = await mkdtemp(join(tmpdir(), 'skein-fuzz-ingress-'));
    await chmod(directory, 0o711);
    certificate = await makeCertificate(directory, objects.VICTIM_HOST);
    haproxy = new Haproxy({ clock: systemClock, command: launchedCommand }, join(directory, 'proxy'));
  });

  after(() => (directory ? rm(directory, { recursive: true, force: true }) : undefined));

  async function tableOf(seed: number) {
    const sample = async <T>(arbitrary: fc.Arbitrary<unknown>, numRuns: number) =>
      JSON.parse(JSON.stringify(await fc.sample(arbitrary, { seed, numRuns }))).map(
        (one: { metadata: object }, i: number) => ({
          ...one,
          metadata: { name: `o${i}`, ...one.metadata },
        }),
      ) as T[];
    const secrets = await sample<Secret>(objects.secret(certificate), objects.SECRET_NAMES.length);
    const secretOf = (namespace: string, name: string) =>
      namespace === 'victim' ? objects.tlsSecret(certificate) : secrets.find(({ metadata }) => metadata.name === name);
    const attached = attach({
      classes: [{ metadata: { name: 'skein' }, spec: { controllerName: 'skein.dev/gateway' } }],
      gateways: await sample<Gateway>(objects.gateway, 3),
      httpRoutes: await sample<Stored<HTTPRoute>>(objects.httpRoute, 30),
      grpcRoutes: await sample<Stored<GRPCRoute>>(objects.grpcRoute, 5),
      tlsRoutes: await sample<Stored<TLSRoute>>(objects.tlsRoute, 5),
      grants: [],
      reservedPorts: new Set(),
      labelsOf: () => ({}),
      hasService: () => true,
      secretOf,
    });
    return mergeTables(
      routesOf([VICTIM, ...(await sample<Ingress>(objects.ingress, 60))], secretOf, PORTS),
      gatewayRoutes(attached, { grants: [], addressOf: () => undefined, serviceOf: () => ({ metadata: {} }) }),
    );
  }

  async function accepted(seed: number): Promise<Configuration> {
    let last: Configuration | undefined;
    const endpoint = { ip: seed % 2 ? '192.0.2.1' : '2001:db8::1', port: 8080 };
    const applier = new Applier(
      {
        log: silentLogger,
        services: { endpointsOf: () => [endpoint], addressOf: () => endpoint },
        haproxy: {
          hasLua: () => haproxy.hasLua(),
          check: (configuration) => haproxy.check((last = configuration)),
          load: async () => undefined,
          update: () => assert.fail('nothing is running'),
        },
      },
      {
        ...PORTS,
        defaultCertificate: certificate.crt + certificate.key,
        accessLog: join(directory, 'log.sock'),
        trustedProxies: seed % 3 ? [] : ['192.0.2.0/24'],
      },
    );
    const problems = await applier.apply(await tableOf(seed));
    assert.ok(last && !problems.some(({ owner }) => owner === 'victim/shop'), `seed ${seed}`);
    return last;
  }

  it("always end in a configuration that HAProxy accepts, with no line of a user's and an older host untouched", async () => {
    let backends = 0;
    for (let seed = FIRST_SEED; seed < FIRST_SEED + ROUNDS; seed++) {
      const { files, sections, certificates } = await accepted(seed);
      const linesOf = (name: string) => (files.get(name) ?? '').split('\n');
      // Not the flag m: it begins a line at U+2028 too, which is ordinary text to HAProxy.
      for (const [name, text] of files)
        assert.doesNotMatch(text, new RegExp(`(^|[\r\n])[ \t]*${objects.MARKER}`), `seed ${seed}: ${name}`);
      const unquoted = linesOf('haproxy.cfg').map((line) => line.replaceAll(/\\'|'[^']*'/g, ''));
      assert.deepEqual(
        unquoted.filter((line) => line.split(/\s/).includes(objects.MARKER)),
        [],
        `seed ${seed}`,
      );
      const root = `443:${objects.VICTIM_HOST}/ `;
      assert.match(linesOf('prefix.map').find((line) => line.startsWith(root)) ?? '', / victim_shop_/, `seed ${seed}`);
      assert.ok(!linesOf('exact.map').some((line) => line.startsWith(root)), `seed ${seed}`);
      const passed = linesOf('passthrough.map').find((line) => line.startsWith(`443:${objects.VICTIM_HOST} `));
      assert.match(passed ?? ' inner_443', / inner_443$/, `seed ${seed}`);
      const shown = certificates.filter(
        ({ port, line }) => port === 443 && line.text.split(' ').includes(objects.VICTIM_HOST),
      );
      assert.deepEqual(
        shown.map(({ owner }) => owner),
        ['victim/shop victim/own'],
        `seed ${seed}`,
      );
      backends += sections.size;
    }
    assert.ok(backends > 20 * ROUNDS, `only ${backends} backends reached HAProxy`);
  });
});
