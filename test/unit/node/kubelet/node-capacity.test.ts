import assert from 'node:assert/strict';
import { capacityOptionsOf, reservedMemory } from '../../../../src/node/kubelet/node-capacity.js';

function reservedMiB(allocatable: string | undefined, reservedMegabytes?: number): number {
  const status = allocatable ? { capacity: { memory: '1Gi' }, allocatable: { memory: allocatable } } : {};
  const options = capacityOptionsOf({ maxPods: 110, reservedMillicores: 0, reservedMegabytes }, true);
  return reservedMemory({ metadata: {}, status }, options, 2 ** 30) / 2 ** 20;
}

describe("a node's reserved memory", () => {
  it("is the agent's share on a new Node, and stays so", () => {
    assert.deepEqual([reservedMiB(undefined), reservedMiB('896Mi')], [128, 128]);
  });

  it('is none on a Node that offered all of it', () => {
    assert.equal(reservedMiB('1Gi'), 0);
  });

  it('follows the setting, up to what the machine has', () => {
    assert.deepEqual([reservedMiB('1Gi', 300), reservedMiB(undefined, 0), reservedMiB('1Gi', 5000)], [300, 0, 1024]);
  });
});
