/** What holds for every autoscaler, whatever its rules, its pods and its past. */
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import type { HorizontalPodAutoscalerBehavior } from '../../../../../src/api/types/autoscaling-v2.js';
import type { PodGroups } from '../../../../../src/control/controllers/podautoscaler/pod-groups.js';
import {
  byUtilization,
  byValue,
  replicasByPods,
  replicasByShare,
  replicasByTotal,
} from '../../../../../src/control/controllers/podautoscaler/replica-count.js';
import { ScalingHistory } from '../../../../../src/control/controllers/podautoscaler/scaling-history.js';

const TOLERANCE = { up: 0.1, down: 0.1 };
const SYNC_MS = 15_000;

const policy = fc.record({
  type: fc.constantFrom('Pods', 'Percent'),
  value: fc.integer({ min: 1, max: 200 }),
  periodSeconds: fc.integer({ min: 1, max: 600 }),
});
const rules = fc.record({
  selectPolicy: fc.constantFrom('Max', 'Min', 'Disabled'),
  stabilizationWindowSeconds: fc.integer({ min: 0, max: 600 }),
  policies: fc.array(policy, { minLength: 1, maxLength: 3 }),
});
const behaviors = fc.option(fc.record({ scaleUp: rules, scaleDown: rules }), { nil: undefined });

interface Step {
  readonly atMs: number;
  readonly before: number;
  readonly wanted: number;
  readonly after: number;
}

/** An autoscaler that is obeyed at once, every 15 seconds. */
function steps(start: number, bounds: { min: number; max: number }, wishes: number[], behavior: Behavior): Step[] {
  const history = new ScalingHistory(start, 0);
  let current = start;
  return wishes.map((desired, index) => {
    const nowMs = (index + 1) * SYNC_MS;
    const before = current;
    const { replicas } = history.settle({ current, desired, ...bounds, behavior, downscaleMs: 300_000, nowMs });
    if (replicas !== current) history.changed(current, replicas, behavior, nowMs);
    current = replicas;
    return { atMs: nowMs, before, wanted: desired, after: replicas };
  });
}
type Behavior = HorizontalPodAutoscalerBehavior | undefined;

const runs = fc.tuple(
  fc.integer({ min: 1, max: 50 }),
  fc.integer({ min: 50, max: 300 }),
  fc.array(fc.integer({ min: 0, max: 500 }), { minLength: 1, maxLength: 60 }),
  behaviors,
);

describe('every autoscaler', () => {
  it('stays within its bounds, and never turns against what is wanted', async () => {
    await fc.assert(
      fc.property(runs, ([min, max, wishes, behavior]) => {
        for (const { before, wanted, after } of steps(min, { min, max }, wishes, behavior)) {
          assert.ok(after >= min && after <= max, `${after} is not within ${min} and ${max}`);
          if (wanted >= before) assert.ok(after >= before, 'shrinks');
          // Without a behavior, what was wanted lately is still made up for.
          if (wanted <= before && behavior) assert.ok(after <= before, 'grows');
        }
      }),
    );
  });

  it('grows no faster than its most generous policy', async () => {
    await fc.assert(
      fc.property(runs, ([min, max, wishes, behavior]) => {
        const all = steps(min, { min, max }, wishes, behavior);
        const { policies = [], selectPolicy } = behavior?.scaleUp ?? {};
        if (selectPolicy === 'Disabled') assert.ok(all.every(({ before, after }) => after <= before));
        else if (!behavior) assert.ok(all.every(({ before, after }) => after <= Math.max(2 * before, 4, min)));
        else {
          for (const [index, { atMs, before, after }] of all.entries()) {
            if (after <= before) continue;
            const allowed = policies.map(({ type, value, periodSeconds }) => {
              const period = all.slice(0, index).filter((one) => one.atMs > atMs - periodSeconds * 1_000);
              const start = period[0]?.before ?? before;
              return type === 'Pods' ? start + value : Math.ceil((start * (100 + value)) / 100);
            });
            const most: number = selectPolicy === 'Min' ? Math.min(...allowed) : Math.max(...allowed);
            assert.ok(after <= most, `${before} became ${after}, not ${most}`);
          }
        }
      }),
    );
  });

  it('does not shrink below what was wanted within its window', async () => {
    await fc.assert(
      fc.property(runs, ([min, max, wishes, behavior]) => {
        const windowMs = (behavior?.scaleDown?.stabilizationWindowSeconds ?? 300) * 1_000;
        const all = steps(min, { min, max }, wishes, behavior);
        for (const { atMs, before, after } of all) {
          if (after >= before) continue;
          const recent = all.filter((one) => one.atMs <= atMs && one.atMs > atMs - windowMs);
          const highest = Math.max(...recent.map(({ wanted }) => wanted));
          assert.ok(after >= Math.min(highest, before), `${after} though ${highest} was wanted`);
        }
      }),
    );
  });

  it('gets to what is wanted for long enough, unless it may not', async () => {
    const open = behaviors.filter(
      (one) => one?.scaleUp.selectPolicy !== 'Disabled' && one?.scaleDown.selectPolicy !== 'Disabled',
    );
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 20 }), fc.integer({ min: 1, max: 20 }), open, (start, wanted, behavior) => {
        // A pod each ten minutes at least, after ten minutes of waiting.
        const all = steps(start, { min: 1, max: 20 }, Array<number>(40 * 22).fill(wanted), behavior);
        assert.equal(all.at(-1)?.after, wanted);
      }),
    );
  });
});

