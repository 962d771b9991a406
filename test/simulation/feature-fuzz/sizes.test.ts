/**
 * Every feature works for one namespace while others hold large and extreme objects. The folders of src/features are the
 * list, so a new feature fails here until it has a scenario. `SEED=n` replays one run with its logs.
 */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { ApiError } from '../../../src/api/errors.js';
import { NAMESPACES, PODS, RESOURCEQUOTAS, SERVICEACCOUNTS } from '../../../src/api/resource.js';
import { KindRegistry } from '../../../src/api/schema/registry.js';
import { seededRandom } from '../../../src/base/random.js';
import { ExtremeObjects } from '../../unit/fuzz/extreme-objects.js';
import { FUZZ_SCALE, FUZZ_SEED } from '../../unit/fuzz/fuzz.js';
import { times } from '../../unit/fuzz/growth.js';
import { LARGE_KINDS, largeObject } from '../../unit/fuzz/large-objects.js';
import { SCENARIOS } from './scenarios.js';
import { BYSTANDER, CONTAINERS, FeatureWorld, ownedBy, TENANT, WORKER } from './world.js';

const EXTREME = 'extreme';
const SIZE = 1_000;
const CLAIMS = 10_000;
/** Half of the CPU time after which the watchdog stops work. */
const MAX_STEP_MS = 2_000;
/** With these, an object could not name its node, or would be collected as garbage. */
const UNSUITABLE = new Set(['gates', 'owners']);

async function addLargeObjects(world: FeatureWorld, seed: number): Promise<void> {
  const random = seededRandom(seed);
  const placed = (name: string, spec: object, metadata: object = {}) => ({
    metadata: { ...metadata, namespace: TENANT, name, ownerReferences: ownedBy(name) },
    // A drain leaves these pods, so that the shutdown finds them too.
    spec: { tolerations: [{ key: 'node.kubernetes.io/unschedulable', operator: 'Exists' }], ...spec, nodeName: WORKER },
  });
  const volumes = times(CLAIMS, (i) => ({ name: `v${i}`, persistentVolumeClaim: { claimName: `c${i}` } }));
  await world.create(PODS, '', placed('claims', { ...CONTAINERS, volumes }));
  for (const kind of LARGE_KINDS) {
    const names = Object.keys(kind.dimensions).filter((name) => !UNSUITABLE.has(name));
    const chosen = new Set(times(2, () => names[random.int(names.length)] ?? ''));
    const { metadata, spec } = largeObject(kind, [...chosen], SIZE);
    await world.create(kind.resource, '', { metadata: { ...metadata, namespace: TENANT }, spec });
    if (kind.resource === PODS) await world.create(PODS, '', placed('placed', spec as object, metadata));
  }
}

/** One object of each namespaced kind, with extreme values, under a quota as an administrator would set it. */
async function addExtremeObjects(world: FeatureWorld, seed: number): Promise<void> {
  const spec = { hard: { 'count/pods': '10', persistentvolumeclaims: '10' } };
  await world.create(RESOURCEQUOTAS, '', { metadata: { namespace: EXTREME, name: 'ten' }, spec });
  await world.until('the quota counts', () => world.list(RESOURCEQUOTAS)[0]?.status?.used);
  // Probes would open real connections.
  const without = ['httpGet', 'tcpSocket', 'grpc'];
  const objects = new ExtremeObjects(KindRegistry.load(), seededRandom(seed), { without });
  let accepted = 0;
  for (const info of objects.kinds.filter(({ namespaced, view }) => namespaced && !view)) {
    await world.create(info, '', objects.mutated(info, objects.valid(info, 'web', EXTREME))).then(
      () => accepted++,
      (error: unknown) => assert.ok(error instanceof ApiError && error.code < 500, String(error)),
    );
  }
  assert.ok(accepted >= 5, `only ${accepted} objects were accepted`);
}

describe("the features beside other namespaces' objects", function () {
  this.timeout(600_000);

  it('are all in action', () => {
    const entries = readdirSync(new URL('../../../src/features', import.meta.url), { withFileTypes: true });
    const folders = entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
    assert.deepEqual(Object.keys(SCENARIOS).toSorted(), [...folders, 'points'].toSorted());
  });

  const { SEED } = process.env;
  for (const seed of SEED ? [Number(SEED)] : times(Math.ceil(FUZZ_SCALE), (i) => (FUZZ_SEED % 100_000) + i)) {
    describe(`seed ${seed}`, () => {
      let world: FeatureWorld;

      before(async () => {
        world = new FeatureWorld(seed);
        for (const [name, create] of Object.entries(SCENARIOS)) world.scenarios.set(name, create(world));
        await world.federation.start();
        for (const name of [EXTREME, TENANT, BYSTANDER]) await world.create(NAMESPACES, name);
        await world.until('the namespaces can have pods', () => world.find(SERVICEACCOUNTS, 'default'));
        for (const scenario of world.scenarios.values()) await scenario.prepare?.();
        await world.joinWorkers();
        await addExtremeObjects(world, seed);
        await addLargeObjects(world, seed);
      });
      after(() => world.end());

      for (const name of Object.keys(SCENARIOS)) {
        it(`${name}: works for another namespace, and never holds up the agent`, async () => {
          world.longestStepMs = 0;
          await world.scenarios.get(name)?.act();
          assert.deepEqual(world.failures.splice(0), []);
          assert.ok(world.longestStepMs < MAX_STEP_MS, `a step took ${world.longestStepMs} ms`);
        });
      }
    });
  }
});
