/** DNS-01 challenges for hosts that resolve through a wildcard record, on a real name server. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { requireAddress } from '../../../src/base/ip-address.js';
import { seededRandom } from '../../../src/base/random.js';
import { chooseDnsHosts, dnsChallenges } from '../../../src/control/controllers/gateway/acme/dns-challenges.js';
import { dnsNetwork } from '../../../src/dns-providers/network.js';
import { readProviders, type DnsProvider } from '../../../src/dns-providers/settings.js';
import { pointHost } from '../../../src/features/federation/records/point-host.js';
import { providerSecret, startNameServer, type NameServer } from './name-server.js';

describe('a DNS-01 challenge below a wildcard record', function () {
  this.timeout(60_000);
  const network = dnsNetwork({ clock: systemClock, random: seededRandom(1) });
  let names: NameServer;
  let provider: DnsProvider;

  before(async () => {
    const records = ['* A 192.0.2.1', '* AAAA 2001:db8::1', 'own A 192.0.2.1', '*.own A 192.0.2.1'];
    names = await startNameServer({
      zone: 'example.com',
      records: [...records, '*.lan A 10.0.0.1', '*.cdn CNAME own'],
    });
    provider = readProviders([providerSecret(names.secretData('*'))]).valid[0] ?? assert.fail('no provider');
  });
  after(() => names?.stop());

  const full = (name: string) => `${name}.example.com`;
  const providersOf = (...hosts: string[]) => new Map(hosts.map((host) => [full(host), provider]));
  const addressesOf = async (name: string) => (await names.resolve(full(name), 'A')).join();
  const exists = async (name: string) => (await (await network.zone(provider)).wildcardFor(full(name))).length === 0;

  async function publish(answer: string, ...hosts: string[]) {
    const deps = { clock: systemClock, log: { ...silentLogger, warn: (text: string) => assert.fail(text) } };
    const challenges = dnsChallenges(deps, network, providersOf(...hosts), new AbortController().signal);
    await challenges.publish(new Map(hosts.map((host, i) => [full(host), `${answer}${i}`])));
    return challenges;
  }

  it('is avoided for a public host, unless HTTP-01 has just failed', async () => {
    const providers = providersOf('shop', 'a.cdn', 'own', 'a.lan', '*.apps');
    assert.deepEqual(await chooseDnsHosts(network, providers, 0), ['own', 'a.lan', '*.apps'].map(full));
    assert.deepEqual(await chooseDnsHosts(network, providers, 1), [...providers.keys()]);
  });

  it('leaves the host, its neighbours and the names below it their addresses, and leaves nothing behind', async () => {
    const challenges = await publish('answer', 'shop', 'a.b', '*.apps', 'apps', 'a.cdn');
    for (const name of ['shop', 'x.shop', 'a.b', 'b', 'c.b', 'apps', 'x.apps', 'a.cdn'])
      assert.equal(await addressesOf(name), '192.0.2.1', name);
    assert.deepEqual(await names.resolve(full('shop'), 'AAAA'), ['2001:db8::1']);
    assert.ok((await names.resolve(full('_acme-challenge.a.cdn'), 'TXT')).includes('answer4'));
    assert.ok(await exists('shop'));
    await challenges.clear();
    for (const name of ['shop', 'b', 'apps', 'a.cdn']) assert.equal(await exists(name), false, name);
  });

  it('leaves the copies to the last of two orders', async () => {
    const [first, second] = [await publish('first', 'twice'), await publish('second', 'twice')];
    await first.clear();
    assert.equal(await addressesOf('twice'), '192.0.2.1');
    await second.clear();
    assert.equal(await exists('twice'), false);
  });

  it("does not remove a host's own records, which equal the wildcard's", async () => {
    const challenges = await publish('answer', 'own', 'moved');
    const home = { protection: 'p', epoch: 1, created: '2026-01-01T00:00:00Z' };
    await pointHost(await network.zone(provider), full('moved'), [requireAddress('192.0.2.1')], home);
    await challenges.clear();
    for (const name of ['own', 'x.own', 'moved']) assert.equal(await addressesOf(name), '192.0.2.1', name);
  });
});
