/** Connections that stay open while a client does many things on them: what the server keeps must not grow with their age. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Duplex, getDefaultHighWaterMark, PassThrough } from 'node:stream';
import { seededRandom, type Random } from '../../../src/base/random.js';
import {
  controlFrame,
  dataFrame,
  FrameDecoder,
  FrameType,
  streamIdOf,
  words,
} from '../../../src/platform/net/spdy/frames.js';
import { HeaderEncoder } from '../../../src/platform/net/spdy/headers.js';
import { PARTNER_WAIT_MS, servePortForward } from '../../../src/node/kubelet/streaming/port-forward.js';
import { serveRemoteCommand } from '../../../src/node/kubelet/streaming/remote-command.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { synStream } from '../node/kubelet/streaming/spdy-client.js';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';
import { retainedBytes, times } from './growth.js';

const MAX_GROWTH_BYTES = 4 << 20;
const NO_HEAD = Buffer.alloc(0);
const EXEC = { stdin: true, stdout: true, stderr: false, tty: false };
const neverEnds = () => new Promise<never>(() => undefined);

/** The client's side of a SPDY connection. It remembers nothing of its streams but which ones the server has reset. */
class SpdyPeer {
  readonly socket: Duplex;
  onReset: (id: number) => void = () => undefined;
  private readonly encoder = new HeaderEncoder();
  private lastId = -1;

  constructor() {
    const decoder = new FrameDecoder();
    this.socket = new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        for (const frame of chunk.subarray(0, 4).toString() === 'HTTP' ? [] : decoder.decode(chunk)) {
          if (frame.kind === 'control' && frame.type === FrameType.ping) this.socket.emit('pong');
          if (frame.kind === 'control' && frame.type === FrameType.reset) this.onReset(streamIdOf(frame.payload));
        }
        done();
      },
    });
  }

  open(headers: Record<string, string>): number {
    this.socket.push(synStream((this.lastId += 2), this.encoder.encode(headers)));
    return this.lastId;
  }

  reset(id: number): void {
    this.socket.push(controlFrame(FrameType.reset, words(id, 5)));
  }

  /** Frames are handled in order, so the answer to a ping says that all before it were. */
  async handled(): Promise<void> {
    const pong = once(this.socket, 'pong');
    this.socket.push(controlFrame(FrameType.ping, words(1)));
    await pong;
  }
}

/** Opens a few streams in any order, sends something on them, and resets them all. */
function visit(peer: SpdyPeer, random: Random, round: number): void {
  const ids = times(1 + random.int(3), () =>
    peer.open({
      streamtype: ['data', 'error', 'stdin', ''][random.int(4)] ?? '',
      port: ['80', '81', '82'][random.int(3)] ?? '',
      requestid: `${round}.${random.int(2)}`,
      padding: 'x'.repeat(random.int(8_000)),
    }),
  );
  for (const id of ids) peer.socket.push(dataFrame(id, Buffer.alloc(random.int(8_000)), random.int(3) === 0));
  for (const id of ids) peer.reset(id);
}

/** Plays some rounds, then ten times as many. */
async function assertNoGrowth(rounds: number, play: (round: number) => unknown): Promise<void> {
  for (let round = 0; round < rounds; round++) await play(round);
  const before = await retainedBytes();
  for (let round = rounds; round < 11 * rounds; round++) await play(round);
  const grown = (await retainedBytes()) - before;
  assert.ok(grown < MAX_GROWTH_BYTES, `SKEIN_PROPERTY_SEED=${FUZZ_SEED}: ${grown} bytes more are kept`);
}

