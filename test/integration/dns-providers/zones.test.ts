import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../src/base/clock.js';
import { requireAddress } from '../../../src/base/ip-address.js';
import { seededRandom } from '../../../src/base/random.js';
import { dnsNetwork } from '../../../src/dns-providers/network.js';
import { readProviders } from '../../../src/dns-providers/settings.js';
import type { RecordChange } from '../../../src/dns-providers/zone.js';
import { pointHost } from '../../../src/features/federation/records/point-host.js';
import { startCloudflareApi } from './cloudflare-api.js';
import { providerSecret, startNameServer, type NameServer } from './name-server.js';

const network = (clock: Clock = systemClock) => dnsNetwork({ clock, random: seededRandom(1) });

function providerOf(data: Record<string, string>) {
  const { valid, problems } = readProviders([providerSecret(data)]);
  assert.ok(valid[0], problems[0]?.message);
  return valid[0];
}

const zoneOf = (data: Record<string, string>, clock?: Clock) => network(clock).zone(providerOf(data));

const change = (
  action: RecordChange['action'],
  name: string,
  type: RecordChange['type'],
  ...values: string[]
): RecordChange => ({
  action,
  name: `${name}.example.com`,
  type,
  values,
});

function zoneContract(settings: () => Record<string, string>) {
  const read = async (name: string, type: RecordChange['type']) =>
    (await (await zoneOf(settings())).read(`${name}.example.com`, type)).toSorted();
  const apply = async (...changes: RecordChange[]) => (await zoneOf(settings())).apply(changes);

  it('replaces the addresses of a host, also of a wildcard, and does so again without an error', async () => {
    for (const name of ['www', '*.apps']) {
      await apply(
        change('replace', name, 'A', '192.0.2.1', '192.0.2.2'),
        change('replace', name, 'AAAA', '2001:db8::1'),
      );
      assert.deepEqual(await read(name, 'AAAA'), ['2001:db8::1']);
      for (let round = 0; round < 2; round++)
        await apply(change('replace', name, 'A', '192.0.2.2', '192.0.2.3'), change('replace', name, 'AAAA'));
      assert.deepEqual(await read(name, 'A'), ['192.0.2.2', '192.0.2.3']);
      assert.deepEqual(await read(name, 'AAAA'), []);
    }
  });

  it('adds and removes a text beside the others of the name', async () => {
    for (const text of ['one', 'two words', 'one']) await apply(change('add', '_note', 'TXT', text));
    assert.deepEqual(await read('_note', 'TXT'), ['one', 'two words']);
    await apply(change('remove', '_note', 'TXT', 'one', 'absent'));
    assert.deepEqual(await read('_note', 'TXT'), ['two words']);
  });

  it('changes nothing if one name has a CNAME record', async () => {
    const changes = [change('replace', 'new', 'A', '192.0.2.9'), change('replace', 'alias', 'A', '192.0.2.9')];
    await assert.rejects(apply(...changes), /alias.example.com has a CNAME record/);
    assert.deepEqual(await read('new', 'A'), []);
    assert.deepEqual(await read('alias', 'A'), []);
  });
}

describe('a zone that takes RFC 2136 updates', function () {
  this.timeout(60_000);
  let names: NameServer;
  before(async () => (names = await startNameServer({ zone: 'example.com', records: ['alias CNAME ns'] })));
  after(() => names?.stop());
  const update = [change('add', '_x', 'TXT', 'x')];

  zoneContract(() => names.secretData('*'));

  it('tells whether its name servers have a record', async () => {
    const provider = providerOf(names.secretData('*'));
    assert.equal(await network().isPublished(provider, '_p.example.com', ['p']), false);
    await (await network().zone(provider)).apply([change('add', '_p', 'TXT', 'p')]);
    assert.equal(await network().isPublished(provider, '_p.example.com', ['p']), true);
    assert.deepEqual(await names.resolve('_p.example.com', 'TXT'), ['p']);
  });

  it('says why no name server can be asked for a record', async () => {
    const server = createServer((socket) => socket.resume().end()).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const nameServers = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const asked = network().isPublished(providerOf({ ...names.secretData('*'), nameServers }), '_p.example.com', ['p']);
    await assert
      .rejects(asked, { code: 'ERR_DNS_PROVIDER', message: /^no name server of example.com answers: \w/ })
      .finally(() => server.close());
  });

  it('says what is wrong with the key, the zone or the clock', async () => {
    const failing = async (data: object, clock?: Clock) =>
      (await zoneOf({ ...names.secretData('*'), ...data }, clock)).apply(update);
    await assert.rejects(failing({ tsigSecret: 'd3Jvbmc=' }), /the TSIG secret is wrong/);
    await assert.rejects(failing({ tsigKeyName: 'other' }), /does not accept this TSIG key/);
    await assert.rejects(failing({ zone: 'example.org' }), /NOTAUTH|BADKEY|REFUSED/);
    await assert.rejects(failing({}, { ...systemClock, nowMs: () => Date.now() - 3_600_000 }), /clock differs/);
    assert.deepEqual(await names.resolve('_x.example.com', 'TXT'), []);
  });

  it('believes no answer that is unsigned, wrongly signed, cut short or missing', async () => {
    const answers: [(request: Buffer) => Buffer, RegExp][] = [
      [() => Buffer.concat([Buffer.from([0, 12]), Buffer.alloc(12)]), /not signed/],
      [(request) => request, /not signed/],
      [() => Buffer.from([0, 3, 1, 2, 3]), /not a DNS message/],
      [() => Buffer.from([0, 40, 1]), /closed without an answer/],
    ];
    for (const [answer, message] of answers) {
      const server = createServer((socket) =>
        socket.on('error', () => undefined).once('data', (request: Buffer) => socket.end(answer(request))),
      );
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const zone = await zoneOf({
        ...names.secretData('*'),
        server: `127.0.0.1:${(server.address() as AddressInfo).port}`,
      });
      await assert.rejects(zone.apply(update), message).finally(() => server.close());
    }
  });
});

