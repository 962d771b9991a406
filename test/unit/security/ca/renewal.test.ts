import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { systemClock } from '../../../../src/base/clock.js';
import { systemRandom } from '../../../../src/base/random.js';
import { bundleOf, certificatesIn } from '../../../../src/platform/net/tls-renewals.js';
import { ClusterCa } from '../../../../src/security/ca/authority.js';
import { FrontProxy } from '../../../../src/security/ca/front-proxy.js';
import { exchange, fetchCa } from '../../../../src/security/ca/join-https.js';

const YEAR_MS = 365 * 86_400_000;
const inYears = (years: number) => ({
  clock: { ...systemClock, nowMs: () => Date.now() + years * YEAR_MS },
  random: systemRandom,
});
const loaded = ({ certPem, keyPem }: ClusterCa, years = 0) => ClusterCa.load(inYears(years), certPem, keyPem);
const yearsLeft = (pem: string) => Math.round((Date.parse(new X509Certificate(pem).validTo) - Date.now()) / YEAR_MS);

/** Runs `use` with the address of a server that has a certificate of `ca`, and answers with `body`. */
async function serving(ca: ClusterCa, body: string, use: (route: { address: string }) => Promise<void>) {
  const { certPem: cert, keyPem: key } = await ca.issueServing({ nodeName: 'peer', addresses: [] });
  const server = createServer({ cert, key }, (_request, response) => response.end(body)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  await use({ address: `127.0.0.1:${(server.address() as AddressInfo).port}` }).finally(() => server.close());
}

describe("the renewal of the cluster's CA", () => {
  it('adds ten years whenever a third of them is left, with the same bytes at every peer', async () => {
    const ca = await ClusterCa.create(inYears(0), 'one');
    const endsAfter = async (years: number) => certificatesIn((await loaded(ca, years)).bundlePem).map(yearsLeft);
    assert.deepEqual(await Promise.all([6, 7, 16, 17, 57].map(endsAfter)), [
      [10],
      [10, 20],
      [10, 20],
      [10, 30],
      [10, 70],
    ]);
    const [early, late] = [await loaded(ca, 7), await loaded(ca, 16)];
    assert.equal(early.bundlePem, late.bundlePem);
    const renewal = new X509Certificate(certificatesIn(late.bundlePem)[1]!);
    assert.ok(renewal.ca && renewal.verify(new X509Certificate(ca.certPem).publicKey));
  });

  for (const years of [-56, -11, -7, 5]) {
    it(`lets a machine with a token verify a cluster that was founded ${years} years from now`, async () => {
      const founded = await ClusterCa.create(inYears(years), 'one');
      const renewed = await loaded(founded);
      await serving(renewed, renewed.bundlePem, async (route) => {
        const ca = await fetchCa(systemClock, route, founded.hash);
        assert.equal((await exchange(systemClock, route, '/', undefined, { ca })).status, 200);
      });
    });
  }

  it('keeps clients working that have only the first certificate', async () => {
    const founded = await ClusterCa.create(inYears(-9.9), 'one');
    await serving(await loaded(founded), '', async (route) => {
      assert.equal((await exchange(systemClock, route, '/', undefined, { ca: founded.certPem })).status, 200);
    });
  });

  it('takes no certificate of another key for a renewal', async () => {
    const [pinned, other] = [await ClusterCa.create(inYears(0), 'one'), await ClusterCa.create(inYears(0), 'two')];
    await serving(other, bundleOf([pinned.certPem, other.certPem]), async (route) => {
      const ca = await fetchCa(systemClock, route, pinned.hash);
      await assert.rejects(exchange(systemClock, route, '/', undefined, { ca }), /unable to verify/);
    });
  });

  for (const years of [-11, 5]) {
    it(`includes the front proxy's, after a clock was off by ${years} years`, async () => {
      const deps = inYears(years);
      const proxy = new FrontProxy(deps, new Uint8Array(32));
      await proxy.credentials();
      deps.clock.nowMs = Date.now;
      assert.equal(yearsLeft((await proxy.credentials()).certPem), 1);
      assert.ok(proxy.isCurrent(await proxy.authorityPem()));
    });
  }
});
