import assert from 'node:assert/strict';
import { newPeerKey } from '../../../src/p2p/libp2p/identity.js';
import { Instances, SECOND_INSTANCE, type SaidInstance } from '../../../src/p2p/libp2p/instances.js';
import type { Libp2pTransport } from '../../../src/p2p/libp2p/transport.js';
import type { PeerId } from '../../../src/p2p/transport.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { libp2pPeer, openAdmission, until } from '../../contract/transport/libp2p-peers.js';

describe('a second instance of a peer', () => {
  const made: Libp2pTransport[] = [];
  afterEach(() => Promise.all(made.splice(0).map((transport) => transport.stop())));

  async function peer(privateKey: Uint8Array, instance: SaidInstance, other?: Libp2pTransport) {
    const transport = await libp2pPeer(instance.id, {
      privateKey,
      admission: {
        ...openAdmission,
        hello: (self) => Buffer.from(JSON.stringify({ ...self, instance })),
        instanceIn: (hello) => (JSON.parse(Buffer.from(hello).toString()) as { instance: SaidInstance }).instance,
      },
    });
    made.push(transport);
    await transport.start();
    if (other) transport.addAddresses(other.self);
    return transport;
  }
  const isToldSo = (one: Libp2pTransport) => one.refusals().some(({ reason }) => reason === SECOND_INSTANCE);

  it('is refused and told why, while the original keeps its connection', async () => {
    const [key, other] = [await newPeerKey(), await peer(await newPeerKey(), { id: 'other', uptimeMs: 0 })];
    const original = await peer(key, { id: 'original', uptimeMs: 900_000 }, other);
    await until('the original connects', () => other.peers().length === 1 && original.peers().length === 1);
    let drops = 0;
    other.subscribe({ onConnected: () => undefined, onDisconnected: () => drops++ });
    const clone = await peer(key, { id: 'clone', uptimeMs: 20_000 }, other);
    await until('the clone is told', () => isToldSo(clone));
    assert.deepEqual([drops, other.peers()[0]?.name, isToldSo(original)], [0, 'original', false]);
  });

  it('gives way to the original although it connected first', async () => {
    const [key, other] = [await newPeerKey(), await peer(await newPeerKey(), { id: 'other', uptimeMs: 0 })];
    const clone = await peer(key, { id: 'clone', uptimeMs: 20_000 }, other);
    await until('the clone connects', () => other.peers().length === 1);
    const original = await peer(key, { id: 'original', uptimeMs: 900_000 }, other);
    await until('the clone is told', () => isToldSo(clone));
    assert.deepEqual([other.peers()[0]?.name, isToldSo(original)], ['original', false]);
  });

  it('is not seen in a restart, nor in a reboot whose old connection lingers', async () => {
    const [clock, id] = [new ManualClock(), 'peer' as PeerId];
    const instances = new Instances(clock, () => undefined);
    instances.admitted(id, { id: 'first', uptimeMs: 900_000 });
    assert.equal(instances.refusal(id, { id: 'first', uptimeMs: 900_000 }), undefined);
    assert.match(instances.refusal(id, { id: 'second', uptimeMs: 9_000 }) ?? '', /being checked/);
    await clock.advance(2_000);
    assert.equal(instances.refusal(id, { id: 'second', uptimeMs: 11_000 }), undefined);
  });
});