describe('a zone at Cloudflare', function () {
  this.timeout(60_000);
  let directory: string;
  let api: Awaited<ReturnType<typeof startCloudflareApi>>;
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-cloudflare-'));
    api = await startCloudflareApi(directory, 'example.com', [
      { name: 'alias.example.com', type: 'CNAME', content: 'example.com' },
      { name: 'hidden.example.com', type: 'A', content: '192.0.2.1', proxied: true },
    ]);
  });
  after(async () => {
    api?.stop();
    await rm(directory, { recursive: true, force: true });
  });

  zoneContract(() => api.secretData);

  it('keeps a host behind the proxy', async () => {
    await (await zoneOf(api.secretData)).apply([change('replace', 'hidden', 'A', '192.0.2.2')]);
    assert.deepEqual(
      api.records('hidden.example.com').map(({ content, proxied }) => [content, proxied]),
      [['192.0.2.2', true]],
    );
  });

  /** Time moves only when the test says so; deadlines are real. */
  const steppedClock = () => {
    const time = { ms: 0 };
    return { time, clock: { ...systemClock, monotonicMs: () => time.ms } };
  };

  it('moves a host with one call and checks many with a few, also in a zone that is too large to list', async () => {
    const hosts = Array.from({ length: 20 }, (_, i) => `h${i}.example.com`);
    const home = { protection: 'p', epoch: 1, created: '2026-01-01T00:00:00Z' };
    const round = async ({ secretData, calls }: typeof api) => {
      const [zone, before] = [await zoneOf(secretData, steppedClock().clock), calls.made];
      const results = new Set<string>();
      for (const host of hosts) results.add(await pointHost(zone, host, [requireAddress('192.0.2.1')], home));
      return [...results, calls.made - before];
    };
    assert.deepEqual(await round(api), ['changed', 24]);
    assert.deepEqual(await round(api), ['unchanged', 4]);
    const filler = Array.from({ length: 3_000 }, (_, i) => ({
      name: `f${i}.example.com`,
      type: 'A',
      content: '192.0.2.9',
    }));
    const large = await startCloudflareApi(directory, 'example.com', filler);
    try {
      assert.deepEqual(await round(large), ['changed', 62]);
      assert.deepEqual(await round(large), ['unchanged', 42]);
    } finally {
      large.stop();
    }
  });

  it("sees its own changes at once, and another cluster's after ten seconds", async () => {
    const { time, clock } = steppedClock();
    const zone = await zoneOf(api.secretData, clock);
    for (const name of ['x', 'y', 'z']) await zone.read(`${name}.example.com`, 'A');
    await zone.apply([change('replace', 'z', 'A', '192.0.2.1')]);
    assert.deepEqual(await zone.read('z.example.com', 'A'), ['192.0.2.1']);
    await (await zoneOf(api.secretData)).apply([change('replace', 'z', 'A', '192.0.2.2')]);
    time.ms += 10_000;
    assert.deepEqual(await zone.read('z.example.com', 'A'), ['192.0.2.2']);
  });

  it('makes no call for as long as a 429 asks', async () => {
    const { time, clock } = steppedClock();
    const [shared, provider] = [network(clock), providerOf(api.secretData)];
    const read = async () => (await shared.zone(provider)).read('none.example.com', 'A');
    api.calls.allowed = 0;
    await assert.rejects(read(), /too many calls/).finally(() => (api.calls.allowed = Infinity));
    const { made } = api.calls;
    time.ms += 119_000;
    await assert.rejects(read(), /too many calls/);
    assert.equal(api.calls.made, made);
    time.ms += 1_000;
    assert.deepEqual(await read(), []);
  });

  it('finds an international zone and its records', async () => {
    const name = '_x.xn--bcher-kva.example';
    const other = await startCloudflareApi(directory, name.slice(3), [{ name, type: 'TXT', content: '"x"' }]);
    assert.deepEqual(await (await zoneOf(other.secretData)).read(name, 'TXT').finally(other.stop), ['x']);
  });

  it('refuses a TTL that Cloudflare refuses', () => {
    const isValid = (ttl: string) => readProviders([providerSecret({ ...api.secretData, ttl })]).valid.length === 1;
    assert.deepEqual(['1', '10', '60', '86400', '86401'].filter(isValid), ['1', '60', '86400']);
  });

  it('says what is wrong with the token or the zone', async () => {
    const failing = async (data: object) => (await zoneOf({ ...api.secretData, ...data })).read('www.example.com', 'A');
    await assert.rejects(failing({ apiToken: 'wrong' }), /Cloudflare: Authentication error/);
    await assert.rejects(failing({ zone: 'example.org' }), /no access to a zone example.org/);
  });
});
