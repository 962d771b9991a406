import assert from 'node:assert/strict';
import { SITE_FENCE_MS } from '../../../../../src/api/federation/fencing.js';
import { silentLogger } from '../../../../../src/base/log.js';
import { NamespaceFence } from '../../../../../src/features/federation/fence/namespace-fence.js';
import type { Container } from '../../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../../simulator/manual-clock.js';

describe('the fence of a namespace', () => {
  async function start({ running = [] as string[], earlierDeadlineMs = undefined as number | undefined } = {}) {
    const clock = new ManualClock();
    const state = {
      untilMs: -Infinity as number | undefined,
      hasDeadline: true,
      isEngineHung: false,
      running: new Set(running),
      held: earlierDeadlineMs === undefined ? undefined : { deadlineMs: earlierDeadlineMs, ids: running },
    };
    let hooks!: { isWanted(namespace: string): boolean; onChange(namespace: string): void };
    const container = (id: string) => ({ id, state: 'running', pod: { namespace: 'shop' } }) as Container;
    const fence = new NamespaceFence({
      clock,
      log: silentLogger,
      hasPods: () => false,
      runtime: {
        list: () =>
          state.isEngineHung
            ? new Promise(() => undefined)
            : Promise.resolve({ sandboxes: [], containers: [...state.running].map(container) }),
        stopContainer: (id) => Promise.resolve(void state.running.delete(id)),
      },
      permits: (given) => {
        hooks = given;
        return {
          synced: Promise.resolve(),
          start: () => Promise.resolve(),
          stop: () => Promise.resolve(),
          untilMs: (namespace) => (namespace === 'shop' ? state.untilMs : undefined),
          hasDeadline: () => state.hasDeadline,
        };
      },
      guard: (containersOf) => ({
        hold: (namespace, ms) => {
          state.held = { deadlineMs: clock.monotonicMs() + ms, ids: [...containersOf(namespace)] };
          return Promise.resolve();
        },
        release: () => Promise.resolve((state.held = undefined)),
        remainingMs: () => Promise.resolve(state.held && state.held.deadlineMs - clock.monotonicMs()),
        endedAtMs: () => Promise.resolve(0),
      }),
    });
    await fence.start();
    async function permit(untilMs: number | undefined) {
      state.untilMs = untilMs;
      hooks.onChange('shop');
      await clock.advance(1_000);
    }
    await permit(-Infinity);
    return { clock, state, fence, permit, isWanted: () => hooks.isWanted('shop') };
  }

  it('lets a container start only with a permit, and tells the guard of it first', async () => {
    const { state, fence, permit, clock } = await start();
    assert.deepEqual([await fence.admit('shop', 'c1'), await fence.admit('other', 'c2')], [false, true]);
    await permit(15_000);
    assert.equal(await fence.admit('shop', 'c1'), true);
    assert.deepEqual(state.held, { deadlineMs: 15_000, ids: ['c1'] });
    await clock.advance(15_000);
    assert.equal(await fence.admit('shop', 'c3'), false);
  });

  it('stops containers at the deadline, and wants the permit until they are gone', async () => {
    const { state, permit, clock, isWanted } = await start({ running: ['c1'] });
    await permit(10_000);
    await clock.advance(7_000);
    assert.deepEqual([[...state.running], isWanted()], [['c1'], true]);
    await clock.advance(4_000);
    assert.deepEqual([[...state.running], isWanted()], [[], false]);
  });

  it("keeps an earlier agent's deadline, and gives containers that never had one a single period", async () => {
    const restarted = await start({ running: ['c1'], earlierDeadlineMs: 7_000 });
    assert.equal(restarted.state.held?.deadlineMs, 7_000);
    const { state, clock } = await start({ running: ['c1'] });
    await clock.advance(10_000);
    assert.equal(state.held?.deadlineMs, 1_000 + SITE_FENCE_MS);
  });

  it('passes permits on to the guard while the engine hangs', async () => {
    const { state, permit, clock } = await start({ running: ['c1'] });
    state.isEngineHung = true;
    await clock.advance(10_000);
    await permit(30_000);
    assert.deepEqual(state.held, { deadlineMs: 30_000, ids: ['c1'] });
  });

  it('kills nothing without a deadline, or once the namespace is no longer fenced', async () => {
    const lifted = await start({ running: ['c1'] });
    await lifted.permit(undefined);
    const unlimited = await start({ running: ['c1'] });
    unlimited.state.hasDeadline = false;
    for (const { state, clock } of [lifted, unlimited]) {
      await clock.advance(3 * SITE_FENCE_MS);
      assert.deepEqual([state.held, [...state.running]], [undefined, ['c1']]);
    }
  });
});
