/** Where HAProxy may be told to connect. Only decisions and generated text are checked; nothing is sent. */
import assert from 'node:assert/strict';
import { ENDPOINTSLICES, SERVICES } from '../../../../src/api/resource.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { readOptions } from '../../../../src/node/ingress/annotations.js';
import { authBackendRules } from '../../../../src/node/ingress/forward-auth.js';
import { RoutingSources } from '../../../../src/node/ingress/sources.js';
import { MemoryClient } from '../../../simulator/memory-client.js';

const PORTS = { httpPort: 80, httpsPort: 443 };

for (const loopbackAuth of [false, true]) {
  describe(`auth-url with loopback addresses ${loopbackAuth ? 'allowed' : 'refused'}`, () => {
    const settings = { ...PORTS, loopbackAuth, defaultCertificate: '' };
    const read = (host: string) =>
      readOptions(new Map([['auth-url', `http://${host}/check`]]), { ...settings, owner: 'ns/web' });

    it('closes the Ingress for a link-local address in any spelling', () => {
      const canonical = ['169.254.0.1', '169.254.255.254:8080', '[fe80::1]', '[FEBF::1]', '[::ffff:a9fe:1]'];
      for (const host of [...canonical, '169.254.1', '2851995649', '0251.0376.0.1']) {
        const { options, unprotected } = read(host);
        assert.deepEqual([unprotected, options.forwardAuth], [true, undefined], host);
      }
      for (const host of canonical) assert.match(read(host).problems.join(), /link-local/, host);
    });

    it('accepts other addresses', () => {
      for (const host of ['192.0.2.1', '[2001:db8::1]']) assert.equal(read(host).options.forwardAuth?.host, host);
    });

    it('checks the address of a name after resolving it and before connecting', () => {
      const auth = read('auth.example.com').options.forwardAuth;
      assert.ok(auth);
      const text = authBackendRules(auth, settings)
        .map((rule) => rule.text)
        .join('\n');
      assert.match(text, /^acl forbidden var\(txn\.auth_ip\) -m ip .* 169\.254\.0\.0\/16 fe80::\/10$/m);
      assert.match(text, /do-resolve\(txn\.auth_ip,.*\n.* deny status 503 if .* \|\| forbidden\n.* set-dst /);
      assert.equal(text.includes('127.0.0.0/8'), !loopbackAuth);
    });
  });
}

describe('an ExternalName Service as a backend', () => {
  it('has no address, even if an EndpointSlice names it', async () => {
    const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
    const specs = { plain: {}, external: { type: 'ExternalName', externalName: 'example.com' } } as const;
    for (const [name, spec] of Object.entries(specs)) {
      const metadata = { namespace: 'ns', name, labels: { 'kubernetes.io/service-name': name } };
      await client.create(SERVICES, { metadata, spec: { ...spec, ports: [{ name: 'http', port: 80 }] } });
      await client.create(ENDPOINTSLICES, {
        metadata,
        addressType: 'IPv4',
        ports: [{ name: 'http', port: 8080 }],
        endpoints: [{ addresses: ['192.0.2.1'], conditions: { ready: true } }],
      });
    }
    const sources = new RoutingSources(
      { client, clock: systemClock, log: silentLogger },
      { ...PORTS, nodeName: 'n', reservedPorts: new Set() },
    );
    await sources.start();
    try {
      await sources.synced;
      const target = (name: string) => ({ service: `ns/${name}`, port: 80, weight: 1 });
      assert.deepEqual(sources.endpointsOf(target('plain')), [{ ip: '192.0.2.1', port: 8080 }]);
      assert.deepEqual(sources.endpointsOf(target('external')), []);
      assert.equal(sources.addressOf(target('external')), undefined);
    } finally {
      await sources.stop();
    }
  });
});
