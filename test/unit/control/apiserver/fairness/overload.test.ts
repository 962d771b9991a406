import assert from 'node:assert/strict';
import { EventLoopLoad } from '../../../../../src/base/event-loop-load.js';
import { silentLogger } from '../../../../../src/base/log.js';
import { noMetrics } from '../../../../../src/base/metrics.js';
import type { Release } from '../../../../../src/control/apiserver/fairness/level.js';
import {
  EVENT_PATIENCE_MS,
  MAX_WAITING,
  OverloadControl,
  PATIENCE_MS,
  REVIEW_MS,
  SIZES,
} from '../../../../../src/control/apiserver/fairness/overload.js';
import { COUNTED_REVIEWS } from '../../../../../src/control/apiserver/fairness/window.js';
import type { ObjectStore } from '../../../../../src/store/object-store.js';
import { ManualClock, settle } from '../../../../simulator/manual-clock.js';

const POD = { verb: 'create', group: '', resource: 'pods' };
const EVENT = { ...POD, resource: 'events' };
const LEASE = { verb: 'update', group: 'coordination.k8s.io', resource: 'leases' };

async function peer(lagMs = { own: 500, roles: 0 }) {
  const clock = new ManualClock();
  const load = new EventLoopLoad();
  clock.interval(REVIEW_MS, () => load.sample(lagMs.own, clock.monotonicMs()));
  const control = new OverloadControl({
    clock,
    log: silentLogger,
    metrics: noMetrics,
    load,
    rolesLagMs: () => lagMs.roles,
  });
  await control.start();
  await clock.advance(16 * REVIEW_MS);
  const [started, refused, running]: [string[], string[], Release[]] = [[], [], []];
  const ask = async (name: string, count = 1, subject = POD, level = 'exempt', body = '') => {
    for (let left = count; left > 0; left--) {
      const turn = control.admit({ ...subject, user: { name, groups: [] } }, level, 1, Buffer.from(body));
      void Promise.resolve(turn).then((release) => {
        (release ? started : refused).push(name);
        if (release) running.push(release);
      });
    }
    await settle();
  };
  const finish = async () => {
    started.length = 0;
    for (const release of running.splice(0)) release();
    await clock.advance(0);
  };
  return { clock, load, control, lagMs, started, refused, running, ask, finish };
}

describe('OverloadControl', () => {
  it('refuses nothing while the CPU has time, however long requests take', async () => {
    const { clock, load, ask, started } = await peer({ own: 0, roles: 0 });
    await ask('admin', 1_000);
    await clock.advance(5 * REVIEW_MS);
    assert.equal(started.length, 1_000);
    assert.equal(load.pauseMs, 0);
  });

  for (const [where, lagMs] of Object.entries({
    here: { own: 500, roles: 0 },
    'at the sequencer': { own: 0, roles: 500 },
  })) {
    it(`starts little and refuses the rest when the event loop is late ${where}, and recovers`, async () => {
      const { clock, load, ask, finish, started, refused } = await peer(lagMs);
      await ask('admin', 1_000);
      assert.equal(started.length, SIZES.least);
      await clock.advance(PATIENCE_MS);
      assert.equal(started.length + refused.length, 1_000);
      assert.ok(refused.length > 900 && load.isOverloaded);
      Object.assign(lagMs, { own: 0, roles: 0 });
      await finish();
      await clock.advance(11_000);
      await ask('wave', 2 * SIZES.least);
      assert.deepEqual([started.length, load.pauseMs], [SIZES.least, Infinity]);
      await clock.advance(51_000);
      await finish();
      await ask('admin', 1_000);
      assert.deepEqual([started.length, load.isOverloaded], [SIZES.usual, false]);
    });
  }

  it('limits what one user has waiting', async () => {
    const { clock, ask, refused } = await peer();
    await ask('flood', SIZES.least + MAX_WAITING);
    await clock.advance(REVIEW_MS);
    await ask('flood');
    await ask('other');
    assert.deepEqual(refused, ['flood']);
  });

  it('lets the event loop turn before it starts waiting requests', async () => {
    const { ask, started, running } = await peer();
    await ask('admin', 100);
    for (const release of running) release();
    await ask('later');
    assert.equal(started.length, SIZES.least);
  });

  it('serves priority levels in turn, and the users within one', async () => {
    const { ask, finish, started } = await peer();
    await ask('flood', 100);
    await ask('admin');
    await ask('node', 2, POD, 'system');
    await finish();
    assert.deepEqual(started.slice(0, 5), ['flood', 'node', 'admin', 'node', 'flood']);
  });

  it('keeps Leases ahead of a flood, and a flood of Leases from stopping anything else', async () => {
    const { ask, finish, started } = await peer();
    await ask('flood', 100);
    await ask('locks', 1_000, LEASE);
    assert.equal(started.length, SIZES.least + SIZES.usual);
    await ask('node', 1, LEASE);
    await finish();
    assert.ok(started.includes('node') && started.includes('flood'));
  });

  it('drops Events first, but no warnings', async () => {
    const { clock, ask, finish, started, refused } = await peer();
    await ask('flood', SIZES.least);
    await ask('normal', 1, EVENT, 'system', '{"type":"Normal"}');
    await ask('flood', 100);
    await ask('warning', 1, EVENT, 'system', '{"type":"Warning"}');
    await finish();
    await clock.advance(EVENT_PATIENCE_MS);
    assert.deepEqual(refused, ['normal']);
    assert.ok(started.includes('warning'));
  });

  it('is not blocked by requests that never end, nor widened when they end after all', async () => {
    const { clock, ask, finish, started } = await peer();
    await ask('slow', 100);
    await clock.advance(COUNTED_REVIEWS * REVIEW_MS);
    assert.equal(started.length, 2 * SIZES.least);
    await finish();
    assert.equal(started.length, SIZES.least);
  });

  it("delays the controllers' writes but refuses only their Events, and lets their Leases pass", async () => {
    const { clock, control } = await peer();
    const written: string[] = [];
    const silent: Pick<ObjectStore, 'write'> = { write: (id) => new Promise(() => void written.push(id)) };
    const store = control.paced(silent as ObjectStore);
    for (let count = 0; count < 50; count++) void store.write('pod', POD);
    const dropped = assert.rejects(store.write('event', EVENT), { code: 429 });
    void store.write('lease', LEASE);
    assert.deepEqual(written.slice(SIZES.least), ['lease']);
    await clock.advance(3 * PATIENCE_MS);
    await dropped;
    assert.equal(written.length, 51);
  });
});
