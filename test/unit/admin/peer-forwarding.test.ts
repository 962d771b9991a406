import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { duplexPair, Readable } from 'node:stream';
import { PeerForwarder } from '../../../src/admin/peer-forwarding.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { eventually } from '../../support/eventually.js';

describe('a request for a witness that this peer is not connected to', () => {
  async function ask(voters: string[]) {
    const clock = new ManualClock();
    const peers: object[] = [];
    const openStream = () => {
      const [here, there] = duplexPair();
      there.resume().write('{"status":200,"body":{"build":"b"}}\n');
      return Promise.resolve(here);
    };
    const forwarder = new PeerForwarder({
      clock,
      mesh: { peers: () => peers, openStream },
      servers: { api: () => undefined },
      replica: {
        get: () => undefined,
        view: { voters },
        registry: { peers: [{ id: 'id', name: 'w', witness: true }] },
      },
    } as never);
    const arrived = Promise.withResolvers<void>();
    const server = createServer((request, response) => {
      const call = { request, response, url: new URL('http://peer'), rest: 'w/skein/v1/upgrade' };
      forwarder
        .forward({ ...call, upload: Readable.from([]) } as never)
        .catch((error: Error) => response.end(error.message));
      arrived.resolve();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const answer = fetch(`http://127.0.0.1:${(server.address() as { port: number }).port}`)
      .then((response) => response.text())
      .finally(() => server.close());
    await arrived.promise;
    const afterSomeTime = async () => {
      let text = '';
      void answer.then((value) => (text = value));
      await eventually('it is answered', 10_000, () => text, { pollMs: 1, between: () => clock.advance(1_000) });
      return text;
    };
    const connect = () => peers.push({ id: 'id', name: 'w', witness: true, connection: {} });
    return { answer, afterSomeTime, connect };
  }

  it('waits for the connection if the sequencer has one', async () => {
    const { afterSomeTime, connect } = await ask(['id']);
    connect();
    assert.equal(await afterSomeTime(), '{"build":"b"}');
  });

  it('fails if that connection does not come', async () => {
    assert.match(await (await ask(['id'])).afterSomeTime(), /cannot reach the peer w: it is not connected/);
  });

  it('fails at once if the witness is away', async () => {
    assert.match(await (await ask([])).answer, /cannot reach the peer w: it is not connected/);
  });
});
