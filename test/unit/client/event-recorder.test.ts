import assert from 'node:assert/strict';
import { serialize } from 'node:v8';
import { silentLogger } from '../../../src/base/log.js';
import { seededRandom } from '../../../src/base/random.js';
import { EVENTS } from '../../../src/api/resource.js';
import { createEventRecorder } from '../../../src/client/event-recorder.js';
import { ManualClock } from '../../simulator/manual-clock.js';
import { MemoryClient } from '../../simulator/memory-client.js';

describe('event recorder', () => {
  const pod = (name: string) => ({ kind: 'Pod', metadata: { namespace: 'n', name, uid: name } });

  it('counts similar events that waited together by one write', async () => {
    const clock = new ManualClock();
    const client = new MemoryClient({ clock, random: seededRandom(2) });
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const recorder = createEventRecorder(deps, { component: 'test' });
    for (let n = 1; n <= 24; n++) {
      recorder.event(pod('a'), 'Normal', 'Made', `number ${n}`);
      if (n === 20 || n === 24) await recorder.flush();
    }
    const combined = client.all(EVENTS).filter(({ count }) => count !== 1);
    assert.deepEqual(
      combined.map(({ message, count }) => [message, count]),
      [['(combined from similar events): number 24', 14]],
    );
    assert.deepEqual(
      client.calls.map(({ verb }) => verb),
      [...Array(11).fill('create'), 'patch'],
    );
  });

  it('writes what came within its time together, and repeated events as one', async () => {
    const clock = new ManualClock();
    const client = new MemoryClient({ clock, random: seededRandom(2) });
    let [writing, most] = [0, 0];
    const create = client.create.bind(client);
    client.create = async (...args) => {
      most = Math.max(most, ++writing);
      await Promise.resolve();
      writing--;
      return create(...args);
    };
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const recorder = createEventRecorder(deps, { component: 'test', gathers: true });
    for (const name of ['a', 'b', 'c', 'a', 'a']) recorder.event(pod(name), 'Normal', 'Started', 'It runs');
    await clock.advance(400);
    assert.equal(client.all(EVENTS).length, 0);
    await recorder.flush();
    const seen = client.all(EVENTS).map(({ involvedObject, count }) => `${involvedObject?.name} ${count}`);
    assert.deepEqual(new Set(seen), new Set(['a 3', 'b 1', 'c 1']));
    assert.equal(most, 3);
  });

  it('recognizes a long message without keeping it', async () => {
    const clock = new ManualClock();
    const client = new MemoryClient({ clock, random: seededRandom(2) });
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const recorder = createEventRecorder(deps, { component: 'test' });
    for (const end of ['a', 'b', 'a']) {
      recorder.event(pod('a'), 'Warning', 'Failed', 'x'.repeat(100_000) + end);
      await recorder.flush();
    }
    const seen = client.all(EVENTS).map(({ message, count }) => `${message?.at(-1)} ${count}`);
    assert.deepEqual(new Set(seen), new Set(['a 2', 'b 1']));
    const { length } = serialize(Object.values(recorder).filter((field) => field instanceof Map));
    assert.ok(length > 100 && length < 2_000, `${length} bytes`);
  });

  it('writes a warning at once, and with it what came before', async () => {
    const clock = new ManualClock();
    const client = new MemoryClient({ clock, random: seededRandom(1) });
    const deps = { client, clock, log: silentLogger, random: seededRandom(1) };
    const recorder = createEventRecorder(deps, { component: 'test', gathers: true });
    recorder.event(pod('a'), 'Normal', 'Created', 'It is there');
    recorder.event(pod('a'), 'Warning', 'Failed', 'It does not run');
    await clock.advance(1);
    assert.deepEqual(new Set(client.all(EVENTS).map(({ reason }) => reason)), new Set(['Created', 'Failed']));
  });
});
