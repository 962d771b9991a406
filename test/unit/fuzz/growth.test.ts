/** An object that is ten times as large may cost about ten times as much, also where two of its lists grow together. */
import assert from 'node:assert/strict';
import { seededRandom } from '../../../src/base/random.js';
import type { Stored } from '../../../src/api/object.js';
import { podLimits } from '../../../src/api/quota/pod-resources.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { overlapWarnings } from '../../../src/api/warnings/volume-paths.js';
import { summarizePod } from '../../../src/control/apiserver/tables/pod-cells.js';
import { targetPort } from '../../../src/control/controllers/endpoints/service-pods.js';
import { podInfoOf } from '../../../src/control/scheduler/pod-info.js';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';
import { excessGrowth, times, type Work } from './growth.js';
import { LARGE_KINDS, largeObject, type LargeKind } from './large-objects.js';
import { prepareWrites } from './large-writes.js';

const POD = LARGE_KINDS[0] as LargeKind;

const writes = (kind: LargeKind, chosen: readonly string[]) => (size: number) =>
  prepareWrites(kind.resource, largeObject(kind, chosen, size));

describe('the cost of an object at ten times its size', function () {
  this.timeout(300_000 * FUZZ_SCALE);

  it('grows linearly in the write path, for any lists together', async () => {
    const random = seededRandom(FUZZ_SEED);
    for (const kind of LARGE_KINDS) {
      for (let round = 0; round < FUZZ_SCALE * (kind === POD ? 2 : 1); round++) {
        // A list with equal keys cannot be patched.
        const names = Object.keys(kind.dimensions).filter((name) => name !== 'samePort');
        const chosen = [...new Set(times(3, () => names[random.int(names.length)] ?? ''))];
        const excess = await excessGrowth(FUZZ_SCALE > 1 ? 150 : 100, writes(kind, chosen));
        assert.equal(excess, undefined, `SKEIN_PROPERTY_SEED=${FUZZ_SEED} ${kind.resource.kind} ${chosen.join()}`);
      }
    }
  });

  const ofPod = (chosen: readonly string[], work: (pod: Stored<Pod>) => unknown) => (size: number) => {
    const pod = largeObject(POD, chosen, size) as Stored<Pod>;
    return () => work(pod);
  };
  const found: Record<string, readonly [size: number, prepare: (size: number) => Work | Promise<Work>]> = {
    'the limits of sidecars and init containers': [
      300,
      ofPod(['sidecars', 'initContainers'], ({ spec }) => podLimits(spec)),
    ],
    "the scheduler's view of them": [300, ofPod(['sidecars', 'initContainers'], podInfoOf)],
    'the warnings about equal ports': [
      150,
      (size) => prepareWrites(POD.resource, largeObject(POD, ['samePort'], size), true),
    ],
    'the warnings about equal paths': [200, ofPod(['samePath'], ({ spec }) => overlapWarnings(spec?.volumes ?? []))],
    'the row of a pod with sidecars': [
      1_000,
      ofPod(['sidecars'], (pod) => {
        const status = { ready: true, started: true, restartCount: 0, image: '', imageID: '' };
        const initContainerStatuses = (pod.spec?.initContainers ?? []).map(({ name }) => ({ name, ...status }));
        return summarizePod({ ...pod, status: { initContainerStatuses } }, 0);
      }),
    ],
    'the named target ports of a Service': [
      1_000,
      ofPod(['ports'], (pod) =>
        pod.spec?.containers[1]?.ports?.map(({ name = '' }) => targetPort({ port: 1, targetPort: name }, pod)),
      ),
    ],
  };
  for (const [name, [size, prepare]] of Object.entries(found)) {
    it(`grows linearly in ${name}`, async () => assert.equal(await excessGrowth(size, prepare), undefined));
  }

  it('is found to be too much for quadratic work', async () => {
    const quadratic = (size: number) => {
      const names = times(size, (i) => `name-${i}`);
      return () => names.filter((name) => names.some((other) => `${other}/` === name));
    };
    // Compiling would add to the small run, and so raise the bound for the large one.
    quadratic(2_000)();
    assert.match((await excessGrowth(600, quadratic)) ?? '', /at ten times the size/);
  });
});
