import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { systemClock } from '../../../../../src/base/clock.js';
import { Listener } from '../../../../../src/control/apiserver/http/listener.js';

describe('the connections of the API port', () => {
  it('makes room for another client at the cost of the one that has the most', async () => {
    const options = { host: '127.0.0.1', port: 0, feedBytes: 1, maxConnections: 3 };
    const listener = new Listener(systemClock, options, {
      request: (_request, response) => void response.end(),
      upgrade: () => undefined,
    });
    await listener.start();
    const served = async (localAddress: string) => {
      const socket = connect({ host: options.host, port: listener.address.port, localAddress });
      socket.write('GET / HTTP/1.1\r\nHost: api\r\n\r\n');
      assert.match(String(await once(socket, 'data')), /^HTTP.1.1 200/);
      return socket.resume();
    };
    try {
      const [first, second, third] = [await served('127.0.0.1'), await served('127.0.0.1'), await served('127.0.0.1')];
      const [other] = await Promise.all([served('127.0.0.2'), once(third, 'close')]);
      assert.deepEqual([first.destroyed, second.destroyed, other.destroyed], [false, false, false]);
    } finally {
      await listener.stop();
    }
  });
});
