import assert from 'node:assert/strict';
import { NodeRenewals } from '../../../src/cluster/node-renewals.js';
import type { MeshPeer } from '../../../src/p2p/peer-mesh.js';
import { ManualClock } from '../../simulator/manual-clock.js';

describe("relayed renewals of workers' Leases", () => {
  let clock: ManualClock;
  let sent: number;
  const attributes = new Map<string, Record<string, unknown>>();
  const handlers = new Map<string, (from: string, bytes: Uint8Array) => void>();
  const listeners: (() => void)[] = [];
  const cutOff = new Set<string>();

  const peersOf = (self: string) =>
    Array.from(attributes, ([id, said]) => {
      const connection = id === self || cutOff.has(id) || cutOff.has(self) ? undefined : {};
      return { id, witness: id === 'witness', attributes: said, connection } as MeshPeer;
    });

  async function start(id: string): Promise<NodeRenewals> {
    const renewals = new NodeRenewals(clock, {
      selfId: id,
      peers: () => peersOf(id),
      onChange: (listener) => (listeners.push(listener), () => undefined),
      setAttribute: (key, value) => void attributes.set(id, { [key]: value }),
      send: (to, _channel, bytes) => (sent++, handlers.get(to)?.(id, bytes), true),
      onMessage: (_channel, handler) => (handlers.set(id, handler), () => undefined),
    });
    await renewals.start();
    for (const listener of listeners) listener();
    return renewals;
  }

  beforeEach(() => {
    [clock, sent] = [new ManualClock(), 0];
    for (const state of [attributes, handlers, cutOff]) state.clear();
    listeners.length = 0;
  });

  it('reach each other peer in one message for many workers', async () => {
    const [a, b] = [await start('a'), await start('b')];
    const heard: string[] = [];
    b.onRenewal((node) => heard.push(node));
    for (let at = 0; at < 100; at++) a.relay(`w${at}`);
    await clock.advance(60_000);
    assert.deepEqual([sent, heard.length], [1, 100]);
  });

  it('are told to a peer that starts, with their time, but not as news', async () => {
    const a = await start('a');
    a.relay('w');
    await clock.advance(60_000);
    cutOff.add('b');
    const b = await start('b');
    b.onRenewal(() => assert.fail('an old renewal counts as new'));
    cutOff.clear();
    for (const listener of listeners) listener();
    assert.equal(b.renewedMs('w'), clock.nowMs() - 60_000);
  });

  it('are offered only while they would reach every member, and none has a watch', async () => {
    const [a, b] = [await start('a'), await start('b')];
    for (const id of ['witness', 'earlier']) attributes.set(id, {});
    assert.equal(a.canRelay(['a', 'b', 'witness']), true);
    for (const members of [[], ['a', 'earlier'], ['a', 'unknown']]) assert.equal(a.canRelay(members), false);
    const [first, second] = [b.requireWrites(), b.requireWrites()];
    first();
    first();
    assert.equal(a.canRelay(['a', 'b']), false);
    second();
    assert.equal(a.canRelay(['a', 'b']), true);
    cutOff.add('b');
    assert.equal(a.canRelay(['a', 'b']), false);
  });

  it('are not taken from a witness, nor from a malformed message', async () => {
    const a = await start('a');
    for (const id of ['witness', 'b']) attributes.set(id, {});
    handlers.get('a')?.('witness', Buffer.from('[["w",0]]'));
    for (const text of ['{', '{}', '[null]', '[["w"]]', '[["w",-1]]', '[["w",1e300]]'])
      handlers.get('a')?.('b', Buffer.from(text));
    assert.equal(a.renewedMs('w'), undefined);
  });
});
