import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { Membership } from '../../../src/p2p/membership.js';
import { MeshDirectory } from '../../../src/p2p/mesh-directory.js';
import { libp2pPeer, until } from '../../contract/transport/libp2p-peers.js';

describe('the mesh as other parts of the agent use it', function () {
  this.timeout(60_000);
  const stops: (() => Promise<void>)[] = [];
  afterEach(async () => {
    for (const stop of stops.splice(0).toReversed()) await stop();
  });

  async function start(name: string, removed = new Set<string>()) {
    const transport = await libp2pPeer(name);
    const membership = new Membership({ clock: systemClock, log: silentLogger }, transport, { timeoutMs: 60_000 });
    const mesh = new MeshDirectory({ transport, membership, isRemoved: (id) => removed.has(id), isOwn: () => true });
    for (const service of [membership, mesh, transport]) {
      await service.start();
      stops.push(() => service.stop());
    }
    return { transport, mesh, removed, peer: (other: string) => mesh.peers().find((one) => one.name === other) };
  }

  async function pair() {
    const [a, b] = [await start('a'), await start('b')];
    const [lower, higher] = a.mesh.selfId < b.mesh.selfId ? [a, b] : [b, a];
    lower.transport.addAddresses(higher.transport.self);
    await until('connected', () => [a.peer('b'), b.peer('a')].every((peer) => peer?.connection?.rttMs !== undefined));
    return { a, b };
  }

  it('shows attributes, observed addresses and the connection of a peer until it is removed', async () => {
    const { a, b } = await pair();
    b.mesh.setAttribute('tunnel', 'key');
    await until('the attribute', () => a.peer('b')?.attributes['tunnel'] === 'key');
    await until('the observed address', () => a.peer('b')?.observedHosts.join() === '127.0.0.1');
    assert.equal(a.peer('b')?.connection?.remoteHost, '127.0.0.1');
    a.removed.add(b.mesh.selfId);
    assert.equal(a.peer('b'), undefined);
  });

  it('does not let a neighbour fill its attributes with an observed address', async () => {
    const { a, b } = await pair();
    const report = (host: string) => b.mesh.send(a.mesh.selfId, 'observed-address', Buffer.from(host));
    const seen = new Set<string>();
    a.mesh.onChange(() => seen.add(String(a.peer('a')?.attributes['observed'])));
    report(`fe80::1%${'x'.repeat(3_900)}`);
    report('192.0.2.7');
    await until('the last report', () => seen.has('192.0.2.7'));
    assert.ok(![...seen].some((hosts) => hosts.includes('%')));
  });

  it('carries a stream that is larger than all buffers in both directions', async () => {
    const { a, b } = await pair();
    b.mesh.onStream('echo', (_from, stream) => stream.pipe(stream));
    const stream = await a.mesh.openStream(b.mesh.selfId, 'echo');
    const sent = randomBytes(12 * 1024 * 1024);
    stream.end(sent);
    assert.ok(sent.equals(await buffer(stream)));
  });

  it('destroys a stream without a handler, and one whose connection ends', async () => {
    const { a, b } = await pair();
    await assert.rejects(buffer(await a.mesh.openStream(b.mesh.selfId, 'unknown')));
    b.mesh.onStream('hang-up', () => b.transport.hangUp(a.transport.self.id));
    await assert.rejects(buffer(await a.mesh.openStream(b.mesh.selfId, 'hang-up')));
  });
});
