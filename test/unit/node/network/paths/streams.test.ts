import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { silentLogger } from '../../../../../src/base/log.js';
import { openUdpSocket } from '../../../../../src/node/network/paths/probe-sockets.js';
import type { Remote } from '../../../../../src/node/network/paths/remote.js';
import { Streams } from '../../../../../src/node/network/wireguard/streams.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('the stream to a node', () => {
  it('stays open for four probes, however far apart their turns are', async () => {
    const [clock, opened] = [new ManualClock(), Promise.withResolvers<void>()];
    const pair = { leads: true, probed: ['stream'], works: () => false };
    const remote = { id: 'b', isRunning: true, peer: { name: 'b' }, pair } as unknown as Remote;
    const mesh = { openStream: () => Promise.resolve(new PassThrough()), onStream: () => () => undefined };
    const wake = () => opened.resolve();
    const streams = new Streams({
      clock,
      log: silentLogger,
      mesh,
      openSocket: openUdpSocket,
      remoteOf: () => remote,
      wake,
    });
    const stop = streams.listen();
    streams.advance(remote);
    await opened.promise;
    const isOpen: boolean[] = [];
    for (let turn = 0; turn < 5; turn++) {
      await clock.advance(20_000);
      streams.advance(remote);
      isOpen.push(streams.bridgeTo(remote) !== undefined);
    }
    stop();
    assert.deepEqual(isOpen, [true, true, true, true, false]);
  });
});
