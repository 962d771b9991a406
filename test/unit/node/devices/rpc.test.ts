import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect as connectHttp2 } from 'node:http2';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { seededRandom } from '../../../../src/base/random.js';
import { authorityRepair } from '../../../../src/node/devices/authority-repair.js';
import { METHODS } from '../../../../src/node/devices/protocol.js';
import { RpcServer } from '../../../../src/node/devices/rpc.js';

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const headersFrame = (flags: number, payload: Uint8Array) =>
  Buffer.concat([Buffer.from([0, 0, payload.length, 1, flags, 0, 0, 0, 1]), payload]);
const throughRepair = (bytes: Buffer) =>
  buffer(Readable.from(Array.from(bytes, (byte) => Buffer.of(byte))).pipe(authorityRepair()));

describe("a gRPC client that sends its socket's path as the authority", () => {
  it('is answered, also when later calls take the header from the HPACK table', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-rpc-'));
    const path = join(directory, 'kubelet.sock');
    let calls = 0;
    const rpc = new RpcServer().handle(METHODS.register, () => (calls++, {}));
    const server = createServer((socket) => rpc.accept(socket)).listen(path);
    await once(server, 'listening');
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    const session = connectHttp2('http://localhost', { createConnection: () => connect(path) });
    try {
      const [socket] = await accepted;
      const closed = new Promise((resolve) => socket.once('close', resolve));
      for (let round = 0; round < 3; round++) {
        const headers = { ':method': 'POST', ':path': METHODS.register.path, 'content-type': 'application/grpc' };
        const call = session.request({ ...headers, ':authority': path, te: 'trailers' });
        const [trailers] = await once(call.end(Buffer.alloc(5)).resume(), 'trailers');
        assert.equal(trailers['grpc-status'], '0');
      }
      assert.equal(calls, 3);
      session.destroy();
      await closed;
    } finally {
      session.destroy();
      rpc.close();
      server.close();
      await rm(directory, { recursive: true, force: true });
    }
  });

  it('has it replaced in a padded frame with a priority, after other fields, however the bytes arrive', async () => {
    const [before, after] = [
      [2, 0, 0, 0, 0, 16, 0x3f, 0xe1, 0x1f, 0x83, 0x44, 1, 0x2f, 0x41],
      [0x86, 0, 0],
    ];
    const frame = (...value: number[]) =>
      Buffer.concat([PREFACE, headersFrame(0x2c, Buffer.from([...before, ...value, ...after]))]);
    assert.deepEqual(await throughRepair(frame(2, 0x2f, 0x61)), frame(1, 0x78));
  });

  it('cannot make the repair throw, or lengthen a frame', async () => {
    const random = seededRandom(1);
    const frames = Array.from({ length: 2_000 }, () => headersFrame(random.int(256), random.bytes(random.int(24))));
    const bytes = Buffer.concat([PREFACE, ...frames]);
    assert.ok((await buffer(authorityRepair().end(bytes))).length <= bytes.length);
    await assert.rejects(throughRepair(Buffer.concat([PREFACE, Buffer.alloc(9, 0xff)])), /too large/);
  });
});
