import assert from 'node:assert/strict';
import { PassThrough } from 'node:stream';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { HttpClient } from '../../../../src/client/http-client.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { Mirror } from '../../../../src/features/workers/machine/mirror.js';
import { PeerConnection } from '../../../../src/features/workers/machine/peer-connection.js';
import { reconnectSpreadMs } from '../../../../src/features/workers/machine/reconnect-spread.js';

const WORKERS = 300;

function mirrorOf(nodes: number, ...otherKeys: string[]): Mirror {
  const mirror = new Mirror('self');
  for (const key of [...Array.from({ length: nodes }, (_, at) => `nodes//w${at}`), ...otherKeys])
    mirror.apply({ type: 'put', key, object: { metadata: {} } });
  return mirror;
}

/** The workers of peer `a`, one of three. */
async function crowd() {
  const clock = new ManualClock();
  const mirror = mirrorOf(3 * WORKERS);
  const feeds = new Map<PassThrough, string>();
  const intervals = new Map<PassThrough, number>();
  let beats = 0;
  const silent = new Set<string>();
  const dialledMs: number[] = [];
  let servers = ['a'];
  const dial = (server: string) => {
    const feed = new PassThrough();
    const stream = ({ body }: { body: PassThrough }) => {
      body.on('data', (line) => intervals.set(feed, JSON.parse(String(line)).everyMs ?? intervals.get(feed) ?? 500));
      dialledMs.push(clock.monotonicMs());
      feeds.set(feed, server);
      if (!silent.has(server)) feed.write('{"type":"beat"}\n');
      return Promise.resolve(feed);
    };
    return { connection: { stream }, close: () => feeds.delete(feed) && feed.end() } as unknown as HttpClient;
  };
  const workers = Array.from({ length: WORKERS }, (_, at) => {
    const idle = { onMessage: () => undefined, onRemoved: () => undefined, hello: () => ({ digests: [] }) };
    return new PeerConnection({
      ...idle,
      clock,
      dial,
      random: seededRandom(at),
      log: silentLogger,
      tls: () => ({ key: '', cert: '', ca: '' }),
      servers: () => servers,
      spreadMs: () => reconnectSpreadMs(mirror, 3),
    });
  });
  const run = async (ms: number) => {
    for (let left = ms; left > 0; left -= 500) {
      for (const [feed, server] of feeds) {
        if (silent.has(server) || clock.monotonicMs() % (intervals.get(feed) ?? 500) !== 0) continue;
        feed.write('{"type":"beat"}\n');
        beats++;
      }
      await new Promise(setImmediate);
      await clock.advance(500);
    }
  };
  for (const worker of workers) await worker.start();
  await run(2_000);
  servers = ['a', 'b', 'c'];
  dialledMs.length = 0;
  const mostInASecond = () =>
    Math.max(...dialledMs.map((from) => dialledMs.filter((at) => at >= from && at < from + 1_000).length));
  const onFirst = () => workers.filter(({ server }) => server === 'a' || server === undefined).length;
  /** Each turn of the workers' event loop reads what has come, works for that long, and runs the timers. */
  const starve = async (turns: number, turnMs: number) => {
    for (let turn = 0; turn < turns; turn++) {
      for (const [feed, server] of feeds) if (!silent.has(server)) feed.write('{"type":"beat"}\n');
      await new Promise(setImmediate);
      clock.stall(turnMs);
      await clock.advance(0);
    }
  };
  return { run, starve, feeds, silent, dialledMs, mostInASecond, onFirst, mirror, workers, beats: () => beats };
}

describe("the workers of a large cluster's peer", function () {
  this.timeout(60_000);

  it('stay with half the heartbeats, and also when they come to need all', async () => {
    const { run, dialledMs, mirror, workers, beats } = await crowd();
    const beatsIn = async (ms: number) => {
      const before = beats();
      await run(ms);
      return beats() - before;
    };
    assert.ok((await beatsIn(10_000)) < 10 * WORKERS);
    mirror.apply({ type: 'put', key: 'leases.coordination.k8s.io/kube-system/volume', object: { metadata: {} } });
    for (const worker of workers) worker.reconsider();
    await run(500);
    assert.equal(await beatsIn(2_000), 4 * WORKERS);
    assert.deepEqual(dialledMs, []);
  });

  it('mostly stay when it is busy for a moment', async () => {
    const { run, silent, dialledMs } = await crowd();
    silent.add('a');
    await run(1_000);
    silent.clear();
    await run(3_000);
    assert.ok(dialledMs.length < WORKERS / 5, `${dialledMs.length} connections`);
  });

  for (const turnMs of [500, 2_000, 15_000]) {
    it(`stay while their own turns take ${turnMs} ms, and still leave when it falls silent`, async () => {
      const { starve, silent, dialledMs, onFirst } = await crowd();
      await starve(20, turnMs);
      assert.equal(dialledMs.length, 0);
      silent.add('a');
      await starve(30, turnMs);
      assert.equal(onFirst(), 0);
    });
  }

  for (const fault of ['falls silent', 'ends']) {
    it(`leave one after the other when it ${fault}`, async () => {
      const { run, feeds, silent, mostInASecond, onFirst } = await crowd();
      silent.add('a');
      if (fault === 'ends') for (const feed of feeds.keys()) feed.end();
      await run(6_000);
      assert.equal(onFirst(), 0);
      assert.ok(mostInASecond() < WORKERS / 2, `${mostInASecond()} connections in a second`);
    });
  }

  it('do not wait in a small cluster, or while a pod needs a Lease', () => {
    assert.equal(reconnectSpreadMs(mirrorOf(75), 3), 0);
    const fenced = mirrorOf(900);
    fenced.apply({
      type: 'put',
      key: 'leases.coordination.k8s.io/skein-system/shop',
      hash: 1,
      object: { metadata: {} },
    });
    assert.equal(reconnectSpreadMs(fenced, 3), 4_125);
    assert.equal(reconnectSpreadMs(mirrorOf(900, 'leases.coordination.k8s.io/kube-system/volume'), 3), 0);
  });
});
