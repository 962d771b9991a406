import assert from 'node:assert/strict';
import { WriteBatcher } from '../../../../src/control/apiserver/front/write-batcher.js';
import { Mailbox, type FromFront, type RequestHead } from '../../../../src/control/apiserver/front/protocol.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('writes on their way to the deciding thread', () => {
  /** After so many wrote at once, and were answered. */
  async function setUp(atOnce: number) {
    const clock = new ManualClock();
    const sent: unknown[][] = [];
    const mailbox = new Mailbox<FromFront>(clock, {
      postMessage: (messages: FromFront[]) => void sent.push(messages.map((message) => message[1])),
    });
    const writes = new WriteBatcher(clock, mailbox);
    for (let i = 1; i <= atOnce; i++) writes.post(-i, {} as RequestHead);
    await clock.advance(0);
    for (let i = 1; i <= atOnce; i++) writes.ended(-i);
    sent.length = 0;
    const write = async (exchange: number) => {
      writes.post(exchange, {} as RequestHead);
      await clock.advance(0);
    };
    return { clock, sent, mailbox, writes, write };
  }

  it('go at once where one client writes', async () => {
    const { sent, writes, write } = await setUp(1);
    for (const exchange of [1, 2, 3, 4, 5]) {
      await write(exchange);
      writes.ended(exchange);
    }
    assert.deepEqual(sent, [[1], [2], [3], [4], [5]]);
  });

  it('go by halves where many do, and alone when nobody else comes', async () => {
    const { clock, sent, write } = await setUp(8);
    for (const exchange of [1, 2, 3, 4, 5]) await write(exchange);
    assert.deepEqual(sent, [[1, 2, 3, 4]]);
    await clock.advance(2);
    assert.deepEqual(sent, [[1, 2, 3, 4], [5]]);
  });

  it('are not overtaken, and hold nothing else up', async () => {
    const { clock, sent, mailbox, write } = await setUp(8);
    await write(1);
    mailbox.post(['closed', 7]);
    await clock.advance(0);
    assert.deepEqual(sent, [[1, 7]]);
    await clock.advance(100);
    assert.equal(sent.length, 1);
  });
});
