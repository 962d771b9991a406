/** Links between clusters in one process, over real TLS. Time is manual: a heartbeat happens when a test asks for one. */
import assert from 'node:assert/strict';
import { buffer } from 'node:stream/consumers';
import { ApiError } from '../../../src/api/errors.js';
import { SECRETS } from '../../../src/api/resource.js';
import { systemClock } from '../../../src/base/clock.js';
import { seededRandom, systemRandom } from '../../../src/base/random.js';
import { dial } from '../../../src/features/federation/links/handshake.js';
import { MAX_CALL_BYTES, MAX_MESSAGE_BYTES } from '../../../src/features/federation/links/link.js';
import { encodeMessage, readMessage } from '../../../src/features/federation/links/messages.js';
import { parseLinkToken } from '../../../src/features/federation/links/tokens.js';
import { ADMIN, ClusterCa } from '../../../src/security/ca/authority.js';
import { parseToken, tokenFromSecret } from '../../../src/security/ca/token.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { until, linkedClusters, type ClusterOptions, type LinkedClusters } from '../../support/linked-clusters.js';

describe('links', function () {
  this.timeout(60_000);
  let clock: ManualClock;
  let world: LinkedClusters;
  const open = async (clusters: Record<string, ClusterOptions>) => {
    clock = new ManualClock();
    world = await linkedClusters(clusters, { clock });
  };
  afterEach(() => world.stop());

  /** Lets time pass slowly enough for the I/O that heartbeats cause. */
  const withHeartbeats = (condition: () => unknown, what: string) =>
    until(what, async () => (await condition()) || (await clock.advance(100), false));
  const admin = (name: string) => world.links(name).administration;
  const token = (name = 'a') => admin(name).createToken({ ttlSeconds: 60 });
  const newCa = (name: string) => ClusterCa.create({ clock: systemClock, random: systemRandom }, name);
  const serveNames = (cluster: string) => {
    for (const { links, name } of world.cluster(cluster).peers) {
      links.onRequest('who', ({ link, peer }) => `${name} called by ${peer} of ${link.name}`);
    }
  };

  describe('tokens', () => {
    beforeEach(() => open({ a: {}, b: {}, c: {} }));

    it('link both directions, and tell each side what the other grants', async () => {
      await world.link('a', 'b', { offer: ['shop'] });
      const [ab, ba] = [world.links('a').get('b')!, world.links('b').get('a')!];
      assert.deepEqual([ab.clusterId, ab.offered, ab.accepted], [world.cluster('b').id, ['shop'], []]);
      assert.deepEqual(ba.remote, { offered: ['shop'], accepted: [] });
      await admin('a').grant('b', { offered: ['shop'], withdraw: true });
      await withHeartbeats(() => ba.remote.offered.length === 0, 'b hears of it');
      assert.deepEqual(ab.offered, []);
    });

    it('work once, also when two clusters try at the same time', async () => {
      const text = await token();
      const results = await Promise.allSettled(['b', 'c'].map((name) => admin(name).add({ name: 'a', token: text })));
      assert.deepEqual(results.map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
      assert.match(String(results.find((result) => result.status === 'rejected')!.reason), /expired, was used/);
    });

    it('expire', async () => {
      const text = await token();
      await clock.advance(60_000);
      await assert.rejects(admin('b').add({ name: 'a', token: text }), /has expired/);
    });

    it('are refused with a wrong secret or by a server with another CA, and stay valid', async () => {
      const text = await token();
      const altered = (change: object) =>
        `skeinlink1.${Buffer.from(JSON.stringify({ ...parseLinkToken(text), ...change })).toString('base64url')}`;
      const add = (given: string) => admin('b').add({ name: 'a', token: given });
      await assert.rejects(add(altered({ secret: 'guess' })), /is unknown/);
      await assert.rejects(add(altered({ addresses: world.cluster('c').addresses })), /not the one in the token/);
      await assert.rejects(add(text.slice(0, -20)), /damaged/);
      await assert.rejects(admin('a').add({ name: 'self', token: text }), /from this cluster/);
      await add(text);
    });

    it('are not join tokens, and their secret is not stored', async () => {
      const text = await token();
      assert.throws(() => parseToken(text, clock.nowMs()));
      assert.throws(() => parseLinkToken('skein1.abc'), /not a link token/);
      const [secret] = (await world.client('a').list(SECRETS)).items;
      assert.equal(tokenFromSecret(secret!), undefined);
      assert.ok(!Buffer.from(secret!.data!['record']!, 'base64').includes(parseLinkToken(text).secret));
    });

    it('cannot replace a link, or grant a system namespace', async () => {
      await world.link('a', 'b');
      await assert.rejects(admin('b').add({ name: 'again', token: await token() }), /already linked as "a"/);
      await assert.rejects(admin('b').add({ name: 'a', token: await token('c') }), /already exists/);
      await admin('b').remove('a');
      await assert.rejects(admin('b').add({ name: 'a', token: await token() }), /remove the link on both sides/);
      await assert.rejects(admin('a').grant('b', { offered: ['kube-system'] }), /system namespace/);
    });
  });

  describe('calls', () => {
    beforeEach(async () => {
      await open({ a: { peers: 2, reachable: 1 }, b: { peers: 2, reachable: 0 } });
      await world.link('a', 'b');
    });

    it('go from any peer to any peer when only one machine is reachable', async () => {
      serveNames('a');
      serveNames('b');
      for (const [from, to] of ['ab', 'ba'] as const as readonly string[]) {
        for (const [i, j] of ['00', '01', '10', '11']) {
          const answer = await world
            .links(from!, Number(i))
            .get(to!)!
            .request('who', {}, { peer: `${to}-${j}` });
          assert.equal(answer, `${to}-${j} called by ${from}-${i} of ${from}`);
        }
      }
      await assert.rejects(world.links('a').get('b')!.request('who', {}, { peer: 'b-9' }), { code: 503 });
    });

    it('carry a stream with half-close through the other peers', async () => {
      world.links('a', 1).onStream('echo', () => (stream) => stream.pipe(stream));
      const stream = await world.links('b', 1).get('a')!.openStream('echo', {}, { peer: 'a-1' });
      const data = Buffer.alloc(3_000_000, seededRandom(2).bytes(251));
      assert.ok((await buffer(stream.end(data))).equals(data));
    });

    it('report refusals, unknown methods, oversized messages and timeouts, and hide other errors', async () => {
      const [server, link] = [world.links('a'), world.links('b').get('a')!];
      server.onStream('no', () => Promise.reject(new ApiError(403, 'Forbidden', 'not offered\u001b')));
      server.onRequest('bug', () => Promise.reject(new Error('a secret')));
      server.onRequest('large', () => 'x'.repeat(MAX_MESSAGE_BYTES));
      const [called, gone] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      server.onRequest('hang', ({ signal }) => {
        signal.addEventListener('abort', () => gone.resolve());
        called.resolve();
        return gone.promise;
      });
      await assert.rejects(link.openStream('no', {}), { code: 403, message: 'not offered?' });
      await assert.rejects(link.request('bug', {}), { code: 500, message: 'internal error in the linked cluster' });
      await assert.rejects(link.request('newer', {}), { code: 501 });
      await assert.rejects(link.request('large', {}), { code: 413 });
      await assert.rejects(link.request('bug', 'x'.repeat(MAX_CALL_BYTES)), { code: 413 });
      const hanging = assert.rejects(link.request('hang', {}, { timeoutMs: 100 }), { code: 504 });
      await called.promise;
      await clock.advance(100);
      await Promise.all([hanging, gone.promise]);
    });

    it('are not taken from a witness of the cluster', async () => {
      serveNames('a');
      const header = { kind: 'request', method: 'who', from: 'b-0' };
      const ask = async (witness: boolean) => {
        const stream = await world.cluster('a').mesh.join(`member-${witness}`, witness).openStream('a-0', 'link');
        stream.write(encodeMessage({ clusterId: world.cluster('b').id, direction: 'in', header }));
        stream.write(encodeMessage({}));
        return readMessage(stream);
      };
      assert.deepEqual(await ask(false), { result: 'a-0 called by b-0 of b' });
      await assert.rejects(ask(true));
    });

    it('are refused while too many are being handled, also if their callers have gone', async () => {
      const [link, done] = [world.links('b').get('a')!, Promise.withResolvers<void>()];
      let handled = 0;
      world.links('a').onRequest('slow', () => (handled++, done.promise));
      let refusal: unknown;
      while (!refusal && handled < 20) {
        const [before, abort] = [handled, new AbortController()];
        link.request('slow', 'x'.repeat(60_000), { signal: abort.signal }).catch((error: unknown) => {
          if (error instanceof ApiError) refusal = error.code;
        });
        await until('the call has arrived', () => handled > before || refusal);
        abort.abort();
      }
      assert.deepEqual([refusal, handled], [429, 5]);
      done.resolve();
      await link.request('slow', 'x'.repeat(60_000));
    });

    it('end when the link is removed, and every peer of the other side says so', async () => {
      world.links('a').onStream('idle', () => () => undefined);
      const link = world.links('b').get('a')!;
      const broken = assert.rejects(buffer(await link.openStream('idle', {})));
      await admin('a').remove('b');
      await broken;
      await withHeartbeats(() => link.record.unlinked, 'b has stored it');
      const { links } = await world.cluster('b').addPeer(false);
      assert.deepEqual(links.warnings(), ['link a: the other cluster has removed the link: remove it here too']);
      assert.deepEqual([link.summary().connected, link.summary().unlinked], [false, true]);
      await assert.rejects(link.request('who', {}), { code: 503 });
    });
  });

  it('count as removed until the other cluster has the link again, as after a restore', async () => {
    await open({ a: {}, b: {} });
    await world.link('a', 'b');
    const link = world.links('b').get('a')!;
    const { metadata, ...secret } = await world.client('a').get(SECRETS, 'kube-system', 'skein-link-b');
    await admin('a').remove('b');
    await withHeartbeats(() => link.record.unlinked, 'b has stored it');
    const restored = { namespace: 'kube-system', name: 'skein-link-b', labels: metadata.labels! };
    await world.client('a').create(SECRETS, { ...secret, metadata: restored });
    await withHeartbeats(() => link.isConnected() && !link.isUnlinked, 'the link is back');
  });

  it('are not taken for removed when a peer stops, or when the removal cannot be told', async () => {
    await open({ a: {}, b: {}, c: {} });
    await world.link('a', 'b');
    await world.link('a', 'c');
    world.cut('b');
    await until('a has lost b', () => world.links('a').get('b')!.sessions.isEmpty);
    await admin('a').remove('b');
    await until('the link is gone', () => !world.links('a').get('b'));
    world.heal('b');
    await withHeartbeats(() => /has no link to this one/.test(world.links('b').warnings().join()), 'b warns');
    await world.cluster('a').peers[0]!.stop();
    await until('c has lost a', () => world.links('c').get('a')!.sessions.isEmpty);
    assert.deepEqual(
      ['b', 'c'].map((name) => world.links(name).get('a')!.isUnlinked),
      [false, false],
    );
  });

  it('connect three clusters without passing anything on', async () => {
    await open({ a: {}, b: {}, c: {} });
    await world.link('a', 'b');
    await world.link('a', 'c');
    serveNames('a');
    assert.equal(await world.links('b').get('a')!.request('who', {}), 'a-0 called by b-0 of b');
    assert.equal(await world.links('c').get('a')!.request('who', {}), 'a-0 called by c-0 of c');
    assert.equal(world.links('b').list().length, 1);
  });

  it('learn of a new peer, and go on through it when the first is gone', async () => {
    await open({ a: {}, b: { reachable: 0 } });
    await world.link('a', 'b');
    await world.cluster('a').addPeer();
    serveNames('a');
    const link = world.links('b').get('a')!;
    await withHeartbeats(() => link.record.remote.addresses.length === 2, 'b has stored the address');
    await world.cluster('a').peers[0]!.stop();
    const answer = () => link.request('who', {}).catch(() => '');
    await withHeartbeats(async () => (await answer()) === 'a-1 called by b-0 of b', 'the new peer answers');
  });

  it('count silence during a cut, and connect again after it', async () => {
    await open({ a: {}, b: {} });
    await world.link('a', 'b');
    const link = world.links('b').get('a')!;
    world.cut('a');
    await withHeartbeats(() => link.silentMs() >= 12_000, 'the link is silent');
    assert.equal(link.isConnected(), false);
    world.heal('a');
    await withHeartbeats(() => link.isConnected(), 'the link is back');
  });

  describe('trust', () => {
    beforeEach(async () => {
      await open({ a: {}, b: {}, c: {} });
      await world.link('a', 'b');
      await world.link('a', 'c');
    });
    const dialAsB = async (tls: { key: string; cert: string }, greeting: object = {}) => {
      const [a, b] = [world.cluster('a'), world.cluster('b')];
      const trust = () => ({ ...tls, ca: a.ca.certPem });
      const { signal } = new AbortController();
      (await dial(a.addresses[0]!, { from: b.id, to: a.id, ...greeting }, trust, signal)).socket.destroy();
    };

    it("takes only a peer's certificate of the pinned CA", async () => {
      const { ca, peers } = world.cluster('b');
      await dialAsB(peers[0]!.tls);
      await assert.rejects(dialAsB(world.cluster('c').peers[0]!.tls));
      for (const { keyPem, certPem } of [
        await ca.issueClient(ADMIN),
        await ca.issueClient({ commonName: 'system:node:b-0', organizations: ['system:nodes'] }),
        await ca.issueServing({ nodeName: 'worker', addresses: [] }),
      ]) {
        await assert.rejects(dialAsB({ key: keyPem, cert: certPem }));
      }
    });

    it('agrees on a version with a newer release, or says that there is none', async () => {
      const { tls } = world.cluster('b').peers[0]!;
      await dialAsB(tls, { versions: [1, 2], unknown: true });
      await assert.rejects(dialAsB(tls, { versions: [2] }), /no link protocol in common/);
    });

    it('follows a key rotation that happened during a cut, by the cross-signed CA', async () => {
      const b = world.cluster('b');
      const [old, ca] = [b.peers[0]!.tls, await newCa('next')];
      const next = await b.issue('b-0', ca);
      world.cut('b');
      b.peers[0]!.tls = { ...next, cert: `${next.cert}\n${await b.ca.crossSign(ca.certPem)}` };
      world.heal('b');
      const link = world.links('a').get('b')!;
      await withHeartbeats(() => link.record.remote.ca.trim() === ca.certPem.trim(), 'a pins the new CA alone');
      await assert.rejects(dialAsB(old));
    });

    it('follows a key rotation, and then refuses the old key', async () => {
      const peer = world.cluster('b').peers[0]!;
      const [old, unused] = [peer.tls, await admin('b').createToken({ ttlSeconds: 3_600 })];
      const next = await world.cluster('b').issue('b-0', await newCa('next'));
      const link = world.links('a').get('b')!;
      const pins = (count: number) => () => link.record.remote.ca.split('BEGIN').length - 1 === count;
      peer.tls = { ...old, ca: `${old.ca}\n${next.ca}` };
      await withHeartbeats(pins(2), 'a pins both CAs');
      peer.tls = next;
      await withHeartbeats(pins(1), 'a pins the new CA alone');
      await assert.rejects(dialAsB(old));
      serveNames('b');
      await withHeartbeats(() => link.request('who', {}).catch(() => false), 'b answers with its new key');
      await assert.rejects(admin('c').add({ name: 'b', token: unused }), /not the one in the token/);
    });
  });
});
