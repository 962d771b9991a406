import assert from 'node:assert/strict';
import type { Stream } from '@libp2p/interface';
import * as fc from 'fast-check';
import { frame, FrameReader, FrameWriter } from '../../../src/p2p/libp2p/frames.js';
import { RecentMessages } from '../../../src/p2p/libp2p/recent-messages.js';
import { formatHostPort, hostPortOf, parseHostPort, tcpMultiaddr } from '../../../src/p2p/libp2p/address.js';

describe('FrameReader', () => {
  it('finds messages however the bytes are cut', () => {
    const messages = [new Uint8Array(0), Uint8Array.of(1), new Uint8Array(300).fill(2), new Uint8Array(0)];
    const bytes = Buffer.concat(messages.map((message) => frame(message)));
    for (const step of [1, 2, 3, 5, 7, 100, 1000]) {
      const got: Uint8Array[] = [];
      const reader = new FrameReader(1000, (message) => got.push(message));
      for (let at = 0; at < bytes.length; at += step) reader.push(bytes.subarray(at, at + step));
      assert.deepEqual(
        got.map((message) => [...message]),
        messages.map((message) => [...message]),
      );
    }
  });

  it('refuses a message that is too long before it arrives', () => {
    const reader = new FrameReader(10, () => undefined);
    assert.throws(() => reader.push(frame(new Uint8Array(11)).subarray(0, 4)), /11 bytes is longer than 10/);
  });
});

describe('messages that are sent again', () => {
  /** Sends each group in one turn. Returns what arrived after the channel's name, and the bytes that it took. */
  async function transfer(groups: readonly Uint8Array[][], repeats = true) {
    const got: Uint8Array[] = [];
    let [bytes, freed] = [0, 0];
    const receive = (message: Uint8Array) => {
      got.push(Uint8Array.from(message));
      message.fill(255);
    };
    const reader = new FrameReader(2 ** 20, receive, repeats ? new RecentMessages() : undefined);
    const send = (piece: Uint8Array) => {
      bytes += piece.length;
      reader.push(Uint8Array.from(piece));
    };
    const writer = new FrameWriter((count) => (freed += count));
    const stream = Object.assign(new EventTarget(), { writeStatus: 'writable', send }) as unknown as Stream;
    writer.attach(stream, new Uint8Array(100), repeats);
    bytes = 0;
    for (const group of groups) {
      for (const message of group) writer.push(message);
      await Promise.resolve();
    }
    return { got: got.slice(1), bytes, freed };
  }

  it('cost four bytes each, unless the stream keeps no recent messages', async () => {
    const groups = Array.from({ length: 60 }, () => [new Uint8Array(300).fill(1), new Uint8Array(700).fill(2)]);
    assert.equal((await transfer(groups)).bytes, 1_000 + 120 * 4);
    assert.equal((await transfer(groups, false)).bytes, 60 * 1_000 + 120 * 4);
  });

  it('arrive unchanged among any others, and free the room that they took in the queue', async () => {
    const message = fc
      .tuple(fc.constantFrom(0, 63, 64, 100, 2_048, 2_049, 40_000), fc.nat(3))
      .map(([length, value]) => new Uint8Array(length).fill(value));
    const groups = fc.array(fc.array(message), { minLength: 5 });
    const holds = async (sent: Uint8Array[][]) => {
      const { got, freed } = await transfer(sent);
      assert.deepEqual(got, sent.flat());
      assert.equal(freed, Buffer.concat(sent.flat()).length);
    };
    await fc.assert(fc.property(groups, holds));
  });

  it('are refused if they were never sent', () => {
    const reader = new FrameReader(10, () => undefined, new RecentMessages());
    assert.throws(() => reader.push(Uint8Array.of(128, 0, 0, 0)), /no message 0/);
  });
});

describe('peer addresses', () => {
  it('are host:port pairs, also for IPv6', () => {
    for (const text of ['10.0.0.1:7443', '[fd00::1]:7443', 'node-a.example:1']) {
      const parsed = parseHostPort(text);
      assert.ok(parsed, text);
      assert.equal(formatHostPort(parsed), text);
      assert.equal(hostPortOf(tcpMultiaddr(parsed)), text);
    }
    for (const text of ['', 'host', ':1', 'a:b', '1.2.3.4:70000', 'fd00::1:7443', '[x]:1'])
      assert.equal(parseHostPort(text), undefined, text);
  });
});
