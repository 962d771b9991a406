import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Server } from 'node:http';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { silentLogger } from '../../../src/base/log.js';
import { CLIENT_PORTS, loopbackAddressOf, TUNNEL_PORT } from '../../../src/volumes/nfs/plan.js';
import { NfsTunnel } from '../../../src/volumes/nfs/tunnel.js';
import { waiter } from '../../support/eventually.js';
import { clientAt, portOf, serveMethods } from '../../support/node-calls.js';

const until = waiter(8_000);
const RESET = { code: 'ECONNRESET' };

describe("the tunnel to a volume's NFS server", () => {
  const volume = `tunnel-${process.pid}`;
  const host = loopbackAddressOf(volume);
  let localPort: number = CLIENT_PORTS.first;
  let server: Server;
  let tunnel: NfsTunnel;
  /** One for each connection at the server, which echoes what it gets. */
  let ends: AbortSignal[];

  before(function () {
    if (process.getuid?.() !== 0) this.skip();
  });

  beforeEach(async () => {
    ends = [];
    server = await serveMethods({
      'nfs.connect': (_, { data, signal }) => (ends.push(signal), Promise.resolve({ term: '3', content: data })),
    });
    tunnel = new NfsTunnel({ log: silentLogger, calls: clientAt(() => portOf(server)), serverOf: () => 'a' }, volume);
    await tunnel.listen();
  });

  afterEach(() => {
    tunnel.close();
    server.close().closeAllConnections();
  });

  async function connected(): Promise<Socket> {
    const client = connect({ host, port: TUNNEL_PORT, localAddress: host, localPort: localPort++ });
    client.write('x');
    await once(client, 'data');
    return client;
  }

  const bothEndsClosed = () => until(() => tunnel.isIdle && ends.every(({ aborted }) => aborted));

  it('carries bytes both ways until the client ends', async () => {
    const client = await connected();
    let received = 0;
    client.on('data', (chunk: Buffer) => (received += chunk.length)).write(Buffer.alloc(2 ** 20));
    await until(() => received === 2 ** 20);
    assert.deepEqual([tunnel.known, tunnel.isIdle], [{ node: 'a', term: 3 }, false]);
    client.end();
    await bothEndsClosed();
  });

  it('refuses a client without a privileged port', async () => {
    await assert.rejects(text(connect({ host, port: TUNNEL_PORT })), RESET);
    assert.equal(ends.length, 0);
  });

  it('resets the client when the volume moves, or the connection to its server breaks', async () => {
    for (const cut of [() => tunnel.leadTo('b'), () => server.closeAllConnections()]) {
      const rest = text(await connected());
      cut();
      await assert.rejects(rest, RESET);
      await bothEndsClosed();
    }
  });
});
