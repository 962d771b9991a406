import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { systemClock } from '../../../src/base/clock.js';
import { connectToPod } from '../../../src/node/runtime/port-forward.js';
import type { Sandbox } from '../../../src/node/runtime/runtime.js';

(process.getuid?.() === 0 ? describe : describe.skip)("port-forward to a pod's loopback (needs root)", () => {
  it('refuses more relays than the limits allow', async () => {
    const server = createServer((socket) => socket.on('error', () => undefined)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const sandbox = { ips: [], hostNetwork: false, pid: process.pid } as unknown as Sandbox;
    const connect = (ofPod: number, ofNode: number) =>
      connectToPod(systemClock, sandbox, (server.address() as AddressInfo).port, { ofPod, ofNode });
    const connection = await connect(1, 1);
    try {
      await assert.rejects(connect(1, 2), /too many connections/);
      await assert.rejects(connect(2, 1), /too many connections/);
    } finally {
      connection.destroy();
      server.close();
    }
  });

  it("passes on the server's close, after all that it sent", async () => {
    const answer = 'x'.repeat(3_000_000);
    // The client leaves without ending its side, which the server sees as a reset.
    const server = createServer((socket) => socket.on('error', () => undefined).end(answer)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    // Without an address, the relay enters the network namespace of this very process.
    const sandbox = { ips: [], hostNetwork: false, pid: process.pid } as unknown as Sandbox;
    const connection = await connectToPod(systemClock, sandbox, (server.address() as AddressInfo).port);
    try {
      assert.equal((await text(connection)).length, answer.length);
    } finally {
      connection.destroy();
      server.close();
    }
  });
});