describe('a long-lived SPDY connection', function () {
  this.timeout(120_000 * FUZZ_SCALE);
  const request = { headers: {} } as IncomingMessage;
  let peer: SpdyPeer;
  let clock: ManualClock;
  let dialled: number;

  beforeEach(() => ([peer, clock, dialled] = [new SpdyPeer(), new ManualClock(), 0]));
  afterEach(() => peer.socket.destroy());

  const forwardPorts = () =>
    servePortForward(
      request,
      peer.socket,
      NO_HEAD,
      (port) => {
        dialled += 1;
        if (port === 83) return neverEnds();
        return port === 82 ? Promise.reject(new Error('refused')) : Promise.resolve(new PassThrough());
      },
      clock,
    );

  for (const [name, serve] of Object.entries({
    'port-forward': forwardPorts,
    exec: () => serveRemoteCommand(request, peer.socket, NO_HEAD, EXEC, neverEnds, clock),
  })) {
    it(`keeps nothing of streams that were reset (${name})`, async () => {
      serve();
      const random = seededRandom(FUZZ_SEED);
      await assertNoGrowth(100 * FUZZ_SCALE, (round) => {
        visit(peer, random, round);
        return peer.handled();
      });
      assert.ok(clock.pending <= 1, `${clock.pending} timers are left`);
    });
  }

  it('resets a port-forward stream whose partner does not come, and no stream of a pair', async () => {
    forwardPorts();
    const resets: number[] = [];
    peer.onReset = (id) => resets.push(id);
    const open = (streamtype: string, requestid: string) => peer.open({ streamtype, requestid, port: '80' });
    const [alone, second] = [open('data', '1'), open('data', '1'), open('error', '2'), open('data', '2')];
    await peer.handled();
    await clock.advance(PARTNER_WAIT_MS - 1);
    assert.deepEqual([resets, dialled], [[second], 1]);
    await clock.advance(1);
    assert.deepEqual(resets, [second, alone]);
  });

  it('bounds the attempts to connect that outlive their streams', async () => {
    forwardPorts();
    for (let pair = 0; pair < 1_100; pair++) {
      const ids = ['error', 'data'].map((streamtype) => peer.open({ streamtype, requestid: `${pair}`, port: '83' }));
      for (const id of ids) peer.reset(id);
    }
    await peer.handled();
    assert.equal(dialled, 1_024);
  });

  it('refuses streams whose headers together are too large, until others are closed', async () => {
    forwardPorts();
    const resets: number[] = [];
    peer.onReset = (id) => resets.push(id);
    const open = (index: number) => peer.open({ requestid: `${index}`, padding: 'x'.repeat(16_000) });
    const [first = 0] = times(200, open);
    await peer.handled();
    assert.equal(resets.length, 71);
    peer.reset(first);
    open(200);
    await peer.handled();
    assert.equal(resets.length, 71);
  });
});

describe('a long-lived WebSocket connection whose client reads nothing', function () {
  this.timeout(120_000 * FUZZ_SCALE);
  const upgrade = (protocol: string) =>
    ({
      method: 'GET',
      url: '/?ports=80',
      headers: {
        upgrade: 'websocket',
        'sec-websocket-version': '13',
        'sec-websocket-key': Buffer.alloc(16).toString('base64'),
        'sec-websocket-protocol': protocol,
      },
    }) as unknown as IncomingMessage;
  /** A client's frame with a mask of zeros (RFC 6455, 5.2). */
  const frame = (opcode: number, payload: Buffer) =>
    Buffer.concat([Buffer.from([0x80 | opcode, 0x80 | payload.length, 0, 0, 0, 0]), payload]);
  const PING = frame(9, Buffer.alloc(100));
  const EMPTY_INPUT = frame(2, Buffer.from([0]));
  const INPUT = frame(2, Buffer.alloc(101));

  const clock = new ManualClock();
  const forward = (protocol: string) => (socket: Duplex) =>
    servePortForward(upgrade(protocol), socket, NO_HEAD, neverEnds, clock);
  for (const [name, serve, frames] of [
    [
      'exec',
      (socket: Duplex) => serveRemoteCommand(upgrade('v5.channel.k8s.io'), socket, NO_HEAD, EXEC, neverEnds, clock),
      [PING, EMPTY_INPUT],
    ],
    ['port-forward', forward('v4.channel.k8s.io'), [PING, EMPTY_INPUT]],
    ['tunnelled port-forward', forward('SPDY/3.1+portforward.k8s.io'), [PING]],
  ] as const) {
    it(`queues neither pongs nor empty messages (${name})`, async () => {
      let answer = '';
      const socket = new Duplex({ read: () => undefined, write: (chunk: Buffer) => (answer += chunk.toString()) });
      serve(socket);
      // Enough to fill the reader's buffer, and too little to pause the connection.
      if (frames.length > 1)
        socket.push(Buffer.concat(times(Math.ceil(getDefaultHighWaterMark(false) / 100) + 1, () => INPUT)));
      const random = seededRandom(FUZZ_SEED);
      await assertNoGrowth(10 * FUZZ_SCALE, () => {
        socket.push(Buffer.concat(times(1_000, () => frames[random.int(frames.length)] ?? PING)));
        return new Promise(setImmediate);
      });
      assert.match(answer, /^HTTP\/1\.1 101 /);
      assert.equal(socket.readableLength, 0, 'the server has read everything');
      socket.destroy();
    });
  }
});
