/** The rules take linear time and give short texts, whatever a pod and its messages contain. */
import assert from 'node:assert/strict';
import { allRules } from '../../../src/api/problems/rules.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { seededRandom } from '../../../src/base/random.js';
import { worldWith } from '../api/problems/world.js';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';
import { excessGrowth, times } from './growth.js';
import { LARGE_KINDS, largeObject, type LargeKind } from './large-objects.js';

const POD = LARGE_KINDS[0] as LargeKind;
const REFUSALS = ", 1 node(s) didn't match Pod's node affinity/selector, 1 Insufficient cpu";

const unschedulable = (message: string) => ({
  conditions: [{ type: 'PodScheduled', status: 'False', message: `0/1 nodes are available: ${message}.` }],
});
const containers = ({ spec }: Pod, state: object) => ({
  containerStatuses: [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].map(({ name }) => ({
    name,
    state,
  })),
});

const STATES = {
  missingClaim: (_: Pod, text: string) => unschedulable(`persistentvolumeclaim "${text}" not found`),
  forgedTally: (_: Pod, text: string) => unschedulable(`1 Insufficient cpu${text}`),
  unready: (pod: Pod) => containers(pod, { running: {} }),
  misconfigured: (pod: Pod, text: string) =>
    containers(pod, { waiting: { reason: 'CreateContainerConfigError', message: `secret "${text}" not found` } }),
};

function worldOf(state: (pod: Pod, text: string) => object, chosen: readonly string[], size: number) {
  const large = largeObject(POD, chosen, size) as Pod;
  const claimName = REFUSALS.repeat(size);
  const labels = Object.fromEntries(times(size, (i) => [`label-${i}`, 'x']));
  const metadata = { ...large.metadata, namespace: 'team', creationTimestamp: '2026-01-01T00:00:00Z' };
  const volumes = [{ name: 'crafted', persistentVolumeClaim: { claimName } }, ...(large.spec?.volumes ?? [])];
  const pod = { metadata, spec: { ...large.spec, nodeSelector: labels, volumes }, status: state(large, claimName) };
  return worldWith({ pods: [pod], services: [{ metadata, spec: { selector: labels } }] }, Date.parse('2026-02-01'));
}

describe('the problems of a large pod', function () {
  this.timeout(300_000 * FUZZ_SCALE);

  for (const [name, state] of Object.entries(STATES)) {
    it(`take linear time and little space: ${name}`, async () => {
      const random = seededRandom(FUZZ_SEED);
      const names = Object.keys(POD.dimensions);
      for (let round = 0; round < 2 * FUZZ_SCALE; round++) {
        const chosen = [...new Set(['sidecars', ...times(2, () => names[random.int(names.length)] ?? '')])];
        const excess = await excessGrowth(500, (size) => {
          const world = worldOf(state, chosen, size);
          return () => {
            const found = allRules()(world);
            assert.deepEqual(found.map(({ rule }) => rule).toSorted(), ['ServiceProblem', 'WorkloadProblem']);
            assert.ok(JSON.stringify(found).length < 4_000);
          };
        });
        assert.equal(excess, undefined, `SKEIN_PROPERTY_SEED=${FUZZ_SEED} ${chosen.join()}`);
      }
    });
  }

  it('do not take the name of a claim for the reasons of the scheduler', () => {
    const [found] = allRules()(worldOf(STATES.missingClaim, [], 1));
    assert.equal(found?.remedy, 'Create the claim, or correct its name in the pod.');
  });
});
