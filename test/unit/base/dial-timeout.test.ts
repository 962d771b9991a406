import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createWebServer, request } from 'node:http';
import { request as secureRequest } from 'node:https';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { dialWithin } from '../../../src/base/dial-timeout.js';
import { PATIENCE } from '../../support/patience.js';

describe('a connection to a node', () => {
  let server: Server;
  const listening = async (one: Server) => {
    server = one.listen(0, '127.0.0.1');
    await once(server, 'listening');
    return { host: '127.0.0.1', port: (server.address() as AddressInfo).port, agent: false };
  };
  afterEach(() => server.close());

  it('is given up when nobody answers', async () => {
    const sockets: { destroy(): void }[] = [];
    const target = await listening(createServer((socket) => sockets.push(socket)));
    const asked = dialWithin(secureRequest(target), 30);
    asked.end();
    const [error] = (await once(asked, 'error')) as [Error];
    assert.equal(error.message, 'i/o timeout');
    for (const socket of sockets) socket.destroy();
  });

  it('may be silent as long as it likes once it is there', async () => {
    const web = createWebServer((_request, response) => {
      const answer = () => response.end('late');
      setTimeout(answer, 120 * PATIENCE);
    });
    const target = await listening(web);
    const asked = dialWithin(request(target), 30 * PATIENCE);
    asked.end();
    const [response] = (await once(asked, 'response')) as [{ statusCode: number; resume(): void }];
    response.resume();
    assert.equal(response.statusCode, 200);
  });
});