describe('every number of replicas', () => {
  const cluster = fc.record({
    uses: fc.array(fc.integer({ min: 0, max: 1_000 }), { minLength: 1, maxLength: 20 }),
    missing: fc.integer({ min: 0, max: 5 }),
    unready: fc.integer({ min: 0, max: 5 }),
    target: fc.integer({ min: 1, max: 150 }),
    isPercent: fc.boolean(),
  });
  const names = (prefix: string, count: number) => new Set(Array.from({ length: count }, (_, i) => `${prefix}${i}`));

  function proposed(uses: readonly number[], missing: number, unready: number, target: number, isPercent: boolean) {
    const groups: PodGroups = {
      ready: uses.length,
      missing: names('m', missing),
      unready: names('u', unready),
      ignored: new Set(),
    };
    const values = new Map(uses.map((use, i) => [`p${i}`, use]));
    const requests = new Map([...values.keys(), ...groups.missing, ...groups.unready].map((name) => [name, 100]));
    const current = uses.length + missing + unready;
    const measure = isPercent ? byUtilization(target, requests) : byValue(target);
    return { current, replicas: replicasByPods(current, values, groups, measure, TOLERANCE) };
  }

  it('only grows with the use', async () => {
    await fc.assert(
      fc.property(cluster, fc.integer({ min: 1, max: 500 }), ({ uses, target, isPercent }, more) => {
        const less = proposed(uses, 0, 0, target, isPercent).replicas;
        const busier = uses.map((use) => use + more);
        assert.ok(proposed(busier, 0, 0, target, isPercent).replicas >= less);
      }),
    );
  });

  it('is careful with pods of which little is known', async () => {
    await fc.assert(
      fc.property(cluster, ({ uses, missing, unready, target, isPercent }) => {
        const { current, replicas } = proposed(uses, missing, unready, target, isPercent);
        // As if they did nothing, and as if they were fully used.
        const full = isPercent ? Math.max(100, target) : target;
        const unknown = missing + (replicas > current ? unready : 0);
        const idle = [...uses, ...Array<number>(unknown).fill(0)];
        const busy = [...uses, ...Array<number>(missing).fill(full)];
        if (replicas > current) assert.ok(replicas <= proposed(idle, 0, 0, target, isPercent).replicas);
        if (replicas < current) assert.ok(replicas >= proposed(busy, 0, 0, target, isPercent).replicas);
      }),
    );
  });

  it('is enough for a total, and no more than it takes', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 0, max: 100 }),
        fc.integer({ min: 0, max: 1_000_000 }),
        fc.integer({ min: 1, max: 1_000 }),
        (present, value, share) => {
          const { replicas } = replicasByShare(present, value, share, TOLERANCE);
          if (replicas === present) return;
          assert.ok(replicas * share >= value);
          assert.ok((replicas - 1) * share < value);
        },
      ),
    );
    assert.equal(replicasByTotal(0, 5_000, 1_000, [], TOLERANCE), 5);
  });
});
